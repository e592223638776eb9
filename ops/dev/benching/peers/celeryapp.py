"""Hand-written Celery: a task that locks, posts, and retries, on a quorum queue.

It takes the same messages from the same queue as our worker, and so has the same durability.
"""

from typing import Any

import requests
from redis.exceptions import LockError

from benching.peers.celeryconfig import app_for
from benching.peers.guarding import once
from benching.peers.requesting import post

app = app_for("sms")


@app.task(name="notify.deliver", bind=True, max_retries=3, acks_late=True)
def deliver(self: Any, notification: dict[str, Any]) -> None:
    try:
        once(notification["id"], lambda: post(notification))
    except (requests.RequestException, LockError) as error:
        raise self.retry(exc=error, countdown=5) from error
