"""The order of the conversions."""

import time

from notify.maintenance.upgrade.interrupted import correct_interrupted
from notify.maintenance.upgrade.leftovers import delete_orphans, mask_stored_names
from notify.maintenance.upgrade.release_0_4 import StepwiseConversion
from notify.maintenance.upgrade.schedules import move_schedules
from notify.schedules.store import Schedules
from notify.stores import Stores


def convert_stored_data(stores: Stores) -> None:
    """Creates or migrates the archive's tables, and converts the data of earlier releases.

    Each step finds its own work, so the restore of an old backup needs no note of what was done.
    It may be interrupted and repeated, and may run beside any process. Raises ``Unavailable``.
    """
    archive = stores.database
    archive.create()
    with Schedules(stores.settings) as schedules:
        move_schedules(schedules)
    conversion = StepwiseConversion(stores)
    while conversion.step():
        time.sleep(archive.write_pause)
    correct_interrupted(archive, stores.settings.archive.keep_sent)
    delete_orphans(archive)
    mask_stored_names(archive)
