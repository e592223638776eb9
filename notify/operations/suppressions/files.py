"""Reads and writes the suppression list as a table, to move it between services."""

import csv
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from typing import Final, TextIO, cast

from notify.batches import Row
from notify.batches.recipient_cells import (
    check_apostrophes,
    likely_headings,
    person_id_cell,
    split_addresses,
)
from notify.core.channels import CHANNELS, PERSON_ID, RECIPIENT_CHECKS, recipient_kind
from notify.core.directory.accounts import ACCOUNT_CHANNELS
from notify.core.directory.changes import ERASED
from notify.core.directory.suppression_causes import (
    IMPORT,
    OPTED_OUT,
    CauseKind,
    SuppressionScope,
    impersonal,
    is_opt_out,
    says_complaint_or_bounce,
    says_unsubscribe,
    shortened_reason,
)
from notify.core.directory.tenant import read_tenant_id
from notify.core.fields.recipient_syntax import trim
from notify.core.time.times import utc
from notify.errors import InvalidNotification
from notify.formats.recipients import channel_of, hash_recipient, read_recipient
from notify.formats.tables import NULLS, Columns, Table, TableRow, cell_text, plain_name
from notify.lookup.spreadsheets import csv_cell, id_cell, possible_texts
from notify.operations.suppressions.importing import ImportedSuppression
from notify.stores.directory.suppressions import Suppression, check_scope

COLUMNS: Final = (
    "channel",
    "recipient",
    "key",
    "reason",
    "source",
    "by",
    "since",
    "scope",
    "tenant",
)
# Our name for the recipients' column, and those in the exports of other services.
_RECIPIENT_HEADINGS: Final = (
    "recipient",
    *("email", "e_mail", "email_address", "e_mail_address", "emailaddress", "address"),
    *("phone", "phone_number", "mobile", "mobile_number", "number", "url"),
)
# Where an export without reasons names each row's cause, such as SparkPost's "source" and "type".
_CAUSE_COLUMNS: Final = ("source", "type", "suppression_type", "cause", "event", "status")
_NAMES: Final = {
    **{name: name for name in (*COLUMNS, *_CAUSE_COLUMNS)},
    **{name: name for name in ("transactional", "non_transactional")},  # SparkPost's flags
    **dict.fromkeys(_RECIPIENT_HEADINGS, "recipient"),
    "unsub_reason": "reason",  # Mailchimp's, which says SPAM for a complaint
    **dict.fromkeys(("suppressionreason", "suppression_reason"), "reason"),  # Postmark's
    "origin": "origin",  # Postmark's, which says who has made a ManualSuppression
}
_SUBSCRIBED: Final = ("subscribed", "enabled", "active", "confirmed")
_KEY: Final = re.compile("[0-9a-f]{32}")
_ESCAPED: Final = re.compile("(^|[;|])'(?=[-=+@])")
# Such a column says what a whole file lists, as in the exports of Mailchimp and Mailgun.
_OF_UNSUBSCRIBES: Final = re.compile("unsub(scribed?)?_(reason|time|date|at)")
_OF_BOUNCES: Final = re.compile("(clean|bounce)(e?d)?_(reason|time|date|at|type)|error")
_MAILGUN_UNSUBSCRIBES: Final = frozenset(("address", "tags", "created_at"))
_SMTP_CODES: Final = re.compile(
    r"\b[45][0-5]\d[ -]#?[45]\.\d{1,3}\.\d{1,3}|^(?:smtp; ?)?[45][0-5]\d(?=[ -])", re.IGNORECASE
)


def import_columns(channel: str | None) -> Columns:
    return Columns(
        name_of=lambda heading: _NAMES.get(plain_name(heading)),
        key="recipient",
        likely_keys=likely_headings(channel or ""),
        known=", ".join(COLUMNS),
        optional=("channel", "key", "scope", "status", "tenant"),
        # Mailchimp's default columns. Its Address is a postal one.
        rivals=("email_address", "address", "phone_number") if channel in (None, "email") else (),
        # The responses of Postmark's, SES's, Mailgun's and SparkPost's APIs.
        json_lists=("suppressions", "suppresseddestinationsummaries", "items", "results"),
    )


