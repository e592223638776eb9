"""Finds a broadcast's runs, and waits for them to end."""

from notify.core.directory.person import person_key
from notify.core.family import run_id
from tests.support.waiting import eventually

CODE = {"code": "7"}


def run_of(broadcast, person):
    return run_id(broadcast, person_key(person))


def finished(site, id, runs):
    """Waits until the broadcast has ended and so many runs have a record; returns its status."""

    def status():
        found = site.light.broadcast_status(id)
        ended = sum(n for state, n in found.runs.items() if state != "waiting")
        return found.state in ("routed", "cancelled") and ended == runs and found

    return eventually(status, f"{runs} runs of {id}", 90)
