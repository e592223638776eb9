"""Reads and writes stored people as a table."""

import csv
import json
import re
from collections.abc import Iterable, Iterator, Mapping
from datetime import UTC, date, datetime, time, timedelta
from typing import Any, Final, TextIO

from notify.batches import Row
from notify.batches.recipient_cells import (
    check_apostrophes,
    check_single,
    likely_headings,
    person_id_cell,
)
from notify.config import Settings
from notify.config.zonenames import usual_spelling
from notify.core.channels import ADDRESS_CHANNELS, OPT_IN_CHANNELS, PREFERENCE_CHANNELS
from notify.core.directory.person import (
    ALL_CHANNELS,
    MAX_DEVICES,
    PERSON_FIELDS,
    REPLACED_FIELDS,
    Person,
    Preference,
    RegisteredDevice,
    person_key,
)
from notify.core.directory.preferences import CATEGORY_NAME
from notify.core.directory.properties import MAX_PROPERTY_NUMBER, property_from_text
from notify.core.directory.tenant import read_tenant_id
from notify.core.fields.recipient_syntax import trim
from notify.core.text.untrusted_json import read_json
from notify.core.time.times import read_time
from notify.core.workflows.runs import PERSON
from notify.errors import InvalidNotification
from notify.formats.tables import (
    NULLS,
    Columns,
    Notation,
    Table,
    TableRow,
    cell_text,
    column_options,
    is_opt_out_heading,
    plain_name,
    skip_option,
)
from notify.intake.person_changes import (
    read_choices,
    read_device,
    read_fields,
    read_own_properties,
    read_person_id,
)
from notify.lookup.person_report import person_report
from notify.lookup.spreadsheets import (
    id_cell,
    name_cell,
    original_name,
    original_text,
    possible_texts,
    reversible_cell,
)
from notify.stores.directory.people import PersonUpdate

COLUMNS: Final = (
    *("id", "key", *REPLACED_FIELDS, "devices", "preferences", "name", "properties"),
    *OPT_IN_CHANNELS,  # They come last, so that the columns of earlier exports keep their places.
)
ID_HEADINGS: Final = ("person", "person_id", "user_id")
_OTHER_HEADINGS: Final = {
    "id": ID_HEADINGS,
    "email": ("e_mail", "email_address", "e_mail_address", "e_mail_1_value"),
    "sms": ("phone", "phone_number", "mobile", "mobile_number", "mobile_phone_number"),
    "name": ("full_name", "display_name"),
    "language": ("locale",),
    "zone": ("time_zone", "timezone"),
    "quiet": ("quiet_hours",),
    "devices": ("device", "push"),
}
_NAMES: Final = {
    heading: name for name in COLUMNS for heading in (name, *_OTHER_HEADINGS.get(name, ()))
}
_PREFERENCE: Final = "preference."
_PREFERENCE_HEADING: Final = re.compile(
    r"preference(?:\.|\s*:\s*)([a-z0-9_-]{1,40}(?:\.[a-z*]{1,16})?)"
)
_PROPERTY: Final = "property."
_RECIPIENTS: Final = {"id": PERSON} | {channel: channel for channel in ADDRESS_CHANNELS}
_KEY: Final = re.compile("[0-9a-f]{32}")
_SWITCHES: Final = {"on": True, "off": False, "subscribed": True, "unsubscribed": False}
_EARLIEST: Final = datetime(1970, 1, 2, tzinfo=UTC)
_NOT_AS_EXPORTED: Final = "is not as notify person export writes it"


def people_columns() -> Columns:
    return Columns(
        name_of=_column_of,
        key="id",
        key_holds="the people's ids",
        likely_keys=likely_headings(PERSON),
        known=", ".join(
            (*COLUMNS, "preference.CATEGORY", "preference.CATEGORY.CHANNEL", "property.NAME")
        ),
        optional=("key", *PERSON_FIELDS, "devices", "name", "properties"),
        also_key=ADDRESS_CHANNELS,
        # HubSpot has both, and the first is often a landline.
        superseded={"phone_number": "mobile_phone_number"},
        consent_remedy=_consent_remedy,
    )


def _consent_remedy(heading: str) -> str:
    if is_opt_out_heading(heading):
        store = "convert it to a column preference.CATEGORY with on and off"
    else:
        store = f"store it with {column_options('preference.CATEGORY.CHANNEL', [heading])}"
    return f"{store}, or use {skip_option(heading)}"


def _column_of(heading: str) -> str | None:
    prefix, dot, name = heading.partition(".")
    if dot and plain_name(prefix) == "property":
        return _PROPERTY + plain_name(name)
    found = _PREFERENCE_HEADING.fullmatch(trim(heading).lower())
    return _PREFERENCE + found[1] if found else _NAMES.get(plain_name(heading))


