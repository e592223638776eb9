"""The suppressions of ``FakeClient``."""

import re
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any, Final
from uuid import uuid4

from notify_client.errors import from_problem

_STOP_OR_COMPLAINT: Final = re.compile(r"(?i)^opted_out$|(?<![a-z])stop|complain|spam|abuse")
_UNSUBSCRIBE: Final = re.compile(r"(?i)unsub|opt(ed)?.?out")


class FakeSuppressions:
    """Responds to requests below ``/suppressions``."""

    def __init__(self) -> None:
        self.added: list[tuple[str, str]] = []
        self._causes: dict[tuple[str, str], list[dict[str, Any]]] = {}

    def add(self, new: Mapping[str, Any]) -> None:
        key, reason, scope = (new["channel"], new["recipient"]), new["reason"], new.get("scope")
        self.added.append(key)
        causes = self._causes.setdefault(key, [])
        if any((each["reason"], each["scope"]) == (reason, scope or "all") for each in causes):
            return
        is_unsubscribe = scope == "optional" and new["channel"] == "email"
        cause = {"id": uuid4().hex, "reason": reason, "scope": scope or "all", "source": "api"}
        cause["since"] = datetime.now(UTC).isoformat()
        cause["removable"] = is_unsubscribe or not _STOP_OR_COMPLAINT.search(reason)
        causes.append(cause)
        causes.sort(key=lambda each: each["scope"] != "all")

    def page(self, wanted: Mapping[str, Any]) -> dict[str, Any]:
        entries = [
            causes[0]
            | {"channel": channel, "recipient": recipient, "causes": causes}
            | {"removable": all(each["removable"] for each in causes)}
            for (channel, recipient), causes in reversed(self._causes.items())
            if causes
            and wanted.get("channel") in (None, channel)
            and wanted.get("recipient") in (None, recipient)
        ]
        entries.sort(key=lambda each: each["since"], reverse=True)
        return {"suppressions": entries, "next": None}

    def remove(self, id: str, reason: str | None) -> None:
        (causes,) = (each for each in self._causes.values() if each and each[0]["id"] == id)
        lifted = [each for each in causes if reason in (None, each["reason"])]
        if not all(each["removable"] for each in lifted):
            detail = "It is a STOP or a complaint"
            raise from_problem({"type": "/problems/not-allowed", "status": 403, "detail": detail})
        if reason is None:  # An unsubscribe is lifted only if it is the sole cause.
            lifted = [each for each in lifted if not _is_unsubscribe(each)] or lifted
        causes[:] = [each for each in causes if each not in lifted]


def _is_unsubscribe(cause: Mapping[str, Any]) -> bool:
    return cause["scope"] == "optional" or bool(_UNSUBSCRIBE.search(cause["reason"]))
