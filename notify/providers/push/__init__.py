"""Push notifications: the parts of their ``requests``, and ``web_push`` for browsers."""
