"""Who may be sent what: ``people``, ``tenants``, ``topics``, ``endpoints`` and ``suppressions``.

Each of these stores is in Redis, and writes through ``changes``, the log that the archiver copies
to SQL. ``loss_watch`` notices when Redis has lost changes, and ``stores.losses`` writes them again.
``addresses`` is the index from an address to its people, and ``erasures`` has the times at which
addresses were erased. ``suppression_edits`` changes the causes of a suppression, and
``stop_replies`` decides what STOP and START do to them. ``accounts`` has tenants' accounts at
providers.
"""
