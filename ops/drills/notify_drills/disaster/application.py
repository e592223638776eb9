"""What the application and its recipients do in a round, through the HTTP API and the sandbox."""

import time
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from notify.errors import NotifyError
from notify.local.application import SampleApplication
from notify.testing.sandbox import Answer, Sandbox
from notify_drills.disaster.sequences import FIRST_PERSON, ROLES, SequenceCase
from notify_drills.disaster.traffic import RETRIED, Case, Fate, WaitsIn

# A 503 would pause the whole provider.
_FAILURE: Final = Answer(status=500, smtp_stage="rcpt", smtp_reply="451 4.3.0 try again later")
_CONCURRENT_REQUESTS: Final = 8


class DisasterApplication:
    """Methods raise ``NotifyError`` if the API refuses a request."""

    def __init__(self, api: SampleApplication, sandbox: Sandbox) -> None:
        self._api = api
        self._sandbox = sandbox
        self.first_made: dict[Case, float] = {}
        self.started: dict[SequenceCase, Mapping[str, Any]] = {}
        """The first response to each sequence's request."""
        self.acknowledged_at: dict[SequenceCase, float] = {}

    def store(self, cases: Iterable[Case]) -> None:
        """Stores the people, topics and endpoints."""
        for case in {each.owner: each for each in cases}.values():
            if case.wait is WaitsIn.EVENT:
                url = self._sandbox.http_url + case.recipient
                self._call("PUT", f"tenants/{case.name}", {})
                self._call("POST", f"tenants/{case.name}/endpoints", {"url": url})
            else:
                self._call("PUT", f"people/{case.name}", case.addresses)
            if case.wait is WaitsIn.BROADCAST:
                self._call("POST", f"topics/{case.name}/subscribers", {"add": [case.name]})

    def hold(self, cases: Iterable[Case]) -> None:
        """Makes the requests wait that have no timer."""
        hour, now = timedelta(hours=1), datetime.now(UTC)
        quiet = {"quiet": [f"{now - hour:%H:%M}-{now + hour:%H:%M}"]}
        for case in cases:
            if case.wait in RETRIED:
                self._sandbox.script(case.recipient, then=_FAILURE)
            elif case.wait is WaitsIn.DEAD_LETTER:
                self._sandbox.script(case.recipient, then=Answer(status=400))
            elif case.wait is WaitsIn.QUIET_HOURS:
                self._call("PATCH", f"people/{case.name}", quiet)

    def release_recipients(self, cases: Iterable[Case]) -> None:
        """The part of ``release`` that needs no API."""
        for case in cases:
            self._sandbox.script(case.recipient)

    def release(self, cases: Sequence[Case]) -> None:
        self.release_recipients(cases)
        for case in cases:
            if case.wait is WaitsIn.QUIET_HOURS and case.fate is not Fate.ERASED:
                self._call("PATCH", f"people/{case.name}", {"quiet": None})

    def send(self, cases: Iterable[Case]) -> None:
        """Makes the requests, or repeats them. Each ``send_at`` waits for Redis's disk."""

        def post(case: Case) -> None:
            self._call("POST", *case.request(self.first_made.setdefault(case, time.time())))

        with ThreadPoolExecutor(_CONCURRENT_REQUESTS) as pool:
            list(pool.map(post, cases))

    def stop(self, cases: Iterable[Case], *, by_label: bool = False) -> None:
        """Cancels and erases those whose fate that is. Only a label covers what has failed."""
        for case in cases:
            if case.fate is Fate.CANCELLED:
                by_id = not by_label and case.wait is not WaitsIn.DEAD_LETTER
                selector = f"/{case.id}" if by_id else f"?label=case%3D{case.id}"
                self._call("DELETE", f"notifications{selector}")
            elif case.fate is Fate.ERASED:
                self._call("DELETE", f"people/{case.name}")

    def store_roles(self) -> None:
        """Stores the recipients of the sequences' steps."""
        for person in (FIRST_PERSON, *ROLES.values()):
            self._call("PUT", f"people/{person}", {"email": f"{person}@example.com"})

    def start(self, sequences: Iterable[SequenceCase]) -> None:
        """Starts the sequences, or repeats their requests."""
        for case in sequences:
            self.started.setdefault(case, self._call("POST", "sequences", case.request))

    def acknowledge(self, sequences: Iterable[SequenceCase]) -> None:
        """Acknowledges those whose fate that is."""
        for case in sequences:
            if case.is_acknowledged:
                self._call("POST", f"sequences/{case.id}/acknowledge")
                self.acknowledged_at.setdefault(case, time.time())

    def sequences(self) -> dict[SequenceCase, Mapping[str, Any]]:
        """Looks up all that were started. One that Notify does not know has no ``steps``."""
        return {e: dict(self._api.request("GET", f"/v1/sequences/{e.id}")) for e in self.started}

    def opt_out(self, case: Case) -> None:
        self._call("PATCH", f"people/{case.name}/preferences", {"drill": {"email": False}})

    def status(self, case: Case) -> Mapping[str, Any]:
        """It has no ``state`` if Notify does not know the id."""
        return dict(self._api.request("GET", f"/v1/notifications/{case.id}"))

    def can_read_person(self, case: Case) -> bool:
        """Whether the API shows the person's address, or an item in their inbox."""
        path = f"/v1/people/{case.name}"
        person, inbox = (self._api.request("GET", each) for each in (path, f"{path}/inbox"))
        return bool(person.get("email") or inbox.get("items"))

    def _call(self, method: str, path: str, fields: object = None) -> Mapping[str, Any]:
        response = self._api.request(method, f"/v1/{path}", fields)
        if "retryable" in response:
            raise NotifyError(f"the API has refused {method} {path}: {response['detail']}")
        return dict(response)
