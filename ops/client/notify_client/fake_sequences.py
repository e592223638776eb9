"""The sequences of ``FakeClient``."""

from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any, Final
from urllib.parse import unquote

from notify_client.errors import IdReused, NotFound, TooLate
from notify_client.fake_checks import check_sequence
from notify_client.fake_site import ExportedSite

# A repeat may differ in the other fields, which only say how the steps are delivered.
_COMPARED: Final = (
    *("sequence", "person", "variables", "roles"),
    *("tenant", "sender", "to", "language", "recipient_name"),
)


class FakeSequences:
    """Responds to requests below ``/sequences``. It plans no steps, and nothing is sent."""

    def __init__(
        self,
        application: str,
        site: ExportedSite | None,
        full_id: Callable[[str], str],
        require_tenant: Callable[[str], None],
    ) -> None:
        self.started: dict[str, dict[str, Any]] = {}
        self._statuses: dict[str, dict[str, Any]] = {}
        self._cancelled_by_label: set[str] = set()
        self._application = application
        self._site = site
        self._full_id = full_id
        self._require_tenant = require_tenant

    def respond(self, method: str, path: Sequence[str], content: dict[str, Any]) -> Any:
        if not path:
            return self._start(content) if method == "POST" else None
        status = self._statuses.get(self._full_id(unquote(path[0])))
        if status is None:
            raise NotFound("There is no sequence with this id", type="not-found")
        if method == "DELETE":
            self._cancel(status["id"])
            return None
        if method == "POST":
            self._acknowledge(status)
        return status

    def cancel_labelled(self, name: str, value: str) -> None:
        for id, new in self.started.items():
            labels = {key: str(each) for key, each in (new.get("labels") or {}).items()}
            if labels.get(name) == value and self._statuses[id]["state"] == "running":
                self._statuses[id]["state"] = "cancelled"
                self._cancelled_by_label.add(id)

    def erase(self, person: str) -> None:
        for id, new in self.started.items():
            if new["person"] == person:
                self._cancel(id)

    def _cancel(self, id: str) -> None:
        self._statuses[id]["state"] = "cancelled"
        self._cancelled_by_label.discard(id)

    def _start(self, new: dict[str, Any]) -> dict[str, Any]:
        id = self._full_id(new["id"])
        check_sequence(new, id)
        if earlier := self.started.get(id):
            if _content(earlier) != _content(new):
                raise IdReused("The id has another sequence", type="id-reused")
            return self._statuses[id] | {"duplicate": True}
        if self._site:
            self._site.check_sequence(new, id)
        if new.get("tenant") is not None:
            self._require_tenant(str(new["tenant"]))
        self.started[id] = new
        self._statuses[id] = {
            "id": id,
            "sequence": new["sequence"],
            "state": "running",
            "started_at": datetime.now(UTC).isoformat(),
            "steps": [],
        }
        return self._statuses[id]

    def _acknowledge(self, status: dict[str, Any]) -> None:
        is_cancelled = status["state"] == "cancelled"
        if is_cancelled and status["id"] not in self._cancelled_by_label:
            raise TooLate("The sequence was cancelled", type="sequence-cancelled")
        now, by = datetime.now(UTC).isoformat(), f"API key {self._application}"
        status.setdefault("acknowledged", {"at": now, "how": "api", "by": by})
        status["state"] = "cancelled" if is_cancelled else "acknowledged"


def _content(new: Mapping[str, Any]) -> dict[str, Any]:
    given = {name: new[name] for name in _COMPARED if new.get(name)}
    return given | {"tenant": None if new.get("tenant") is None else str(new["tenant"])}
