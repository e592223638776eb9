"""What becomes of a notification after it is accepted.

Its ``record`` changes with ``receipts``, by the rules in ``settlement``. From these follow its
``status`` and its ``callbacks``. ``guard_retention`` ends what has waited too long, and
``logged_send_at`` lets a lost schedule be reported. ``kept_content``, ``login_codes`` and
``second_tries`` concern sending it again. ``heartbeats`` and ``sandbox`` recognize the
notifications that have reached no real recipient.
"""
