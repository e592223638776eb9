"""Checks that a site's exporter has not stopped."""

from typing import Final

from notify.config import Settings
from notify.errors import Unavailable
from notify.maintenance.doctor.checks import Finding, fine, note, warning
from notify.stores import Stores
from notify.stores.exporter_polls import ExporterPolls

_CHECK: Final = "exporter-polls"
# By default that is two minutes, as in the alert.
_MISSED_POLLS: Final = 8
_MIN_SECONDS: Final = 15.0


def check(settings: Settings) -> Finding:
    try:
        with Stores(settings) as stores:
            silence = ExporterPolls(stores.redis, prefix=settings.redis.prefix).silence()
    except Unavailable as error:
        return note(_CHECK, f"not looked at: {error}")
    if silence and silence > max(_MISSED_POLLS * settings.metrics.look_every, _MIN_SECONDS):
        return warning(_CHECK, f"no exporter has polled for {silence} s")
    return fine(_CHECK, "no exporter has stopped polling within the last day")
