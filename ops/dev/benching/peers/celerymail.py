"""Hand-written Celery for email: Django writes the message, and dkimpy signs it.

Each thread keeps its connection to the mail server.
"""

import threading
from pathlib import Path
from typing import Any

import dkim
from django.conf import settings as django_settings
from django.core.mail import EmailMultiAlternatives, get_connection
from redis.exceptions import LockError

from benching.peers import settings
from benching.peers.celeryconfig import app_for
from benching.peers.guarding import once

app = app_for("email")
django_settings.configure(EMAIL_HOST="127.0.0.1", EMAIL_PORT=int(settings.told(settings.SMTP_PORT)))
_KEY = Path(settings.told(settings.DKIM_KEY)).read_bytes()
_SENDER = "notify@example.com"
_local = threading.local()


def _send(notification: dict[str, Any]) -> None:
    to = [notification["recipient"]]
    headers = {"Message-ID": f"<{notification['id']}@example.com>"}
    email = EmailMultiAlternatives(
        notification["subject"], notification["body"], _SENDER, to, headers=headers
    )
    email.attach_alternative(notification["html"], "text/html")
    content = email.message().as_bytes(linesep="\r\n")
    signature = dkim.sign(content, b"bench", b"example.com", _KEY)
    if not hasattr(_local, "backend"):
        _local.backend = get_connection()
        _local.backend.open()
    _local.backend.connection.sendmail(_SENDER, to, signature + content)


@app.task(name="notify.deliver", bind=True, max_retries=3, acks_late=True)
def deliver(self: Any, notification: dict[str, Any]) -> None:
    try:
        once(notification["id"], lambda: _send(notification))
    except (OSError, LockError) as error:
        raise self.retry(exc=error, countdown=5) from error
