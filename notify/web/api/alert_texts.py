"""The webhook message of Alertmanager and Grafana, and the texts that are made of it.

The format is at https://prometheus.io/docs/alerting/latest/configuration/#webhook_config. Grafana
sends the same fields and some of its own, as version 1.
"""

import hashlib
import json
from collections.abc import Mapping
from typing import Annotated, Any, Final, Literal

from pydantic import (
    AwareDatetime,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    ValidationError,
    ValidatorFunctionWrapHandler,
    WrapValidator,
)
from pydantic.alias_generators import to_camel

from notify.config.channels import TextSettings
from notify.core.fields.segments import prepare_text
from notify.web.api.inputs import empty_as_map, number_as_text, read_row

MAX_ALERTS: Final = 50_000
# The characters of a line, which are also what a template's "line" takes, and of a description.
_LINE: Final = 200
_DESCRIPTION: Final = 1000
_MAX_LISTED: Final = 50
_SMS_SEGMENTS: Final = 2
# The smallest limit among the shipped chats is Discord's 2,000.
_CHAT_BYTES: Final = 1900


def _read_strings(values: Any) -> Any:
    """Reports one error for the whole map. pydantic would report one for each value."""
    if isinstance(values, dict):
        values = {name: number_as_text(value) for name, value in values.items()}
        if not all(isinstance(value, str) for value in values.values()):
            raise ValueError("must have only strings and numbers as values")
    return empty_as_map(values)


def _or_none(value: Any, validate: ValidatorFunctionWrapHandler) -> Any:
    """Ignores an unreadable value that the page does not need."""
    try:
        return validate(value)
    except ValidationError:
        return None


_Strings = Annotated[dict[str, str], BeforeValidator(_read_strings)]


class Alert(BaseModel):
    """One alert of a group."""

    status: Literal["firing", "resolved"]
    labels: _Strings
    annotations: _Strings = Field(default_factory=dict)
    starts_at: AwareDatetime = Field(alias="startsAt")
    ends_at: Annotated[AwareDatetime | None, WrapValidator(_or_none)] = Field(
        default=None, alias="endsAt"
    )

    def annotation(self, *names: str) -> str:
        """Returns the first of these annotations that is not blank."""
        return next(filter(None, (self.annotations.get(name, "").strip() for name in names)), "")


