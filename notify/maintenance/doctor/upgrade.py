"""Checks that no schedules of release 0.1 wait for ``notify prepare``."""

from typing import Final

from notify.config import Settings
from notify.errors import Unavailable
from notify.maintenance.doctor.checks import Finding, critical, fine, note
from notify.maintenance.upgrade.schedules import is_pending
from notify.stores import Stores

_CHECK: Final = "data-converted"


def check(settings: Settings) -> Finding:
    try:
        with Stores(settings) as stores:
            if is_pending(stores):
                return critical(_CHECK, "Redis has schedules of release 0.1; run: notify prepare")
    except Unavailable as error:
        return note(_CHECK, f"not looked at: {error}")
    return fine(_CHECK, "no schedule waits for notify prepare")