def read_suppressions(
    table: Table,
    *,
    channel: str | None,
    reason: str,
    scope: SuppressionScope | None,
    by: str,
    region: str | None,
) -> Iterator[ImportedSuppression | Row]:
    """Yields each row's entries, or the invalid row. Raises ``InvalidInput`` for an invalid file.

    ``channel``, ``reason``, ``scope`` and ``by`` fill empty cells. Without any channel, the form of
    the recipient decides, and without any scope, the reason.
    """
    defaults = {"channel": channel or "", "reason": reason, "source": IMPORT, "by": by}
    scope_of = None
    for row in table.rows():
        scope_of = scope_of or partial(_default_scope, scope, _listed_kind(table))
        try:
            if row.problem:
                raise InvalidNotification(row.column, row.problem)
            yield from _entries(row, defaults, scope_of, region)
        except InvalidNotification as error:
            yield Row.invalid(row.number, error)


def _listed_kind(table: Table) -> CauseKind | None:
    """Returns what all rows are, if the headings say so."""
    names = [plain_name(each) for each in (*table.layout.used.values(), *table.layout.ignored)]
    if {*names} - {"id"} == _MAILGUN_UNSUBSCRIBES:
        return CauseKind.UNSUBSCRIBE
    patterns = {CauseKind.UNSUBSCRIBE: _OF_UNSUBSCRIBES, CauseKind.BOUNCE: _OF_BOUNCES}
    kinds = [kind for kind, pattern in patterns.items() if any(map(pattern.fullmatch, names))]
    return kinds[0] if len(kinds) == 1 else None


def _named_cause(cells: Mapping[str, str]) -> str:
    """Returns the cell that names the cause of a row without a reason, or "".

    Raises ``InvalidNotification`` for the row of somebody who is still subscribed.
    """
    texts = [cells.get(name, "") for name in _CAUSE_COLUMNS]
    texts = ["complaint" if each.upper() == "FBL" else each for each in texts]  # a feedback loop
    named = [*filter(says_complaint_or_bounce, texts), *filter(says_unsubscribe, texts)]
    named.sort(key=lambda each: not is_opt_out(each, IMPORT, ""))
    if not named and cells.get("status", "").lower() in _SUBSCRIBED:
        raise InvalidNotification("status", "says that the recipient is subscribed")
    return named[0] if named else ""


def _stops_transactional(cells: Mapping[str, str]) -> bool | None:
    """Whether a row says that it stops transactional email; None if it names neither kind."""
    flags = (each for each, text in cells.items() if text.lower() in ("true", "1"))
    kinds = {*flags, *(plain_name(cells.get(each, "")) for each in _CAUSE_COLUMNS)}
    return "transactional" in kinds if kinds & {"transactional", "non_transactional"} else None


def _default_scope(
    given: SuppressionScope | None,
    listed: CauseKind | None,
    channel: str,
    reason: str,
    cells: Mapping[str, str],
) -> SuppressionScope:
    transactional = _stops_transactional(cells)
    if listed is CauseKind.BOUNCE or says_complaint_or_bounce(reason) or transactional:
        return "all"
    is_unsubscribe = listed is CauseKind.UNSUBSCRIBE or says_unsubscribe(reason)
    is_unsubscribe |= transactional is False
    origin = cells.get("origin", "")
    is_unsubscribe |= (reason.lower(), origin.lower()) == ("manualsuppression", "recipient")
    return given or ("optional" if is_unsubscribe and channel == "email" else "all")


def _texts(row: TableRow) -> dict[str, str]:
    texts = {name: trim(cell_text(cell)) for name, cell in row.cells.items() if cell is not None}
    return {name: text for name, text in texts.items() if text and text not in NULLS}