class AlertGroup(BaseModel):
    """What Alertmanager or Grafana posts to a webhook. Other fields are ignored."""

    model_config = ConfigDict(alias_generator=to_camel)

    version: Literal["4", "1"]
    group_key: str
    alerts: list[Annotated[Alert, BeforeValidator(read_row)]] = Field(
        min_length=1, max_length=MAX_ALERTS, fail_fast=True
    )
    status: Literal["firing", "resolved"]
    truncated_alerts: int = Field(default=0, ge=0, le=10**9)
    group_labels: _Strings = Field(default_factory=dict)
    common_labels: _Strings = Field(default_factory=dict)
    external_url: str = Field(default="", alias="externalURL")

    @property
    def resolved(self) -> bool:
        """Whether nothing fires. ``status`` does not cover the alerts that were truncated."""
        return self.status == "resolved" and not self.truncated_alerts

    def changed_at(self) -> float:
        """Returns when an alert last started or was resolved, by the sender's clock."""
        ends = (alert.ends_at for alert in self.alerts if alert.status == "resolved")
        starts = (alert.starts_at for alert in self.alerts)
        return max(each.timestamp() for each in (*starts, *ends) if each)

    def fingerprint(self) -> str:
        """A hash of which alerts fire, and since when.

        It leaves out annotations and URLs, in which the members of a cluster differ.
        """
        alerts = [
            (sorted(a.labels.items()), a.status, a.starts_at.timestamp()) for a in self.alerts
        ]
        identity = [self.group_key, self.status, self.truncated_alerts, sorted(alerts)]
        return hashlib.sha256(json.dumps(identity).encode()).hexdigest()

    def variables(self) -> dict[str, Any]:
        """Returns what texts are made of, as JSON of a bounded size; firing alerts come first."""
        firing = sum(alert.status == "firing" for alert in self.alerts)
        resolved = len(self.alerts) - firing
        heading = "RESOLVED"
        if self.status == "firing":
            heading = f"FIRING:{firing}{'+' if self.truncated_alerts else ''}"
            heading += f" RESOLVED:{resolved}" if resolved else ""
        elif self.truncated_alerts:
            heading = f"UNKNOWN:{self.truncated_alerts} RESOLVED:{resolved}"
        named = {"alertname": self.common_labels.get("alertname", "")} | self.group_labels
        listed = []
        for alert in sorted(self.alerts, key=lambda each: each.status)[:_MAX_LISTED]:
            labels = sorted(alert.labels.items())
            # Without a summary the labels say what it is. With one, they tell the alerts apart.
            summary = alert.annotation("summary", "description", "message")[: 2 * _LINE]
            known = self.common_labels.keys() - {"instance"} if summary else self.group_labels
            own = " ".join(v for name, v in labels if name not in known and v not in summary)
            line = f"{summary} ({own})" if summary and own else summary or own or named["alertname"]
            listed.append(
                {
                    "status": alert.status,
                    "summary": _one_line(line),
                    "description": _one_line(
                        alert.annotation("description", "message"), _DESCRIPTION
                    ),
                    "labels": _one_line(" ".join(map("=".join, labels)), _DESCRIPTION),
                    "since": alert.starts_at.isoformat(" ", "seconds"),
                    "runbook": _one_line(alert.annotation("runbook_url"), _DESCRIPTION),
                }
            )
        return {
            "title": _one_line(f"[{heading}] {' '.join(named.values())}"),
            "status": "resolved" if self.resolved else "firing",
            "total": len(self.alerts) + self.truncated_alerts,
            "url": _one_line(self.external_url),
            "alerts": listed,
        }


def _one_line(text: str, limit: int = _LINE) -> str:
    """Replaces line breaks and invisible characters, and cuts the text to ``limit`` characters."""
    line = " ".join("".join(c if c.isprintable() else " " for c in text[: 2 * limit]).split())
    return line if len(line) <= limit else f"{line[: limit - 3]}..."


def built_in_content(
    channel: str, variables: Mapping[str, Any], texts: TextSettings
) -> dict[str, str]:
    """Returns the body and, for a mail, the subject.

    A mail has the details. A text or chat message has one line for as many alerts as fit.
    """
    title, total, alerts = variables["title"], variables["total"], variables["alerts"]
    lines = [
        ("" if alert["status"] == variables["status"] else "Resolved: ") + alert["summary"]
        for alert in alerts
    ]

    def more(shown: int) -> str:
        return f"\n+{total - shown} more" if shown < total else ""

    if channel == "email":
        details = ("description", "labels", "since", "runbook")
        paragraphs = [
            line
            + "".join(f"\n  {name}: {alert[name]}" for name in details if alert[name] not in line)
            for line, alert in zip(lines, alerts, strict=True)
        ]
        body = "\n\n".join(paragraphs) + f"\n{more(len(lines))}\n{variables['url']}"
        return {"subject": title, "body": body.strip() or title}

    def fits(text: str) -> bool:
        if channel != "sms":
            return len(text.encode()) <= _CHAT_BYTES
        counted = prepare_text(text, transliterate=texts.transliterate).segments
        return counted.segments <= min(_SMS_SEGMENTS, texts.max_segments)

    link = "" if channel == "sms" else alerts[0]["runbook"] or variables["url"]
    link = f"\n{link}" if 0 < len(link) <= _LINE else ""
    text, shown = f"{title}\n{lines[0]}", 1
    while shown < len(lines) and fits(f"{text}\n{lines[shown]}{more(shown + 1)}{link}"):
        text, shown = f"{text}\n{lines[shown]}", shown + 1
    while not fits(text + more(shown) + link):
        text = f"{text[:-4]}..."
    return {"body": text + more(shown) + link}
