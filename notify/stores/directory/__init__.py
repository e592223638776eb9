"""The directory: Notify's data in Redis about recipients, and about what they may be sent.

Its stores are ``people``, ``tenants`` (the customers on whose behalf an application sends),
``topics`` (subscriptions), ``endpoints`` (tenants' webhook URLs), ``accounts`` (tenants' own
accounts at providers) and ``suppressions`` (addresses that must not be sent to).

Each store records its writes in the change log (``changes``), which the archiver process copies to
SQL. ``loss_watch`` notices when Redis has lost changes, and ``stores.losses`` restores them from
SQL.

``addresses`` is the index from an address to the people who have it, and ``erasures`` has the times
at which addresses were erased. ``suppression_edits`` adds and lifts the causes of a suppression,
and ``stop_replies`` decides what a recipient's STOP or START does to those causes.
"""
