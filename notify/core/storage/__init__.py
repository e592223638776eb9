"""The conventions that the stores share.

``partitions`` divides the ids, and ``pages`` divides lists. ``stored_values`` reads what another
release has written, and ``archive_meta`` names the rows by which Redis and SQL are compared.
"""
