"""How schedules are stored in Redis.

- ``entry``: a schedule with its progress, in its stored form
- ``entry_store``: reads and writes entries under RedBeat's keys
- ``recipient_index``: finds entries by recipient, template, label or application
- ``upcoming``: reads entries in the order of their due times
- ``stops``: remembers removals and pauses, so that a backup cannot undo them
- ``send_at_log``: tells the archive of each waiting ``send_at``, so that its loss is reported
"""
