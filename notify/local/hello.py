"""``notify up --hello``: sends an SMS, an email and a webhook, and reports what became of them."""

import secrets
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final

from notify.config import Settings
from notify.config.destinations import is_sandbox, listed_providers
from notify.core.lifecycle.record import State
from notify.errors import Unavailable
from notify.local.application import SampleApplication

ID_PREFIX: Final = "up-hello-"
_GREETING: Final = "Hello from Notify"
_MESSAGES: Final[dict[str, dict[str, Any]]] = {
    "sms": {"recipient": "+491701234500", "body": _GREETING},
    "email": {"recipient": "hello@example.com", "subject": _GREETING, "body": "Notify is running."},
    "webhook": {"recipient": "https://shop.example/hello", "data": {"text": _GREETING}},
}
_UNFINISHED: Final = (State.QUEUED, State.SENDING, State.WAITING)
_PATIENCE: Final = 60.0


def say_hello(
    application: SampleApplication,
    settings: Settings,
    environ: Mapping[str, str],
    pause: Callable[[], object],
) -> Iterator[str]:
    """Yields a heading, and a line for each channel. Calls ``pause`` between two looks at a status.

    A message is sent only if all providers of its channel are the sandbox.
    """
    yield "\nSending a first message on each channel, through the HTTP API:"
    deadline = time.monotonic() + _PATIENCE
    for channel in _MESSAGES:
        providers = listed_providers(own) if (own := settings.channels.get(channel)) else []
        if not providers:
            result = "left out, because the channel has no provider"
        elif not all(is_sandbox(each, environ) for each in providers):
            result = "left out, because not all of its providers are the sandbox"
        else:
            has_receipts = "NOTIFY_RECEIPTS_URL" in application.environ and all(
                each.receipt_spec for each in providers
            )
            unfinished = (*_UNFINISHED, State.SENT) if has_receipts else _UNFINISHED
            try:
                result = _send_and_follow(application, channel, unfinished, deadline, pause)
            except Unavailable as error:
                result = str(error)
        yield f"  {channel:<8} {result}"


def _send_and_follow(
    application: SampleApplication,
    channel: str,
    unfinished: tuple[State, ...],
    deadline: float,
    pause: Callable[[], object],
) -> str:
    """Returns the message's final state, or the state that it has at the deadline."""
    # Each start needs a new id, or its message would be dropped as a duplicate.
    fields = {"id": ID_PREFIX + secrets.token_hex(4), "channel": channel, **_MESSAGES[channel]}
    status = application.request("POST", "/v1/notifications", fields)
    if "state" not in status:
        return f"refused by the API: {status['detail']}"
    while status["state"] in unfinished and time.monotonic() < deadline:
        pause()
        latest = application.request("GET", f"/v1/notifications/{status['id']}")
        if "state" in latest:
            status = latest
    state = f"still {status['state']}" if status["state"] in unfinished else status["state"]
    if reason := status.get("reason"):
        state += f" ({reason})"
    return f"{state:<10} to {fields['recipient']:<27} id {status['id']}"
