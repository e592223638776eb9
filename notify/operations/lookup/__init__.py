"""What became of a notification. Nothing here changes anything.

- ``status``: looks up the ``story`` of one notification; ``short_ids`` and ``find`` find it
- ``timeline``, ``waits``, ``advice``: its history, what it waits for, and what to do
- ``run_timeline``, ``run_outcome``, ``digest_links``: the same for a run, with its messages and its
  digest
- ``listing``: pages of records, for the HTTP API
- ``status_report``, ``dead_letters``: a notification and a dead letter, as JSON and as text
"""
