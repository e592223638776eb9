"""Who may be sent what: people with their preferences, and the suppression list.

``people`` and ``suppressions`` are the stores, each with its Lua in a module of scripts. Both write
through ``changes``, the log that the archiver copies to SQL. ``watch`` notices when Redis has lost
changes, and ``sync`` restores them. ``addresses`` is the index from an address to its people,
and ``erasures`` has the times at which addresses were erased.
"""
