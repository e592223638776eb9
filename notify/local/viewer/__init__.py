"""The console's page for what the sandbox received. Only ``notify up`` and the demo add it."""
