"""The sequences of ``FakeClient``."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any, Final
from urllib.parse import unquote

from notify_client.errors import IdReused, NotFound, TooLate
from notify_client.fake_checks import check_sequence
from notify_client.fake_site import ExportedSite
from notify_client.fake_steps import plan_steps

# A repeat may differ in the other fields, which only say how the steps are delivered.
_COMPARED: Final = (
    *("sequence", "person", "variables", "roles"),
    *("tenant", "sender", "to", "language", "recipient_name"),
)


class FakeSequences:
    """Responds to requests below ``/sequences``. It plans the steps, but sends none."""

    def __init__(
        self,
        application: str,
        site: ExportedSite | None,
        full_id: Callable[[str], str],
        require_tenant: Callable[[str], None],
        stored_zone: Callable[[str], str | None],
    ) -> None:
        self.started: dict[str, dict[str, Any]] = {}
        self._statuses: dict[str, dict[str, Any]] = {}
        self._cancelled_by_label: set[str] = set()
        self._application = application
        self._site = site
        self._full_id = full_id
        self._require_tenant = require_tenant
        self._stored_zone = stored_zone
        self._spared: set[str] = set()

    def respond(self, method: str, path: Sequence[str], content: dict[str, Any]) -> Any:
        if not path:
            return self._start(content) if method == "POST" else None
        status = self._find(unquote(path[0]))
        if method == "DELETE":
            self._cancel(status["id"])
            return None
        if method == "POST":
            self._acknowledge(status, {"how": "api", "by": f"API key {self._application}"})
        return status

    def answer(self, id: str, *, declined: bool) -> dict[str, Any]:
        """Ends a sequence by a reply to its first step. Returns the data of the event."""
        status, state = self._find(id), "declined" if declined else "acknowledged"
        step = next((each["name"] for each in status["steps"]), None)
        ending = {"how": "reply", "by": None, "step": step}
        if declined:
            self._require_open(status)
            self._cancel(status["id"])
            status["declined"] = {"at": datetime.now(UTC).isoformat(), **ending}
        else:
            self._acknowledge(status, ending)
        return {
            **{key: status[key] for key in ("id", "started_at")},
            **status[state],
            "state": state,
            "sequence": 0,
            "channel": "person",
            "reason": None,
            "sequence_name": status["sequence"],
            "role": None,
            "labels": self.started[status["id"]].get("labels") or {},
        }

    def cancel_labelled(self, name: str, value: str) -> None:
        for id, new in self.started.items():
            labels = {key: str(each) for key, each in (new.get("labels") or {}).items()}
            if labels.get(name) == value and self._statuses[id]["state"] == "running":
                self._statuses[id]["state"] = "cancelled"
                self._cancelled_by_label.add(id)
                _stop(self._statuses[id]["steps"], "cancelled")

    def erase(self, person: str) -> None:
        for id, new in self.started.items():
            if new["person"] == person:
                self._cancel(id)

    def _find(self, id: str) -> dict[str, Any]:
        if status := self._statuses.get(self._full_id(id)):
            return status
        raise NotFound("There is no sequence with this id", type="not-found")

    def _cancel(self, id: str) -> None:
        _stop(self._statuses[id]["steps"], "cancelled")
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
        now = datetime.now(UTC)
        files = self._site.timed_steps(new["sequence"]) if self._site else []
        steps = plan_steps(files, {**new, "id": id}, now, self._stored_zone)
        self._spared |= {f"{id}:{each['name']}" for each in files if each["even_if_acknowledged"]}
        self.started[id] = new
        self._statuses[id] = {
            "id": id,
            "sequence": new["sequence"],
            "state": "running",
            "started_at": now.isoformat(),
            "steps": steps,
        }
        return self._statuses[id]

    def _acknowledge(self, status: dict[str, Any], ending: Mapping[str, Any]) -> None:
        self._require_open(status)
        status.setdefault("acknowledged", {"at": datetime.now(UTC).isoformat(), **ending})
        _stop((each for each in status["steps"] if each["id"] not in self._spared), "acknowledged")
        if status["state"] != "cancelled":
            status["state"] = "acknowledged"

    def _require_open(self, status: Mapping[str, Any]) -> None:
        if status["state"] == "cancelled" and status["id"] not in self._cancelled_by_label:
            raise TooLate("The sequence was cancelled", type="sequence-cancelled")


def _stop(steps: Iterable[dict[str, Any]], reason: str) -> None:
    for each in steps:
        if each["state"] in ("scheduled", "queued"):
            each.update(state="cancelled", reason=reason)


def _content(new: Mapping[str, Any]) -> dict[str, Any]:
    given = {name: new[name] for name in _COMPARED if new.get(name)}
    return given | {"tenant": None if new.get("tenant") is None else str(new["tenant"])}
