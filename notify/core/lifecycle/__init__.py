"""What becomes of a notification after it is accepted.

``record`` is the stored outcome. ``receipts`` are the providers' reports of delivery, which change
a record by the rules in ``settlement``. ``status`` derives the state that users see, and
``callbacks`` report it to applications. ``guard_retention`` ends notifications that have waited too
long to be sent safely, and ``logged_send_at`` allows the loss of a scheduled one to be reported.
``kept_content``, ``login_codes`` and ``second_tries`` concern sending a notification again.
``heartbeats`` and ``sandbox`` recognize test messages, which reach no real recipient.
"""
