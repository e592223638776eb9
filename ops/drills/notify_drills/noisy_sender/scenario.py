"""The configuration, the phases and the traffic of the drill ``noisy-sender``. Pure.

The *quiet* application sends SMS and email steadily. The *noisy* one makes a different kind of
trouble in each phase. They share one provider for each channel. The SMS provider queues what
exceeds its sender's rate, as Twilio does.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from itertools import cycle, product
from typing import Any, Final

from notify.testing.sandbox import Answer
from notify_drills.traffic import TIMED_PRIORITIES, TrafficItem

NOISY: Final = "noisy"
"""The name of the noisy application, and of the workflow that it broadcasts."""
CONCURRENCY: Final = 8
QUIET_RATE: Final = 5.0
_LONGEST_PHASE: Final = 1200.0
REFUSING_SECONDS: Final = 15
REFUSED_RATE: Final = 10
"""Per second and channel. That is most of a provider's traffic, and enough to open its breaker."""
SENDER_RATE: Final = 250
"""The segments that leave the SMS provider's queue in a second."""
BROADCAST_SEGMENTS: Final = 3

_SMALL_AUDIENCE: Final = 100
_UNVERIFIED: Final = "news@customer.example"
# An open breaker outlasts the limit for urgent messages, as shipped, but not the next phase.
_BREAKER: Final = {"window": "10s", "open_for": "10s", "longest": "10s"}
_QUEUES: Final = {each: {"concurrency": CONCURRENCY} for each in ("urgent", "normal", "bulk")}
_VONAGE: Final = {
    "profile": "vonage",
    "values": {"api": "${NOTIFY_SANDBOX_HTTP}", "key": "drill", "sender": "Drill"},
    "secrets": {"api_secret_file": "vonage"},
    "limits": {"rate": f"{SENDER_RATE}/s", "unit": "segments"},
}
NOISY_FILES: Final[Mapping[str, str]] = {
    "secrets/vonage": "only-for-the-sandbox",
    "categories.toml": '[news]\ntitle = "News"\n',
    f"templates/{NOISY}/template.toml": 'description = "An SMS to everybody."\n',
    f"templates/{NOISY}/workflow.toml": 'category = "news"\nsteps = [{ send = ["sms"] }]\n',
    f"templates/{NOISY}/sms.txt": "This is a broadcast of a drill.".ljust(
        150 * BROADCAST_SEGMENTS, "."
    ),
}


def shared_channel(channel: str, provider: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the settings in which a channel differs from that of the other drills."""
    provider = {**provider, "breaker": _BREAKER, **(_VONAGE if channel == "sms" else {})}
    senders = {"senders": {"allowed": [_UNVERIFIED]}} if channel == "email" else {}
    # No worker is killed, so a send has the default deadline.
    return {"queues": _QUEUES, "send": {}, "providers": [provider], **senders}


def accepting(delay: float = 0.0) -> Answer:
    """Returns an answer that accepts an email, and an SMS in Vonage's format."""
    return _vonage({"status": "0", "message-id": "drill"}, delay)


def _vonage(part: Mapping[str, str], delay: float = 0.0) -> Answer:
    return Answer(body=json.dumps({"message-count": "1", "messages": [part]}), delay=delay)


@dataclass(frozen=True, kw_only=True, slots=True)
class Refusal:
    """Notifications that a provider refuses for a while. ``recipients`` formats a number."""

    channel: str
    recipients: str
    answer: Answer
    sender: str | None = None

    def request(self, number: int) -> dict[str, Any]:
        """Returns a notification as the HTTP API takes it."""
        fields = {"channel": self.channel, "recipient": self.recipients.format(number)}
        email = {"subject": "Drill", "sender": self.sender} if self.channel == "email" else {}
        return {**fields, **email, "body": "This is a campaign of a drill."}


@dataclass(frozen=True, kw_only=True, slots=True)
class NoisyPhase:
    """One kind of trouble: notifications that are refused, or a broadcast of SMS."""

    name: str
    refusals: tuple[Refusal, ...] = ()
    opens: str = ""
    """The channel whose breaker must open. Its normal messages may then wait."""
    audience: int = 0
    response_time: float = 0.0
    """The seconds that the provider takes for each SMS of the broadcast."""


def phases(audience: int) -> tuple[NoisyPhase, ...]:
    """Returns the phases in their order. ``audience`` is that of the large broadcast."""
    country = Refusal(
        channel="sms",
        recipients="+1202555{:04d}",
        answer=_vonage({"status": "15", "error-text": "Illegal Sender Address - rejected"}),
    )
    ses = (
        "554 Message rejected: Email address is not verified. The following identities failed the"
        f" check in region EU-WEST-1: {_UNVERIFIED}"
    )
    address = Refusal(
        channel="email",
        recipients="reader-{}@example.com",
        answer=Answer(smtp_stage="dot", smtp_reply=ses),
        sender=_UNVERIFIED,
    )
    # The profile reads this status as an account without credit, but only the campaign gets it.
    campaign = Refusal(
        channel="sms",
        recipients="+49171{:08d}",
        answer=_vonage({"status": "9", "error-text": "Quota Exceeded - rejected"}),
    )
    return (
        NoisyPhase(name="refused senders", refusals=(country, address)),
        NoisyPhase(name="blamed account", refusals=(campaign,), opens="sms"),
        # Only with so slow a provider do 100 SMS take clearly longer than a fair wait.
        NoisyPhase(name="small broadcast", audience=_SMALL_AUDIENCE, response_time=1.5),
        NoisyPhase(name="large broadcast", audience=audience, response_time=0.05),
    )


def quiet_traffic(application: str, phase: int) -> list[TrafficItem]:
    """Returns enough notifications for the phase with this number. Each has its own recipient."""
    count = round(QUIET_RATE * _LONGEST_PHASE)
    queues = cycle(product(("sms", "email"), TIMED_PRIORITIES))
    numbered = zip(range(phase * count, (phase + 1) * count), queues, strict=False)
    return [
        TrafficItem(
            id=f"{application}:{n}", number=n, channel=channel, priority=priority, fate="accepted"
        )
        for n, (channel, priority) in numbered
    ]


def at_provider(recipient: str) -> str:
    """Returns a recipient as the sandbox sees it. Vonage takes numbers without the plus."""
    return recipient.removeprefix("+")
