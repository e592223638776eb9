"""Finds the single events in the body of a provider's request. Pure."""

from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Any, Final

from notify.config.profiles import ReceiptSpec
from notify.errors import InvalidInput
from notify.providers.http.answers import find, same_code

_MAX_EVENTS: Final = 5000


def split_events(content: Any, spec: ReceiptSpec) -> list[dict[str, Any]]:
    """Returns the events in a decoded body, one for each recipient. Raises ``InvalidInput``."""
    found = content if isinstance(content, list) else [content]
    if spec.events and all(isinstance(each, dict) for each in found):
        found = [e for each in found for path in spec.events for e in _at(each, path, spec.shared)]
    if all(isinstance(event, dict) for event in found):
        single = (each for event in found for each in _per_recipient(event, spec))
        events = list(islice(single, _MAX_EVENTS + 1))
        if len(events) <= _MAX_EVENTS:
            return events
    raise InvalidInput(f"the body must have at most {_MAX_EVENTS} events, which must be objects")


def has_values(event: Any, values: Mapping[str, bool | int | float | str]) -> bool:
    """Returns whether the event has all these values, which are given by their paths."""
    return all(same_code(find(event, path), value) for path, value in values.items())


def _at(value: Any, path: str, shared: tuple[str, ...]) -> Iterator[Any]:
    """Yields the values at a path in which ``*`` stands for every item of a list.

    Each item also gets the ``shared`` fields that are beside its list.
    """
    before, star, after = (part.strip(".") for part in path.partition("*"))
    found = find(value, before) if before else value
    if not star:
        if found is not None:
            yield found
    elif isinstance(found, list):
        parent = "".join(before.rpartition(".")[:2])
        beside = {name: each for name in shared if (each := find(value, parent + name))}
        for item in found:
            yield from _at(beside | item if isinstance(item, dict) else item, after, shared)


def _per_recipient(event: dict[str, Any], spec: ReceiptSpec) -> Iterator[dict[str, Any]]:
    """Yields a copy of the event for each recipient, whose lists have only their item."""
    values = {path: find(event, path) for path in spec.per_recipient}
    lists = {path: items for path, items in values.items() if isinstance(items, list)}
    for index in range(max([1, *map(len, lists.values())])):
        single = event
        for path, items in lists.items():
            single = _replaced(single, path.split("."), items[index : index + 1])
        yield single


def _replaced(value: Any, steps: list[str], new: Any) -> Any:
    """Returns a copy of nested objects with ``new`` at the end of the steps."""
    if not steps:
        return new
    if not isinstance(value, dict):
        return value
    return value | {steps[0]: _replaced(value.get(steps[0]), steps[1:], new)}
