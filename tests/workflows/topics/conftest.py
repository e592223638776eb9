"""The site of the tenants' tests, and helpers for topics."""

from uuid import uuid4

import pytest

from notify.core.broadcasts import run_id
from notify.core.person import person_key
from tests.directory.tenants.conftest import site
from tests.support.waiting import eventually

__all__ = ["site"]

CODE = {"code": "7"}


@pytest.fixture
def topic():
    """A name that no other test uses."""
    return f"doc:{uuid4().hex[:8]}"


def run_of(broadcast, person):
    return run_id(broadcast, person_key(person))


def finished(site, id, runs):
    """Waits until the broadcast has ended and so many runs have a record; returns its status."""

    def status():
        found = site.light.broadcast_status(id)
        ended = sum(n for state, n in found.runs.items() if state != "waiting")
        return found.state in ("routed", "cancelled") and ended == runs and found

    return eventually(status, f"{runs} runs of {id}", 90)
