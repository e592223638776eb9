"""What became of a notification. Nothing here changes anything.

- ``status``: looks up the ``story`` of one notification; ``short_ids`` and ``find`` find it
- ``timeline``, ``run_timeline``, ``advice``: its history and what to do, for the command line and
  the console
- ``listing``: pages of records, for the HTTP API
- ``status_report``, ``dead_letters``: a notification and a dead letter, as JSON and as text
"""
