"""Reads and edits stored people and what belongs to each of them.

- ``people``, ``preferences``: their addresses and choices; ``late_changes`` orders their edits
- ``topics``: their subscriptions
- ``inbox``: their inbox items
- ``people_files``, ``topic_files``: people and subscriptions as tables
"""
