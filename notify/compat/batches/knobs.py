"""``run_batch(knobs=…)``."""

from typing import Any

from notify.batches.engine import Options


def options_from_knobs(knobs: Any) -> dict[str, Options]:
    """Takes any object with some of the attributes of the former class ``Knobs``."""
    names = [name for name in ("window", "patience", "clock", "sleep") if hasattr(knobs, name)]
    return {"options": Options(**{name: getattr(knobs, name) for name in names})}
