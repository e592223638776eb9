"""What a vendor reports after a send.

``reading`` reads receipts that arrive over HTTP, ``replies`` reads STOP and START, and ``bounces``
reads returned emails. ``smtp_reports`` gives the SMTP replies that they quote their usual meaning.
"""
