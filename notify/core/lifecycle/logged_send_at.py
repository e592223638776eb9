"""A summary of a notification that is scheduled with ``send_at``, so that its loss can be reported.

A scheduled notification waits in Redis. If Redis loses it, this summary lets recovery say which
notification was lost, and tell its application. The summary has no content, no address and none of
the application's labels.

The summary is written to the change log (the history of changes, which the SQL archive keeps) when
the notification is scheduled, and deleted when the notification's entry is removed from Redis. The
log files each change under a key, called its *subject*. Unlike most subjects, a summary exists only
in the archive.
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
"""The prefix of the summaries' subjects. It begins with ``SCHEDULE_STOPS``, the prefix under which
the log records that a schedule was removed or paused, so that they too expire at ``kept_until``.
"""
OF_REQUEST: Final = "request_"
"""The prefix of the fields that identify the original request. They stay the same if the scheduled
notification is edited."""


@dataclass(frozen=True, kw_only=True, slots=True)
class RequestIdentity:
    """Identifies a request: a repeat has the same time, and the same content or request hash."""

    at: datetime
    content_hash: str = ""
    request_hash: str = ""


@dataclass(frozen=True, kw_only=True, slots=True)
class LoggedSendAt:
    """The summary of one scheduled notification, which is due ``at``.

    ``selectors`` are hashes of the terms by which it can be cancelled. ``labels`` has only the
    labels that Notify has set. ``recipient_key`` is the hash of the recipient.

    ``kept_until`` is when the summary expires, in epoch seconds.
    """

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
        """Reads the result of ``to_fields``. Returns None if the fields are missing or unreadable.

        They can become unreadable when an erasure searches the archive and removes matching text.
        """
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
        """Returns where the log would show that this notification was removed or its person erased.

        The result maps each such subject to the field that would have the time of that event.
        ``subject`` is the summary's own subject.
        """
        stops = {SCHEDULE_STOPS + subject.removeprefix(SEND_ATS): "removed"}
        # ``about`` is the hash of the person whom a message to somebody else concerns. A hash may
        # be that of an address or of a person's id, and the log files their erasures under
        # ``ERASURE_MARKS`` and ``PEOPLE`` respectively.
        keys = filter(None, (self.recipient_key, InternalLabels(self.labels).about))
        return stops | {family + key: ERASED for key in keys for family in (ERASURE_MARKS, PEOPLE)}

    def is_stopped(self, subject: str, known: Mapping[str, Mapping[str, str]]) -> bool:
        """Whether the notification was removed, or its person erased, after it was accepted.

        ``known`` has the stored fields of each subject that ``stops`` returns.
        """
        times = (known[each].get(field) for each, field in self.stops(subject).items())
        return any(micros(self.accepted_at) <= int(each) for each in times if each)


def lost_send_time(history: Sequence[Mapping[str, Any]]) -> datetime | None:
    """Returns the time for which a notification was scheduled, if its last attempt says "lost"."""
    # The history entry for a lost notification has the scheduled time in its field ``code``.
    is_lost = history and history[-1].get("reason") == Reason.LOST
    return read_time(history[-1].get("code")) if is_lost else None
