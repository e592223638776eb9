"""The API's rules for the names that a site configures, for ``FakeClient``."""

import json
from collections.abc import Collection, Mapping, Sequence
from datetime import date, datetime
from os import PathLike
from pathlib import Path
from typing import Any, Final

from notify_client.errors import NotAllowed, NotFound
from notify_client.fake_checks import ACKNOWLEDGE_VARIABLES, require
from notify_client.preferences import Category

_VERSION: Final = 1
# Notify sets these variables for a notification with a planned time.
_OF_OCCURRENCE: Final = frozenset(
    f"occurrence_{each}" for each in ("planned", "date", "time", "actual", "lag")
)


class ExportedSite:
    """The file that ``notify config export`` writes. Its checks raise the API's errors."""

    def __init__(self, path: str | PathLike[str]) -> None:
        """Raises ``OSError``, or ``ValueError`` for another kind of file."""
        try:
            self._site = json.loads(Path(path).read_bytes())
            version = self._site["notify_site"]
        except (ValueError, KeyError, TypeError):
            raise ValueError(f"{path} is not the output of 'notify config export'") from None
        if version != _VERSION:
            raise ValueError(f"{path} has format {version}, which needs a newer notify-client")
        try:
            self.categories = [*map(Category.from_json, self._site["categories"])]
            self.address_channels: list[str] = self._site["address_channels"]
            # The exports of 0.9.0 lack this key.
            self.account_providers: dict[str, Any] = self._site.get("account_providers", {})
        except (AttributeError, KeyError, TypeError) as error:
            raise ValueError(
                f"{path} is incomplete ({error}); run 'notify config export'"
            ) from None

    def check_request(self, method: str, path: str, content: Mapping[str, Any]) -> None:
        """Checks a body or a query, except notifications, which a batch refuses one by one."""
        match method, path.split("/")[1:]:
            case ("POST", ["broadcasts"]) | ("PUT", ["schedules", _]):
                self.check_send(content, supplied=_OF_OCCURRENCE if method == "PUT" else ())
            case "GET" | "POST", ["suppressions", *_] | ["notifications", "search"]:
                self._check_channel(content.get("channel"))
            case "GET", ["notifications"]:
                self._check_channel(content.get("channel"))
            case "PATCH", ["people", _, "preferences"]:
                self._check_preferences(content)
            case "PUT" | "PATCH", ["tenants", _]:
                self._check_preferences(content.get("preferences") or {}, "preferences")

    def check_send(self, new: Mapping[str, Any], *, supplied: Collection[str] = ()) -> None:
        """For a notification, a broadcast, a schedule or a step. Notify sets the ``supplied``."""
        channel = new.get("channel") or "person"
        self._check_callback(new.get("callback"))
        _require_known("channel", channel, self._site["channels"])
        channels = new.get("channels") or ()
        if isinstance(channels, str):
            channels = channels.lower().replace(",", " ").replace(";", " ").split()
        for number, each in enumerate(channels):
            _require_known(f"channels/{number}", each, self._site["preference_channels"])
        for name in new.get("to") or ():
            _require_known(f"to/{name}", name, self._site["to_fields"])
        if (name := new.get("template")) is None:
            return
        _require_known("template", name, self._site["templates"])
        template = self._site["templates"][name]
        if channel == "person":
            require(template["workflow"], "template", f"{name} has no workflow")
            if template["requires_tenant"]:
                require(new.get("tenant") is not None, "tenant", f"is required by {name}")
        else:
            problem = f"{name} has nothing for channel {channel}"
            require(channel in template["channels"], "template", problem)
            problem = f"{name} has tenants' texts, which only a run gets; send it to a person"
            require(new.get("tenant") is None or not self.texts_of(name), "template", problem)
        supplied = _OF_OCCURRENCE if new.get("send_at") else supplied
        _check_variables("variables", new.get("variables"), template["variables"], supplied)

    def texts_of(self, template: str) -> dict[str, Any]:
        """The texts that a template offers to tenants. Raises ``NotFound``."""
        if template not in self._site["templates"]:
            raise NotFound("There is no such template", type="not-found")
        texts: dict[str, Any] = self._site["templates"][template].get("texts", {})
        return texts

    def check_sequence(self, new: Mapping[str, Any], full_id: str) -> None:
        """For the start of a sequence. Reports the same first error as the API."""
        problem = "is unknown, as the site's file predates sequences; run 'notify config export'"
        require("sequences" in self._site, "sequence", problem)
        _require_known("sequence", new["sequence"], self._site["sequences"])
        steps, values = self._site["sequences"][new["sequence"]]["steps"], new["variables"]
        _check_roles(new.get("roles") or {}, steps)
        anchored = [each for each in steps if each["of"]]
        for step in anchored:
            _check_anchor(values.get(step["of"]), step)
        declared = [self._site["templates"][each["workflow"]]["variables"] for each in steps]
        for name in sorted(values.keys() - {each["of"] for each in anchored}):
            is_used = any(name in each for each in declared)
            require(is_used, f"variables/{name}", "is used by no step")
        longest = min((80 if each["for_topic"] else 110) - len(each["name"]) - 1 for each in steps)
        problem = f"must be at most {longest} characters with its prefix"
        require(len(full_id) <= longest, "id", problem)
        for step, names in zip(steps, declared, strict=True):
            own = {name: value for name, value in values.items() if name in names}
            self.check_send(
                {**new, "template": step["workflow"], "variables": own},
                supplied=(*_OF_OCCURRENCE, *ACKNOWLEDGE_VARIABLES),
            )

    def timed_steps(self, sequence: str) -> list[dict[str, Any]]:
        """The steps of a known sequence. The exports of 0.9.0 have no times, and so none."""
        return [each for each in self._site["sequences"][sequence]["steps"] if "after" in each]

    def _check_callback(self, name: str | None) -> None:
        if name is not None and name not in self._site["callbacks"]:
            raise NotAllowed(f"callback: the site has no callback {name}", type="not-allowed")

    def _check_channel(self, channel: str | None) -> None:
        """A channel need not be configured to have suppressions or records."""
        if channel is not None:
            _require_known("channel", channel, [*self._site["preference_channels"], "person"])

    def _check_preferences(self, preferences: Mapping[str, Any], within: str = "") -> None:
        """For a person or a tenant. A preference can be removed even if its category is gone."""
        is_required = {each.name: each.required for each in self.categories}
        for name, choices in preferences.items():
            field = within or name
            require(isinstance(choices, dict), field, f"{name} must map channels")
            for channel in choices:
                _require_known(field, channel, [*self._site["preference_channels"], "*"])
            if any(each is not None for each in choices.values()):
                _require_known(field, name, is_required)
            if False in choices.values():
                require(not is_required[name], field, f"{name} cannot be switched off")


