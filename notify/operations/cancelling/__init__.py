"""Stops notifications that have not left yet, and withdraws inbox items.

- ``by_selector``: stores or lifts a cancellation of any kind, for ``notify cancel``
- ``targets``, ``counting``: checks what an operator has named, and counts what that reaches
- ``family``: cancels an id for the API and the console, and says whether that came in time
- ``by_id``, ``digest_item``: the parts of that answer for Redis alone, and for a digest's item
- ``recipients``: finds the further recipients of a finished email
- ``withdraw``: deletes the inbox items of a cancelled notification
- ``full_redis``: what is skipped while Redis is full

``by_selector`` stores a cancellation even for an unknown id, which may be in a queue, and counts
the id by its own state. ``family`` refuses an unknown id, and judges the descendants too.
"""