def ignore_other_whatsapp(table: Table, settings: Settings) -> str:
    """Ignores a column "WhatsApp" without any phone number, such as one with "yes" and "no", if
    extra columns are ignored. Returns its heading, or ""."""

    def is_number(cell: Any) -> bool:
        try:
            text = original_text(trim(cell_text(cell)))
            return bool(read_fields({"whatsapp": text}, settings)["whatsapp"])
        except InvalidNotification:
            return False

    return table.ignore_unless("whatsapp", is_number)


def read_people(table: Table, settings: Settings) -> Iterator[PersonUpdate | Row]:
    """Yields each row's change, or the invalid row. Raises ``InvalidInput`` for an invalid file.

    An empty cell changes nothing.
    """
    for row in table.rows():
        try:
            if row.problem:
                raise InvalidNotification(row.column, row.problem)
            _check_not_reversed(row, table.layout.used)
            yield _update(row, settings)
        except InvalidNotification as error:
            yield Row.invalid(row.number, error)


def _check_not_reversed(row: TableRow, headings: Mapping[str, str]) -> None:
    """Under a heading such as "Unsubscribed", "yes" would switch a preference on."""
    for name, cell in row.cells.items():
        heading = headings.get(name, name)
        is_mapped = name.startswith(_PREFERENCE) and _column_of(heading) != name
        if is_mapped and cell is not None and is_opt_out_heading(heading):
            text = trim(cell_text(cell))
            if text.lower() not in _SWITCHES and not _is_empty(name, text):
                problem = "is read from a column of opt-outs, where yes means off; write on or off"
                raise InvalidNotification(name, problem)


def _filled_cells(row: TableRow) -> dict[str, Any]:
    """Returns text for every cell but the id, except for properties and JSON's containers."""
    cells: dict[str, Any] = {}
    is_exported = bool(row.cells.get("key"))
    for name, cell in row.cells.items():
        if name == "id":
            continue
        is_time = isinstance(cell, date | time | timedelta)
        if (is_time or isinstance(cell, bool)) and not name.startswith((_PREFERENCE, _PROPERTY)):
            stored_as = "a date or time" if is_time else "true or false"
            raise InvalidNotification(name, f"is stored as {stored_as}; format its column as text")
        if isinstance(cell, list | dict):
            cells[name] = cell
        elif cell is not None and not _is_empty(name, text := trim(cell_text(cell))):
            # Only an export has a key, and only an export escapes formulas.
            cells[name] = original_text(text) if is_exported else text
            if name.startswith(_PROPERTY):
                cells[name] = _property(cell, cells[name], row)
            elif name == "name" and is_exported:
                cells[name] = original_name(cell_text(cell))
    return cells


def _property(cell: Any, text: str, row: TableRow) -> Any:
    """Converts a cell to the value of a property.

    A boolean or a number keeps its type. A workbook has every number as a float.
    """
    if isinstance(cell, int | float) and abs(cell) <= MAX_PROPERTY_NUMBER:
        return json.loads(text) if isinstance(cell, float) else cell
    return text if row.is_json else property_from_text(text)


def _is_empty(column: str, text: str) -> bool:
    """Whether a cell stands for no value.

    As a preference, "None" may mean that the person wants nothing.
    """
    return not text or (text in NULLS and not (text == "None" and column.startswith(_PREFERENCE)))


def _update(row: TableRow, settings: Settings) -> PersonUpdate:
    cells = _filled_cells(row)
    id, key = identity_of(row, cells.get("key"))
    fields = {name: cells[name] for name in ("name", *PERSON_FIELDS) if cells.get(name)}
    for channel in ADDRESS_CHANNELS:
        check_single(channel, fields.get(channel), channel)
    if isinstance(fields.get("zone"), str):
        fields["zone"] = usual_spelling(fields["zone"])
    if isinstance(fields.get("quiet"), str):
        fields["quiet"] = fields["quiet"].split(";")
    register, known_devices = _devices(cells.get("devices", []), settings)
    properties = {}
    if "properties" in cells:
        properties = read_own_properties(_parsed("properties", cells["properties"]))
    if single := {n.removeprefix(_PROPERTY): cells[n] for n in cells if n.startswith(_PROPERTY)}:
        properties = read_own_properties(properties | single)
    if id is None and (fields or properties or register or known_devices):
        raise InvalidNotification("id", "is missing")
    preferences = _parsed("preferences", cells.get("preferences", []))
    is_exported = isinstance(preferences, list)
    choices = {} if is_exported else read_choices(preferences, settings)
    for name in cells:
        if name.startswith(_PREFERENCE):
            for category, channels in _choice(name, cells[name], settings).items():
                choices[category] = choices.get(category, {}) | channels
    return PersonUpdate(
        key=key,
        id=id,
        action="import",
        fields=read_fields(fields, settings),
        properties=properties,
        choices=choices,
        register=register,
        known_devices=known_devices,
        known_preferences=[*map(_exported_preference, preferences)] if is_exported else (),
    )


