"""``[allowlist]``: the only recipients to which a site sends, such as a copy in staging."""

from collections.abc import Iterable, Iterator, Mapping
from difflib import get_close_matches
from pathlib import Path
from typing import Annotated, Final
from urllib.parse import urlsplit

from pydantic import AfterValidator, Field

from notify.config.types import Strict
from notify.core.channels import DEVICE, EMAIL_ADDRESS, URL, recipient_kind
from notify.core.directory.person import person_key
from notify.core.fields.recipient_syntax import person_id_problem
from notify.errors import InvalidNotification
from notify.formats.recipients import canonical, channel_of, read_recipient

_PERSON: Final = "person:"
_VARIABLE: Final = "NOTIFY_ALLOWLIST_RECIPIENTS"
_LIKELY_NAMES: Final = ("NOTIFYALLOWLIST", "NOTIFYWHITELIST")
_FORMS: Final = "must be @DOMAIN, an email address, +NUMBER, a URL, PROVIDER:TOKEN or person:ID"


def _comparable(entry: str) -> str:
    """Returns the spelling in which an entry is compared. Raises ``ValueError``."""
    if (id := entry.removeprefix(_PERSON)) != entry:
        if problem := person_id_problem(id):
            raise ValueError(problem)
        return _PERSON + person_key(id)
    if "*" in entry:
        raise ValueError("must not have a wildcard: domains and hosts match exactly")
    channel, mailbox = channel_of(entry), "anyone" if entry.startswith("@") else ""
    try:
        recipient = read_recipient(channel, mailbox + entry)
    except InvalidNotification:
        raise ValueError(_FORMS) from None
    kind = recipient_kind(channel)
    if kind and (problem := kind.problem(recipient)):
        raise ValueError(problem)
    return canonical(channel, recipient).removeprefix(mailbox)


def _check(entry: str) -> str:
    _comparable(entry)
    return entry


class Allowlist:
    def __init__(self, entries: Iterable[str]) -> None:
        self._entries = frozenset(map(_comparable, entries))

    def allows(self, channel: str, recipient: str, person: str | None = None) -> bool:
        """Whether the recipient is on the allowlist.

        ``person`` is the hash of the id of the recipient's owner, and counts only for devices.
        """
        spelling, kind = canonical(channel, recipient), recipient_kind(channel)
        if spelling in self._entries:
            return True
        if kind is EMAIL_ADDRESS:
            return f"@{spelling.rpartition('@')[2]}" in self._entries
        if kind is URL:
            url = urlsplit(spelling)
            return f"{url.scheme}://{url.netloc}/" in self._entries
        return kind is DEVICE and f"{_PERSON}{person}" in self._entries


class AllowlistSettings(Strict):
    """Keeps a site, such as a copy in staging, from reaching real people."""

    recipients: tuple[Annotated[str, AfterValidator(_check)], ...] | None = Field(
        default=None, repr=False
    )
    """If set, workers skip all other recipients. An entry is @DOMAIN, an email address, a phone
    number, a URL (without a path, its whole host), a device, or person:ID for a person's devices.
    An empty list allows nobody."""

    @property
    def in_force(self) -> Allowlist | None:
        return None if self.recipients is None else Allowlist(self.recipients)

    @property
    def summary(self) -> str:
        """Says whether a list is in force, without its entries."""
        if self.recipients is None:
            return "no allowlist is in force: every recipient is allowed"
        return f"an allowlist is in force; entries: {len(self.recipients)}"


def half_written(table: object, environ: Mapping[str, str], root: Path) -> Iterator[str]:
    """Describes each attempt at an allowlist, for a site on which none is in force.

    ``table`` is ``[allowlist]`` as it was read, and ``environ`` has the variables to which no file
    refers.
    """
    if table == {}:
        yield "the table lacks the key recipients; add it, or remove the table"
    for path in sorted(root.glob("allowlist*")):
        yield f"{path.name} is not read; write [allowlist] in this file, or remove that one"
    for name in sorted(environ):
        if name == _VARIABLE:
            yield f"{name} is empty; set it to [] to allow nobody, or unset it to allow everybody"
        elif _resembles_variable(name):
            yield f"{name} is not a setting; use {_VARIABLE}, or unset it"


def _resembles_variable(name: str) -> bool:
    letters = name.upper().replace("_", "")
    if letters.endswith(("ALLOWLISTRECIPIENTS", "NOTIFYALLOWEDRECIPIENTS")):
        return True
    start = letters[: len(_LIKELY_NAMES[0])]
    return start.startswith("NO") and bool(get_close_matches(start, _LIKELY_NAMES, 1, 0.85))
