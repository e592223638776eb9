"""Values and pure decisions: channels, notification, message, outcome, retry policy, dead letter.

Touches no server and no file, and imports the standard library only.
"""
