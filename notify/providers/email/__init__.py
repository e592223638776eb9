"""Email, through a mail server or a vendor's API.

``message`` writes the email with ``mime_bytes`` and ``dkim``. ``smtp`` sends it, and
``smtp_replies`` maps the replies. ``api_requests`` supplies its parts to a profile instead.
"""
