"""The value types of the directory, and the rules for changing them.

The directory is the data in Redis about whom Notify sends to: people, tenants (customer
organizations) and opt-outs.

The marked names here are modules. A ``person`` has ``properties``, ``preferences`` and
``quiet_hours``, and phone numbers, to which ``number_forms`` and ``one_phone`` apply. A ``tenant``
has ``accounts`` at providers, and webhook ``endpoints`` with their ``endpoint_headers``. Opt-outs
come from ``replies`` with ``keywords`` such as STOP, and are stored as ``suppression_causes``;
``message_class`` decides which messages they stop. ``changes`` has the entries of the log that
records every edit.
"""
