"""A local SMS, webhook, push and mail gateway whose answers can be scripted per recipient.

It records durably what it received and when: for the demo, tests, drills and benchmarks. It posts
delivery receipts for texts, and writes bounces for mails.
"""

from notify.testing.sandbox.answers import (
    ACCEPT,
    EVERYONE,
    HTTP_CONNECTION,
    SMTP_CONNECTION,
    Answer,
)
from notify.testing.sandbox.client import SandboxClient
from notify.testing.sandbox.push import example_device
from notify.testing.sandbox.receipts import RECEIPTS, PostedReceipt, bounce
from notify.testing.sandbox.records import Received, read_record
from notify.testing.sandbox.server import Sandbox

__all__ = [
    "ACCEPT",
    "EVERYONE",
    "HTTP_CONNECTION",
    "RECEIPTS",
    "SMTP_CONNECTION",
    "Answer",
    "PostedReceipt",
    "Received",
    "Sandbox",
    "SandboxClient",
    "bounce",
    "example_device",
    "read_record",
]
