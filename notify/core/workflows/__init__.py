"""The value types of workflows, which say by which channels, in turn, a person is notified.

``runs`` defines a run: one workflow sent to one person. A run has a ``history`` of events and one
of the ``results``, and its messages carry ``conditions``. ``broadcasts`` start runs for many
people, and ``sequences`` start runs at planned times, until one of the ``sequence_replies`` or
something else ends the sequence. ``inbox`` has the items of the in-app inbox.
"""
