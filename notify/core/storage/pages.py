"""One page of a list that is read with a cursor."""

from typing import Generic, NamedTuple, TypeVar

_Item = TypeVar("_Item")
_Cursor = TypeVar("_Cursor")


class Page(NamedTuple, Generic[_Item, _Cursor]):
    """A page of items. ``next`` is the cursor of the following page, or None on the last one."""

    items: list[_Item]
    next: _Cursor | None
