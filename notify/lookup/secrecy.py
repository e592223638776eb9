"""Says what must not be revealed, even if it was stored before its template was marked."""

from collections.abc import Mapping
from typing import Any, Final

from notify.config import Settings
from notify.config.content import ContentSettings, Exclusion
from notify.core.channels import NULL_RECIPIENTS
from notify.core.deadletter import DeadLetter
from notify.core.fields.provider_templates import PROVIDER_TEMPLATE_FIELDS
from notify.core.kinds import Kind
from notify.core.labels import SUBMISSION_LABEL, InternalLabels
from notify.core.lifecycle.record import NotificationRecord
from notify.core.notification import Notification
from notify.errors import InvalidNotification
from notify.lookup.story import Story
from notify.providers.template_choice import is_code
from notify.stores import Stores
from notify.stores.archive.letters.search import SecretLetters
from notify.templates.directory import is_marked_secret

_CHOOSE_A_TEMPLATE: Final = ("body", *PROVIDER_TEMPLATE_FIELDS)


def is_secret(content: Mapping[str, Any], settings: Settings) -> bool:
    """Whether the console must not show, search or redirect this, in a notification's JSON form.

    Secret are a marked template, an ``authentication`` template, all that is or was urgent, and
    finished email unless its channel keeps that. ``secret_letters`` says the same to SQL.
    """
    labels, via = content.get("labels"), content.get("via")
    if InternalLabels(labels if isinstance(labels, Mapping) else None).is_never_kept:
        return True
    if content.get("priority") == "urgent" or (isinstance(via, Mapping) and "urgent" in via):
        return True
    if content.get("mime") is not None and not _keeps_finished_email(content.get("id"), settings):
        return True
    if is_marked_secret(settings.templates, content.get("template")):
        return True
    return _has_code_template(content, settings)


def _has_code_template(content: Mapping[str, Any], settings: Settings) -> bool:
    if (channel := str(content.get("channel"))) not in _with_code_templates(settings):
        return False
    given = {name: content[name] for name in _CHOOSE_A_TEMPLATE if content.get(name)}
    try:
        message = Notification(channel=channel, recipient=NULL_RECIPIENTS[channel], **given)
    except InvalidNotification:  # A record has no content, so it could be a code.
        return True
    return is_code(settings.channels[channel].providers, message)


def is_secret_letter(letter: DeadLetter, settings: Settings) -> bool:
    return is_secret({"priority": letter.priority, **(letter.notification or {})}, settings)


def is_secret_story(story: Story, stores: Stores) -> bool:
    """Like ``is_secret``, by its dead letters, and by what is known of it without its content."""
    settings, details = stores.settings, story.details
    letters = stores.dead_letters.get(story.id) if story.letters else ()
    if any(is_secret_letter(each.letter, settings) for each in letters):
        return True
    known = {name: getattr(details, name) for name in ("channel", "priority", "template", "labels")}
    is_finished = details.channel == "email" and SUBMISSION_LABEL in (details.labels or {})
    return is_secret(known | {"id": story.id, "mime": "" if is_finished else None}, settings)


def secret_letters(settings: Settings) -> SecretLetters:
    """Describes for a search all the letters that ``is_secret`` covers, and possibly some more."""
    folder, email = settings.templates, settings.channels.get("email")
    names = sorted(each.name for each in folder.iterdir()) if folder.is_dir() else []
    return SecretLetters(
        templates=tuple(name for name in names if is_marked_secret(folder, name)),
        channels=tuple(_with_code_templates(settings)),
        finished_email=not (email and email.content.untemplated and not email.content.applications),
    )


def _with_code_templates(settings: Settings) -> list[str]:
    channels = settings.channels.items()
    return [name for name, own in channels if any(e.has_code_templates for e in own.providers)]


def _keeps_finished_email(id: object, settings: Settings) -> bool:
    email = settings.channels.get("email")
    return email is not None and not email.content.exclusion(
        str(id), Kind.PLAIN, None, is_urgent=False
    )


def is_secret_copy(notification: Mapping[str, Any], settings: Settings) -> bool:
    """Whether kept content is secret by its labels, its current template or a provider's."""
    return (
        InternalLabels(notification.get("labels")).is_never_kept
        or is_marked_secret(settings.templates, notification.get("template"))
        or _has_code_template(notification, settings)
    )


def exclusion_of(record: NotificationRecord, settings: Settings) -> Exclusion | None:
    """Returns why the current settings and templates keep no content of such a message."""
    channel = settings.channels.get(record.channel)
    if exclusion := (channel.content if channel else ContentSettings()).excludes(record):
        return exclusion
    return Exclusion.SECRET if is_marked_secret(settings.templates, record.template) else None