def _entries(
    row: TableRow,
    defaults: dict[str, str],
    scope_of: Callable[[str, str, Mapping[str, str]], SuppressionScope],
    region: str | None,
) -> list[ImportedSuppression]:
    own = _texts(row)
    cells = defaults | own
    written, key = cells.get("recipient", ""), cells.get("key", "")
    channel = cells["channel"].lower() or (channel_of(written) if written else "")
    is_id = recipient_kind(channel) is PERSON_ID and row.cells.get("recipient") not in (None, "")
    if not (written or key or is_id):
        raise InvalidNotification("recipient", "is missing")
    if channel not in CHANNELS:
        raise InvalidNotification("channel", f"must be one of {', '.join(CHANNELS)}")
    if key and not _KEY.fullmatch(key):
        raise InvalidNotification("key", "must be a key from notify suppression export, or empty")
    if key:
        written = cell_text(row.cells["recipient"]) if is_id else written
        recipients = {key: _exported(channel, written, key) if written else ERASED}
    else:
        check_apostrophes(row, {"recipient": channel})
        texts = [person_id_cell(row, "recipient")] if is_id else split_addresses(written, channel)
        read = (_recipient(channel, each, region) for each in texts)
        recipients = {hash_recipient(channel, each): each for each in read}
    reason = _one_line(own.get("reason") or _named_cause(own) or cells["reason"])
    scope = cells.get("scope", "").lower() or scope_of(channel, reason, own)
    check_scope(channel, scope)
    tenant = _tenant(row, channel) if "tenant" in own else ""
    is_exported = "scope" in own and "since" in own
    if channel == "email" and not is_exported:
        reason = _without_servers_words(reason)
    # An opt-out is not refused because of a long comment, such as a whole SMTP reply.
    return [
        ImportedSuppression(
            channel=channel,
            recipient=recipient,
            recipient_key=recipient_key,
            reason=shortened_reason(impersonal(reason), 32),
            source=_one_line(cells["source"])[:32],
            by=_one_line(cells["by"])[:64],
            scope=cast("SuppressionScope", scope),
            tenant=tenant,
            has_own_reason="reason" in own,
        )
        for recipient_key, recipient in recipients.items()
    ]


def _tenant(row: TableRow, channel: str) -> str:
    """Reads the tenant, which need not be stored: an opt-out outlives it."""
    if channel not in ACCOUNT_CHANNELS:
        raise InvalidNotification("tenant", f"is only for {', '.join(ACCOUNT_CHANNELS)}")
    return read_tenant_id(cell_text(row.cells["tenant"]).strip())


def _without_servers_words(reason: str) -> str:
    """Shortens a mail server's reply to its codes, if a word such as "Spamhaus" would make the
    bounce a complaint."""
    codes = _SMTP_CODES.search(reason)
    return f"bounce {codes[0]}" if codes and is_opt_out(reason, IMPORT, "") else reason


def _exported(channel: str, written: str, key: str) -> str:
    """Returns the spelling of an exported recipient that matches its key.

    The recipient is not validated, because its number may no longer be valid.
    """
    # The export puts an apostrophe before what a spreadsheet would run as a formula.
    for spelling in (*possible_texts(written), _ESCAPED.sub(r"\1", written)):
        if hash_recipient(channel, spelling) == key:
            return spelling
    raise InvalidNotification("key", "belongs to another recipient; leave it empty")


def _recipient(channel: str, written: str, region: str | None) -> str:
    recipient = read_recipient(channel, written, region)
    if problem := RECIPIENT_CHECKS[channel](recipient):
        raise InvalidNotification("recipient", problem)
    return recipient


def _one_line(text: str) -> str:
    return "".join(filter(str.isprintable, " ".join(text.split())))


def write_suppressions(entries: Iterable[Suppression], file: TextIO) -> int:
    """Writes CSV that ``read_suppressions`` reads back, and returns the number of rows.

    Each cause has a row. ``key`` is filled in only where the recipient's cell does not identify the
    entry. That cell is empty if the recipient was erased, or is known only in masked form.
    """
    writer, count = csv.writer(file), 0
    writer.writerow(COLUMNS)
    for entry in entries:
        is_known = hash_recipient(entry.channel, entry.recipient) == entry.recipient_key
        escape = id_cell if recipient_kind(entry.channel) is PERSON_ID else csv_cell
        recipient = escape(entry.recipient) if is_known else ""
        key = "" if _identifies(recipient, entry) else entry.recipient_key
        for number, cause in enumerate(entry.causes):
            comment = "" if number else entry.by
            is_opted_out = cause.kind in (CauseKind.STOP, CauseKind.COMPLAINT)
            is_unclear = is_opted_out and not is_opt_out(cause.reason, cause.source, comment)
            notes = map(
                csv_cell, (OPTED_OUT if is_unclear else cause.reason, cause.source, comment)
            )
            extent = utc(cause.since), cause.scope, cause.tenant
            writer.writerow((entry.channel, recipient, key, *notes, *extent))
            count += 1
    return count


def _identifies(cell: str, entry: Suppression) -> bool:
    if cell.startswith("'") or recipient_kind(entry.channel) is PERSON_ID:
        return False
    with suppress(InvalidNotification):
        return (
            hash_recipient(entry.channel, _recipient(entry.channel, cell, None))
            == entry.recipient_key
        )
    return False
