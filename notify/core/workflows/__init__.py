"""The value types of workflows, which say by which channels, in turn, a person is notified.

``runs`` defines a run: one workflow sent to one person. ``history`` has the events that happen to a
run, ``results`` says whether it has reached its person, and ``conditions`` has the checks that are
repeated just before one of its messages is sent. ``broadcasts`` start runs for many people, and
``sequences`` start runs at planned times, until the sequence is ended, for example by a reply
(``sequence_replies``). ``inbox`` has the items of the in-app inbox.
"""
