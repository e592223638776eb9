"""What became of a notification, and how the site is doing. Nothing here changes anything.

- ``status``: looks up the ``story`` of one notification; ``short_ids`` and ``find`` find it
- ``sources``, ``headlines``: what the stores have of it, and its state in words
- ``timeline``, ``waits``, ``advice``: its history, what it waits for, and what to do
- ``standstills``: what keeps it waiting until somebody acts
- ``family``, ``descendants``: a parent's children, their counts, and which need attention
- ``run_timeline``, ``run_outcome``: a parent's history and headline, with those of its children
- ``naming``: what prose calls each kind and its recipient
- ``listing``: pages of records, for the HTTP API
- ``status_report``, ``dead_letters``: a notification and a dead letter, as JSON and as text
- ``find_report``: all that ``notify find`` shows, and its JSON
- ``broadcasts``, ``deliveries``: the status of a broadcast, and the deliveries to an endpoint
- ``sequence_status``, ``sequence_timeline``: the states of a sequence, and their history
- ``queues``, ``providers``, ``usage``: how full each queue is, who fails, and what was sent
- ``person_report``, ``spreadsheets``: a person as JSON, and cells that are safe in a spreadsheet
"""
