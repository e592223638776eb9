"""The part of a request that concerns kept content. Functions raise ``Unavailable``."""

from collections.abc import Iterable, Iterator
from typing import Any

from notify.core.lifecycle.record import NotificationRecord
from notify.lookup.content import content_of_record, shown_content
from notify.lookup.dead_letters import readable_content
from notify.operations.privacy.subject import DataSubject
from notify.stores import Stores


def content_for(person: DataSubject, stores: Stores) -> list[int]:
    """Returns the numbers of the copies of which the person is an addressee."""
    found = {*stores.content.addressed_to(person.keys, person.people)}
    for key, erased_at in person.former.items():
        found.update(stores.content.addressed_to([key], (), erased_at))
    return sorted(found)


def content_naming(person: DataSubject, stores: Stores) -> list[int]:
    """Returns the numbers of the copies whose texts name the person. This reads all of them."""
    return [
        head.seq
        for head, content in stores.content.contents()
        if person.is_in("\n".join(_texts([readable_content(content.notification), content.files])))
    ]


def _texts(value: Any) -> Iterator[str]:
    pending = [value]
    while pending:
        if isinstance(each := pending.pop(), dict):
            pending += (*each, *each.values())
        elif isinstance(each, list | tuple):
            pending += each
        else:
            yield str(each)


def export_content(records: Iterable[NotificationRecord], stores: Stores) -> list[dict[str, Any]]:
    """Returns the content of the person's own messages, without those who got a hidden copy."""
    exported = []
    for record in () if stores.content.is_empty() else records:
        if content := content_of_record(record, stores):
            shown = shown_content(content)
            shown.pop("bcc", None)
            exported.append({"id": record.id, "generation": record.generation, **shown})
    return exported
