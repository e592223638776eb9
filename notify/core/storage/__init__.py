"""Conventions that the stores in Redis and in the archive (the SQL database) share.

``partitions`` assigns ids to partitions, and ``pages`` has the result of a paginated read.
``stored_values`` reads what another release has written. ``archive_meta`` names the rows of the
archive that show whether Redis has lost data.
"""
