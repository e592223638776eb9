"""What a process does on any platform: variables, mounts, probes, waiting and signals."""
