"""The former name of ``notify.testing.sandbox``."""

from notify.compat import deprecated
from notify.testing.sandbox import (
    ACCEPT,
    EVERYONE,
    HTTP_CONNECTION,
    SMTP_CONNECTION,
    Answer,
    Received,
    Sandbox,
    SandboxClient,
    read_record,
)

__all__ = [
    "ACCEPT",
    "EVERYONE",
    "HTTP_CONNECTION",
    "SMTP_CONNECTION",
    "Answer",
    "Received",
    "Sandbox",
    "SandboxClient",
    "read_record",
]

deprecated("notify.sandbox", "notify.testing.sandbox")
