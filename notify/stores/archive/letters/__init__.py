"""Dead letters in SQL.

Start with ``store``, which adds, finds, counts and purges them. ``rows`` converts a letter to a row
and back, and ``identities`` recognizes a letter that is stored already. ``search`` turns a filter
into queries, ``browsing`` lists letters for a screen, and ``dismissing`` marks those that an
operator will not send again.
"""
