"""``notify person``: the stored people, with their preferences and devices."""

from collections.abc import Callable
from typing import Any, Final

import click

from notify.cli.context import (
    Context,
    PipedText,
    by_option,
    changed_fields,
    echo,
    given_properties,
    json_option,
    pass_context,
    print_json,
    warn,
)
from notify.cli.person_files import export, import_
from notify.cli.tables import print_table, show_fields
from notify.core.channels import (
    ADDRESS_CHANNELS,
    CHANNEL_SPECS,
    EMAIL_ADDRESS,
    PHONE_NUMBER,
    PREFERENCE_CHANNELS,
)
from notify.core.directory.person import ALL_CHANNELS, PERSON_FIELDS, Person
from notify.errors import NotFound
from notify.lookup.person_report import person_report
from notify.operations.people.people import People

_CHOICES: Final = {"on": True, "off": False, "default": None}
# The audit log prints arguments that are named "id", and a person's id may be personal data.
_id_argument = click.argument("person_id", metavar="ID")


@click.group()
def person() -> None:
    """Manage the stored people.

    A stored person has addresses, devices, a language, a time zone, quiet hours and preferences.
    "notify send person ID" notifies them, and "notify privacy erase person:ID" erases them. Put
    -- before an ID that begins with a hyphen, and the options before that.
    """


person.add_command(import_)
person.add_command(export)


def _people(context: Context) -> People:
    return People.on(context.stores, by=context.by)


def _address_options(command: Callable[..., None]) -> Callable[..., None]:
    """Adds an option for each channel on which a person has an address."""
    for channel in reversed(ADDRESS_CHANNELS):
        kind = CHANNEL_SPECS[channel].recipient
        command = click.option(
            f"--{channel}",
            metavar=kind.noun.split()[-1].upper(),
            # A URL or a token may be a secret, which does not belong in a command line.
            type=str if kind in (EMAIL_ADDRESS, PHONE_NUMBER) else PipedText(),
            help=f"Set the {kind.noun} for the channel {channel}.",
        )(command)
    return command


@person.command("set")
@_id_argument
@click.option("--name", help="Set the name, which templates use as person.name.")
@click.option(
    "--property",
    "properties",
    metavar="NAME=VALUE",
    multiple=True,
    help="Set a property; an empty VALUE removes it. Repeatable.",
)
@_address_options
@click.option("--language", metavar="TAG", help="Set the language, such as de or pt-BR.")
@click.option("--zone", metavar="NAME", help="Set the time zone, such as Europe/Berlin.")
@click.option(
    "--quiet",
    metavar="SPAN",
    multiple=True,
    help="Set quiet hours, such as 22:00-07:00. Repeatable.",
)
@click.option(
    "--unset",
    type=click.Choice(("name", "properties", *PERSON_FIELDS)),
    multiple=True,
    help="Remove this field. Repeatable.",
)
@json_option
@by_option
@pass_context
def set_(
    context: Context, /, person_id: str, unset: tuple[str, ...], as_json: bool, **options: Any
) -> None:
    """Store a person, or change some of their fields.

    Fields that are not given stay as they are. But if the WhatsApp number is the same as that for
    SMS, another number for SMS removes it.
    """
    given = changed_fields(options, unset)
    if "properties" in given:
        given["properties"] = given_properties(given["properties"])
    changed = _people(context).update(person_id, **dict.fromkeys(unset), **given)
    _show(changed, as_json=as_json)
    if changed.whatsapp_removed:
        warn(
            "the WhatsApp number was removed, because it was the former number for SMS; set"
            " --whatsapp when the person has opted in with the new one"
        )


@person.command("show")
@_id_argument
@click.option("--reveal", is_flag=True, help="Show personal data in full, and record who did so.")
@json_option
@by_option
@pass_context
def show_(context: Context, person_id: str, reveal: bool, as_json: bool) -> None:
    """Show a person's addresses, devices and preferences."""
    found = _people(context).get(person_id)
    if reveal:
        context.stores.dead_letters.store_reveal(context.by, f"person show {found.key[:12]}", 1)
    _show(found, as_json=as_json, reveal=reveal)


@person.command()
@_id_argument
@click.argument("category")
@click.argument("choice", type=click.Choice([*_CHOICES]))
@click.option(
    "--channel",
    "channels",
    type=click.Choice(PREFERENCE_CHANNELS),
    multiple=True,
    help="Change only this channel (default: the whole category). Repeatable.",
)
@click.option("--tenant", metavar="ID", help="Change it only for this tenant.")
@json_option
@by_option
@pass_context
def preference(
    context: Context,
    person_id: str,
    category: str,
    choice: str,
    channels: tuple[str, ...],
    tenant: str | None,
    as_json: bool,
) -> None:
    """Switch a person's category on, off or to its default.

    \b
    notify person preference u42 news off
    notify person preference u42 orders off --channel sms
    """
    chosen = dict.fromkeys(channels or (ALL_CHANNELS,), _CHOICES[choice])
    changed = _people(context).set_preferences(person_id, {category: chosen}, tenant=tenant)
    _show(changed, as_json=as_json)


@person.command()
@_id_argument
@click.option("--tenant", metavar="ID", help="Show what applies to this tenant's runs.")
@json_option
@pass_context
def effective(context: Context, person_id: str, tenant: str | None, as_json: bool) -> None:
    """Show which categories are on for a person, and why."""
    categories = _people(context).preferences(person_id, tenant=tenant)
    if as_json:
        print_json({"categories": categories})
        return
    rows = [
        (category["name"], channel, "on" if each["enabled"] else "off", each["source"])
        for category in categories
        for channel, each in category["channels"].items()
    ]
    print_table(("category", "channel", "choice", "source"), rows)


@person.command()
@_id_argument
@click.argument("address", type=PipedText())
@click.option("--remove", is_flag=True, help="Remove the device. ADDRESS may then be its key.")
@json_option
@by_option
@pass_context
def device(context: Context, person_id: str, address: str, remove: bool, as_json: bool) -> None:
    """Register, renew or remove a person's device.

    ADDRESS is a push recipient such as android:TOKEN, or - to read it from standard input.
    Registering ends the token's suppression, and takes the device from any other person. A device
    that is not renewed for 270 days is dropped.
    """
    people = _people(context)
    if not remove:
        people.add_device(person_id, address)
    elif not people.remove_device(person_id, address):
        raise NotFound("the person has no such device")
    _show(people.get(person_id), as_json=as_json)


def _show(found: Person, *, as_json: bool, reveal: bool = False) -> None:
    report = person_report(found, reveal=reveal)
    if as_json:
        print_json(report | {"whatsapp_removed": found.whatsapp_removed})
        return
    fields = {name: report[name] for name in ("id", "name", *PERSON_FIELDS)}
    fields |= {f"property.{name}": value for name, value in report["properties"].items()}
    show_fields(fields, as_json=False)
    if found.devices:
        echo("")
        devices = zip(report["devices"], found.devices, strict=True)
        rows = [(shown["address"], shown["key"], each.renewed_at) for shown, each in devices]
        print_table(("device", "key", "renewed (UTC)"), rows)
    if found.all_preferences:
        echo("")
        print_table(
            ("category", "channel", "choice", "since (UTC)", "by"),
            [
                (
                    f"{each.category} for {each.tenant}" if each.tenant else each.category,
                    *(each.channel, "on" if each.enabled else "off", each.at, each.by),
                )
                for each in found.all_preferences
            ],
        )
