"""The page on which a person sets their preferences, and one-click unsubscribe (RFC 8058).

``acknowledging`` has the page of a sequence's links, with the same brand and languages.
``notify api`` serves both below ``/p``. The token in the path is the only credential.
"""
