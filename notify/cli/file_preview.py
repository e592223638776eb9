"""Presents what a recipient file would send: as JSON, and as text for a person."""

from collections.abc import Iterator, Mapping
from dataclasses import asdict
from textwrap import indent
from typing import Any, Final

from notify.batches.preview import BatchPreview, estimate
from notify.cli.table_layout import counted, layout_lines
from notify.config import Settings
from notify.core.channels import CHANNEL_SPECS
from notify.core.fields.segments import count
from notify.core.notification import Notification
from notify.core.text.exact_json import readable_json
from notify.core.time.times import duration
from notify.formats.recipients import mask
from notify.formats.tables import Layout
from notify.templates.folder import CONTENT_FIELDS

_SHOWN_CHARACTERS: Final = 1000


def preview_report(
    summary: BatchPreview, layout: Layout, settings: Settings, rate: float
) -> dict[str, Any]:
    """Recipients are masked, except for phone numbers that were reformatted and need a look."""
    times = estimate(summary.loads, settings)
    return {
        "rows": summary.rows,
        "rejected": summary.rejected,
        "layout": asdict(layout),
        "messages": [_message(line, notification) for line, notification in summary.samples],
        "channels": {
            channel: {"messages": load.messages, "seconds": times[channel]}
            | ({"segments": load.segments} if channel == "sms" else {})
            for channel, load in sorted(summary.loads.items())
        },
        "reformatted": summary.normalised,
        "most_changed": [
            {"line": -line, "written": written, "number": number}
            for _, line, written, number in sorted(summary.most_changed, reverse=True)
        ],
        "not_mobile": summary.not_mobile,
        "first_not_mobile": summary.first_not_mobile or None,
        "repeated_recipients": summary.repeated,
        "repeated_ids": summary.same_id,
        "rate": rate or None,
    }


def _message(line: int, notification: Notification) -> dict[str, Any]:
    message = {
        "line": line,
        "channel": notification.channel,
        "recipient": mask(notification.recipient),
    }
    if notification.channel == "sms":
        message["segments"] = count(notification.body or "").segments
    content = notification.to_dict()
    return message | {
        name: content[name] for name in CONTENT_FIELDS if content.get(name) is not None
    }


def preview_text(report: Mapping[str, Any]) -> str:
    lines = [*layout_lines(report["layout"])]
    for message in report["messages"]:
        lines += _message_lines(message)
    return "\n".join([*lines, *_total_lines(report), *_warning_lines(report)])


def _message_lines(message: Mapping[str, Any]) -> Iterator[str]:
    segments = f", {counted(message['segments'], 'segment')}" if "segments" in message else ""
    yield f"line {message['line']}: {message['channel']} to {message['recipient']}{segments}"
    if "subject" in message:
        yield f"  Subject: {message['subject']}"
    if "link" in message:
        yield f"  Link: {message['link']}"
    if "provider_template" in message:
        variables = readable_json(message.get("provider_variables", {}))
        yield f"  Provider's template: {message['provider_template']} {variables}"
    text = message.get("body") or message.get("html") or ""
    if "data" in message:
        data = readable_json(message["data"])
        text = data if CHANNEL_SPECS[message["channel"]].raw_payload else f"{text}\n{data}".strip()
    cut = " …" if len(text) > _SHOWN_CHARACTERS else ""
    # The bar keeps a message's own lines apart from those of the summary.
    lines = "\n".join(text[:_SHOWN_CHARACTERS].splitlines()) + cut
    yield indent(lines, "  | ", lambda _: True)


def _total_lines(report: Mapping[str, Any]) -> Iterator[str]:
    for channel, load in report["channels"].items():
        segments = f", {counted(load['segments'], 'segment')}" if "segments" in load else ""
        time = load["seconds"]
        at_limits = "no limit is configured" if time is None else f"about {duration(time)}"
        yield f"{channel}: {counted(load['messages'], 'notification')}{segments}; {at_limits}"
    if rate := report["rate"]:
        valid = report["rows"] - report["rejected"]
        yield f"publishing at {rate:g} rows a second: about {duration(valid / rate)}"


def _warning_lines(report: Mapping[str, Any]) -> Iterator[str]:
    if report["reformatted"]:
        yield f"{counted(report['reformatted'], 'phone number')} reformatted, most changed first:"
    for each in report["most_changed"]:
        written = "".join(filter(str.isprintable, " ".join(each["written"].split())))
        yield f"  line {each['line']}: {written} is {each['number']}"
    notes = {
        "not_mobile": f"without a mobile number, first in line {report['first_not_mobile']}:"
        " SMS may not arrive",
        "repeated_recipients": "with the recipient of an earlier row: each is sent",
        "repeated_ids": "with the id of an earlier row: each id is sent once",
        "rejected": "with an error: not sent",
    }
    for key, note in notes.items():
        if report[key]:
            yield f"{counted(report[key], 'row')} {note}"
