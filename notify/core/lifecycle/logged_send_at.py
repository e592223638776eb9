"""What the change log has of a waiting ``send_at``, so that its loss can be reported. Pure.

It has no content, no address and none of an application's labels. Its subject exists only in the
archive. It is logged with the entry, and deleted when the entry is removed.
"""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final, Self

from notify.core.directory.changes import ERASED, ERASURE_MARKS, PEOPLE, SCHEDULE_STOPS
from notify.core.labels import InternalLabels
from notify.core.outcomes import Reason
from notify.core.time.times import instant, micros, read_time

SEND_ATS: Final = f"{SCHEDULE_STOPS}send-at:"
"""How the subjects begin. They expire like those of schedules' stops."""
OF_REQUEST: Final = "request_"
"""How the fields begin that identify the request. An edit keeps them."""


@dataclass(frozen=True, kw_only=True, slots=True)
class RequestIdentity:
    """What a repeat of a request must match: its time, and one of its hashes."""

    at: datetime
    content_hash: str = ""
    request_hash: str = ""


@dataclass(frozen=True, kw_only=True, slots=True)
class LoggedSendAt:
    """``selectors`` are hashed, and ``labels`` are those that Notify has set."""

    id: str
    at: datetime
    accepted_at: datetime
    kept_until: int
    channel: str
    priority: str
    template: str | None
    callback: str | None
    recipient_key: str
    selectors: Sequence[str]
    labels: Mapping[str, str]
    request: RequestIdentity | None = None

    def to_fields(self) -> dict[str, str]:
        fields = {
            "id": self.id,
            "at": str(micros(self.at)),
            "accepted": str(micros(self.accepted_at)),
            "kept_until": str(self.kept_until),
            "queue": f"{self.channel}.{self.priority}",
            "template": self.template,
            "callback": self.callback,
            "recipient_key": self.recipient_key,
            "selectors": ",".join(self.selectors),
            "labels": json.dumps(dict(self.labels)) if self.labels else "",
        }
        if request := self.request:
            fields[f"{OF_REQUEST}at"] = str(micros(request.at))
            fields[f"{OF_REQUEST}content"] = request.content_hash
            fields[f"{OF_REQUEST}hash"] = request.request_hash
        return {name: value for name, value in fields.items() if value}

    @classmethod
    def from_fields(cls, fields: Mapping[str, str]) -> Self | None:
        """Returns None if there are none, or if an erasure's search has made them unreadable."""
        try:
            channel, _, priority = fields["queue"].partition(".")
            request = None
            if f"{OF_REQUEST}at" in fields:
                request = RequestIdentity(
                    at=instant(fields[f"{OF_REQUEST}at"]),
                    content_hash=fields.get(f"{OF_REQUEST}content", ""),
                    request_hash=fields.get(f"{OF_REQUEST}hash", ""),
                )
            return cls(
                id=fields["id"],
                at=instant(fields["at"]),
                accepted_at=instant(fields["accepted"]),
                kept_until=int(fields["kept_until"]),
                channel=channel,
                priority=priority,
                template=fields.get("template"),
                callback=fields.get("callback"),
                recipient_key=fields.get("recipient_key", ""),
                selectors=fields["selectors"].split(","),
                labels=json.loads(fields.get("labels", "{}")),
                request=request,
            )
        except (KeyError, ValueError):
            return None

    def stops(self, subject: str) -> dict[str, str]:
        """Returns the subjects that would show a removal or an erasure, each with its field."""
        stops = {SCHEDULE_STOPS + subject.removeprefix(SEND_ATS): "removed"}
        keys = filter(None, (self.recipient_key, InternalLabels(self.labels).about))
        return stops | {family + key: ERASED for key in keys for family in (ERASURE_MARKS, PEOPLE)}

    def is_stopped(self, subject: str, known: Mapping[str, Mapping[str, str]]) -> bool:
        """Whether it was removed or erased, according to the ``known`` fields of its ``stops``."""
        times = (known[each].get(field) for each, field in self.stops(subject).items())
        return any(micros(self.accepted_at) <= int(each) for each in times if each)


def lost_send_time(history: Sequence[Mapping[str, Any]]) -> datetime | None:
    """Returns the requested time if a history ends with the loss of a waiting ``send_at``."""
    is_lost = history and history[-1].get("reason") == Reason.LOST
    return read_time(history[-1].get("code")) if is_lost else None
