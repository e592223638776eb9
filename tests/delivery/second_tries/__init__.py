"""Second tries: an undelivered message goes once to another provider, and never when it must not."""
