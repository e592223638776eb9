"""Checks that no schedules of release 0.1 wait for ``notify prepare``."""

from typing import Final

from notify.config import Settings
from notify.doctor.checks import Finding, critical, fine, note
from notify.errors import Unavailable
from notify.stores import Stores
from notify.upgrade.schedules import is_pending

_CHECK: Final = "data-converted"


def check(settings: Settings) -> Finding:
    try:
        with Stores(settings) as stores:
            if is_pending(stores):
                return critical(_CHECK, "Redis has schedules of release 0.1; run: notify prepare")
    except Unavailable as error:
        return note(_CHECK, f"not looked at: {error}")
    return fine(_CHECK, "no schedule waits for notify prepare")
