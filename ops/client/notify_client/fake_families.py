"""What the fake says of a notification's family. It has runs and deliveries, but no messages."""

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Any, Final

_FAILED: Final = ("failed", "unknown", "undelivered")
_INTENDED: Final = ("cancelled", "suppressed", "endpoint_disabled")
_RESULTS: Final = ("pending", "reached", "unknown", "not_wanted", "missed")
_MAX_ATTENTION: Final = 20


def with_family(status: Mapping[str, Any], stored: Iterable[Mapping[str, Any]]) -> dict[str, Any]:
    children = [each for each in stored if each.get("parent") == status["id"]]
    failed = [] if status["state"] == "cancelled" else [*filter(_has_failed, children)]
    results = Counter(each.get("result") for each in children)
    return {
        **status,
        "results": {e: results[e] for e in _RESULTS} if status.get("kind") == "broadcast" else {},
        "descendants": dict(Counter(each["state"] for each in children)),
        "attention": [
            {name: each.get(name) for name in ("id", "kind", "state", "reason")}
            for each in failed[:_MAX_ATTENTION]
        ],
        "needs_attention": bool(failed) or _has_failed(status),
    }


def without_family(status: Mapping[str, Any]) -> dict[str, Any]:
    """What a list or a callback has of a status."""
    return {name: value for name, value in status.items() if name not in ("kind", "parent")}


def _has_failed(status: Mapping[str, Any]) -> bool:
    if status.get("result") in ("missed", "unknown"):
        return True
    return status["state"] in _FAILED and status.get("reason") not in _INTENDED
