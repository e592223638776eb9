"""The syntax and the limits of a notification's fields, and the checks that enforce them.

Recipients: ``recipient_syntax`` and ``devices``. Email: ``email_fields``, ``email_features``,
``attachments``, ``media_types``, ``mime``, ``required_email`` and ``thread_ids``. Phones:
``provider_templates``, ``push``, ``segments`` and ``fitting``. All channels: ``traces``.
"""
