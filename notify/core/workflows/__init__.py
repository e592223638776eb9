"""The values of workflows.

``runs`` have ``conditions``, a ``history`` and ``results``. Both ``broadcasts`` and ``sequences``
start runs, and ``sequence_replies`` end a sequence. ``inbox`` has the items that a run can store.
"""