def _require_known(field: str, name: Any, known: Collection[str]) -> None:
    problem = f"{name!r} is unknown; known: {', '.join(known) or 'none'}"
    require(isinstance(name, str) and name in known, field, problem)


def _check_roles(given: Collection[str], steps: Sequence[Mapping[str, Any]]) -> None:
    roles = [*dict.fromkeys(each["role"] for each in steps if each["role"])]
    for role in given:
        _require_known(f"roles/{role}", role, roles)
    for role in roles:
        require(role in given, f"roles/{role}", "is required")


def _check_anchor(value: Any, step: Mapping[str, Any]) -> None:
    """Checks the form of the variable from which a step counts."""
    field, place = f"variables/{step['of']}", f"(step {step['name']})"
    require(value is not None, field, f"is required {place}")
    try:
        anchor = (date if len(value) <= 10 else datetime).fromisoformat(value)
    except (TypeError, ValueError):
        anchor = None
    require(anchor, field, f"must be a date and time, or a date {place}")
    require(anchor and 1970 <= anchor.year < 9000, field, f"is too far from now {place}")
    if isinstance(anchor, datetime):
        require(anchor.tzinfo, field, f"must have a UTC offset {place}")
    else:
        require(step["has_time"], field, f"must be a date and time {place}")


def _check_variables(
    field: str, values: Any, declared: Mapping[str, Any], supplied: Collection[str] = ()
) -> None:
    """Reports the same first error as the API. A value of None counts as not given."""
    require(isinstance(values or {}, dict), field, "must be an object")
    given = {name: value for name, value in (values or {}).items() if value is not None}
    for name, variable in declared.items():
        own = f"{field}/{name}"
        if name not in given:
            problem = f"is required; given: {', '.join(given) or 'none'}"
            require(name in supplied or not variable["required"], own, problem)
        elif "fields" in variable:
            require(isinstance(given[name], list), own, "must be a list")
            for number, item in enumerate(given[name]):
                _check_variables(f"{own}/{number}", item, variable["fields"])
    for name in given:
        _require_known(f"{field}/{name}", name, declared)
