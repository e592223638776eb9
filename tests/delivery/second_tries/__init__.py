"""Second tries: an undelivered message goes once to another provider, unless it must not."""
