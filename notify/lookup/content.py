"""Finds the kept content of a sent message, and prepares content for people to read.

Whoever shows it must write the audit log first. Functions that take ``stores`` raise
``Unavailable``.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Final

from notify.config import Settings
from notify.config.content import KINDS_WITH_CONTENT, ContentSettings, Exclusion
from notify.config.links import without_tokens
from notify.core.fields.email_fields import EMAIL_FIELDS
from notify.core.fields.provider_templates import PROVIDER_TEMPLATE_FIELDS
from notify.core.fields.push import PUSH_FIELDS
from notify.core.lifecycle.kept_content import KeptContent, unpack
from notify.core.lifecycle.record import NotificationRecord
from notify.core.lifecycle.status import SENT_STATES
from notify.core.text.exact_json import readable_json
from notify.core.time.clock import site_now
from notify.formats.mail.content import content_of
from notify.lookup.dead_letters import readable_content
from notify.lookup.secrecy import exclusion_of, is_secret_copy
from notify.lookup.story import Story
from notify.stores import Stores
from notify.stores.erased_content import are_erased

_SHOWN: Final = (
    *("recipient", "addressed_to", *EMAIL_FIELDS, "subject", "body", "html", "data"),
    *(*PROVIDER_TEMPLATE_FIELDS, *PUSH_FIELDS),
)
_ON_ITS_WAY: Final = timedelta(minutes=1)
_EXCLUDED: Final = {
    Exclusion.OFF: "this channel keeps no content; an operator can set content.keep",
    Exclusion.KIND: "this kind of notification has no content to keep",
    Exclusion.SECRET: "its template is secret, so its content is never kept or resent",
    Exclusion.URGENT: "the content of an urgent message is never kept, because it may be a code",
    Exclusion.UNTEMPLATED: "messages without a template are not kept (content.untemplated)",
    Exclusion.TEMPLATE: "its template is not among those that are kept (content.templates)",
    Exclusion.APPLICATION: "its application is not among those that are kept"
    " (content.applications)",
}


@dataclass(frozen=True, slots=True)
class SentContent:
    """A sent message with its ``content``, or else with the reason why that is ``missing``."""

    story: Story
    content: KeptContent | None = None
    missing: str = ""


def sent_contents(story: Story, stores: Stores) -> list[SentContent]:
    """Looks up the notification itself, or the sent messages of a run, a digest or an event."""
    return [sent_content(each, stores) for each in _sent_messages(story)]


def _sent_messages(story: Story) -> Iterator[Story]:
    if story.kind in KINDS_WITH_CONTENT and story.state in SENT_STATES:
        yield story
    for each in (*story.messages, *story.digests):
        yield from _sent_messages(each)


def sent_content(story: Story, stores: Stores) -> SentContent:
    """Looks up the content of this notification alone."""
    record = story.record
    if story.kind not in KINDS_WITH_CONTENT:
        ids = ", ".join(each.id for each in _sent_messages(story))
        missing = f"its messages have the content: {ids}" if ids else _EXCLUDED[Exclusion.KIND]
    elif story.letter:
        missing = "it is a dead letter, which has its content; see notify dead"
    elif story.state not in SENT_STATES:
        missing = "it has not been sent"
    elif record is None:
        missing = "the archive has no record of it"
    elif content := content_of_record(record, stores):
        return SentContent(story, content)
    else:
        missing = _why_missing(record, stores.settings, site_now())
    return SentContent(story, missing=missing)


def content_of_record(record: NotificationRecord, stores: Stores) -> KeptContent | None:
    """Returns the content, unless it has expired, is secret, or an erasure has begun for it.

    Secret content was kept if that was before its template was marked. 0.8 also kept messages with
    an ``authentication`` template.
    """
    found, settings = stores.content.get(record, site_now()), stores.settings
    if not found or any(are_erased([found[0]], stores)):
        return None
    content = unpack(found[1])
    return None if content is None or is_secret_copy(content.notification, settings) else content


def _why_missing(record: NotificationRecord, settings: Settings, now: datetime) -> str:
    channel = settings.channels.get(record.channel)
    rules = channel.content if channel else ContentSettings()
    if exclusion := exclusion_of(record, settings):
        return _EXCLUDED[exclusion]
    age = now - (record.sent_at or record.changed_at)
    if age.total_seconds() >= (rules.keep or 0):
        return "it was sent longer ago than content is kept (content.keep)"
    if any(not each.recipient_key for each in record.copies):
        return "somebody who got a copy of it was erased"
    if channel and any(each.has_code_templates for each in channel.providers):
        return (
            "messages with a provider's authentication template are never kept. If it had none,"
            " its content has not been stored yet, or was deleted early"
        )
    if age < _ON_ITS_WAY:
        return "it has only just been sent, and its content has not been stored yet"
    return (
        "its content was not stored, or was deleted early. Possible causes are an earlier setting,"
        " a secret template, an urgent broadcast, an erasure, a restore, a stopped archiver or a"
        " lack of room"
    )


def shown_content(content: KeptContent) -> dict[str, Any]:
    """Returns what the recipient saw, as JSON. ``dropped`` names the parts that were too large.

    Preference, inbox and acknowledgement links are hidden, because they work without a login.
    """
    values = readable_content(content.notification)
    shown = {name: values[name] for name in _SHOWN if values.get(name) is not None}
    if isinstance(shown.get("cc"), str):  # a finished email's header
        shown["cc"] = [shown["cc"]]
    if isinstance(headers := shown.get("headers"), Mapping):
        shown["headers"] = {k: v for k, v in headers.items() if k.lower() != "list-unsubscribe"}
    if files := [*content.files, *_file_names(values)]:
        shown["files"] = files
    return {name: without_links(value) for name, value in shown.items()} | {
        "dropped": [*content.dropped]
    }


def without_links(value: Any) -> Any:
    """Hides the tokens of Notify's links in a JSON value."""
    if isinstance(value, Mapping):
        return {name: without_links(each) for name, each in value.items()}
    if isinstance(value, list):
        return [without_links(each) for each in value]
    return without_tokens(value) if isinstance(value, str) else value


def _file_names(values: Mapping[str, Any]) -> Iterator[str]:
    yield from content_of(values.get("mime")).files
    attachments = values.get("attachments")
    for each in attachments if isinstance(attachments, list) else ():
        if isinstance(each, Mapping):  # a dead letter may have anything
            yield str(each.get("filename") or each.get("file")).rpartition("/")[2]


def content_lines(shown: Mapping[str, Any]) -> Iterator[str]:
    """Formats the result of ``shown_content`` for a terminal."""
    for name, value in shown.items():
        if value or name == "data":
            text = value if isinstance(value, str) else readable_json(value)
            yield f"  {name}: " + "\n    ".join(text.splitlines())
