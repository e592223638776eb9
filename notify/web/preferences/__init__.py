"""The page on which a person sets their preferences, and one-click unsubscribe (RFC 8058).

``notify api`` serves it below ``/p``. The token in the path is the only credential.
"""
