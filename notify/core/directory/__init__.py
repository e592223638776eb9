"""The values that the directory stores, and the rules for changing them.

A ``person`` has ``properties``, ``preferences`` and ``quiet_hours``, and phone numbers, to which
``number_forms`` and ``one_phone`` apply. A ``tenant`` has ``accounts``, and ``endpoints`` with
their ``endpoint_headers``. Opt-outs come from ``replies`` with ``keywords``, and are stored as
``suppression_causes``; ``message_class`` decides which messages they stop. ``changes`` has the
entries of the log that records every edit.
"""