def identity_of(row: TableRow, key: Any) -> tuple[str | None, str]:
    """Returns the id and the hash of a row's person.

    A key identifies a person whose id is unknown, and reveals an id that was changed.
    """
    if key is not None and not (isinstance(key, str) and _KEY.fullmatch(key)):
        raise InvalidNotification("key", "must be a key from notify person export, or empty")
    cell = row.cells.get("id")
    if cell is None or cell == "":
        if key is None:
            raise InvalidNotification("id", "is missing")
        return None, key
    if key is None:
        check_apostrophes(row, _RECIPIENTS)
        id = read_person_id(person_id_cell(row, "id"))
        return id, person_key(id)
    for id in possible_texts(cell_text(cell)):
        if person_key(id) == key:
            return read_person_id(id), key
    raise InvalidNotification(
        "key",
        "belongs to another id; a spreadsheet may have changed the id, as from 007 to 7. For a"
        " new person, leave the key empty",
    )


def _parsed(column: str, cell: Any) -> Any:
    try:
        return read_json(cell) if isinstance(cell, str) else cell
    except ValueError:
        raise InvalidNotification(column, "is not valid JSON") from None


def _devices(cell: Any, settings: Settings) -> tuple[list[str], list[RegisteredDevice]]:
    """Returns the plain addresses, and the devices that an export wrote with their times."""
    is_plain = isinstance(cell, str) and not cell.startswith("[")
    items = cell.split() if is_plain else _parsed("devices", cell)
    if not isinstance(items, list) or len(items) > MAX_DEVICES:
        raise InvalidNotification("devices", f"must be a list of at most {MAX_DEVICES} addresses")
    plain, exported = [], []
    for item in items:
        if isinstance(item, dict):
            address = read_device(item.get("address"), None, "devices")
            renewed_at = _exported_time("devices", item.get("renewed_at"))
            exported.append(RegisteredDevice(address=address, renewed_at=renewed_at))
        else:
            plain.append(read_device(item, settings, "devices"))
    return plain, exported


def _choice(column: str, cell: Any, settings: Settings) -> dict[str, dict[str, bool | None]]:
    category, _, channel = column.removeprefix(_PREFERENCE).partition(".")
    try:
        enabled = _SWITCHES.get(str(cell).lower())
        enabled = Notation().boolean(cell) == "true" if enabled is None else enabled
        return read_choices({category: {channel or ALL_CHANNELS: enabled}}, settings)
    except ValueError:
        raise InvalidNotification(column, "must be on or off") from None
    except InvalidNotification as error:
        raise InvalidNotification(column, error.problem) from None


def _exported_preference(item: Any) -> Preference:
    """Parses a preference from an export.

    Its category need not be configured: an opt-out must survive a move to another site.
    """
    match item:
        case {"category": str(name), "channel": channel, "enabled": bool(enabled), "by": str(by)}:
            is_known = CATEGORY_NAME.fullmatch(name) and channel in (
                *PREFERENCE_CHANNELS,
                ALL_CHANNELS,
            )
            if is_known and by.isprintable() and len(by) <= 64:
                at = _exported_time("preferences", item.get("at"))
                tenant = read_tenant_id(item["tenant"], "preferences") if "tenant" in item else None
                return Preference(
                    category=name, channel=channel, enabled=enabled, at=at, by=by, tenant=tenant
                )
    raise InvalidNotification("preferences", _NOT_AS_EXPORTED)


def _exported_time(column: str, value: Any) -> datetime:
    at = read_time(value)
    if at is None or at < _EARLIEST:
        raise InvalidNotification(column, _NOT_AS_EXPORTED)
    return at


def write_people(people: Iterable[Person], file: TextIO) -> int:
    """Writes CSV that ``read_people`` reads back, and returns the number of rows."""
    writer, count = csv.writer(file), 0
    writer.writerow(COLUMNS)
    for person in people:
        report = person_report(person, reveal=True)
        texts = (report[name] or "" for name in REPLACED_FIELDS if name != "quiet")
        writer.writerow(
            (
                id_cell(person.id or ""),
                *map(reversible_cell, (person.key, *texts, "; ".join(person.quiet))),
                _json_cell(report["devices"]),
                _json_cell(report["preferences"] + report["tenant_preferences"]),
                name_cell(person.name or ""),
                _json_cell(report["properties"]),
                *(reversible_cell(report[name] or "") for name in OPT_IN_CHANNELS),
            )
        )
        count += 1
    return count


def _json_cell(items: list[Mapping[str, Any]] | Mapping[str, Any]) -> str:
    """Escapes, as JSON, the signs at which a spreadsheet might begin a new cell."""
    text = json.dumps(items, separators=(",", ":")) if items else ""
    return re.sub(r"[;|]|(?<=,)[ =+@-]", lambda found: f"\\u{ord(found[0]):04x}", text)
