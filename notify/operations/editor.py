"""``DirectoryEditor``: what ``People``, ``Tenants`` and ``Topics`` have in common."""

from typing import Final, Self

from notify.config import Settings
from notify.errors import InvalidInput
from notify.stores import Stores

_MAX_AUTHOR: Final = 64


class DirectoryEditor:
    """The base class of ``People``, ``Tenants`` and ``Topics``: connections and author of changes.

    ``People`` describes the arguments.
    """

    def __init__(
        self,
        settings: Settings,
        *,
        by: str = "python",
        stores: Stores | None = None,
        dry_run: bool = False,
    ) -> None:
        if not isinstance(by, str) or not by.isprintable() or not 0 < len(by) <= _MAX_AUTHOR:
            raise InvalidInput(f"must be 1 to {_MAX_AUTHOR} printable characters", field="by")
        self._settings = settings
        self._by = by
        self._stores = stores or Stores(settings, create_tables=False)
        self._dry_run = dry_run
        self._owns_stores = stores is None

    @classmethod
    def on(cls, stores: Stores, *, by: str) -> Self:
        """Uses the connections and settings of ``stores``."""
        return cls(stores.settings, by=by, stores=stores)

    def close(self) -> None:
        if self._owns_stores:
            self._stores.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
