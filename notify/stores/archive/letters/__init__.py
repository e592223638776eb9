"""Stores dead letters in SQL: the notifications that Notify has given up on.

A dead letter keeps the content and the reason, so that an operator can inspect it and send it
again.

Start with ``store``, which adds, finds, counts and purges them. ``rows`` converts a letter to a row
and back, and ``identities`` recognizes a letter that is stored already. ``search`` turns a filter
into queries, ``browsing`` lists letters for the web console, and ``dismissing`` marks those that an
operator will not send again.
"""
