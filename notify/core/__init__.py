"""Values and pure decisions: notification, message, outcome, retry policy, dead letter.

Called by every room.

Touches no server and no file, and imports the standard library only.
"""
