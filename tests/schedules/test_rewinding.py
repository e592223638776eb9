"""Schedules after a clock that was ahead, and their copy on a renamed host."""

import socket
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from notify.maintenance.doctor.redis_server import check_schedules, gather_schedules
from notify.schedules import files
from notify.schedules.storage.entry import QUARANTINED, Occurrence
from notify.stores.ledger import Cancellation
from tests.support.intake.schedule_rig import HOUR, rig

__all__ = ["rig"]
pytestmark = pytest.mark.redis


def fired_ahead(rig, name, *, early=False, **values):
    """Stores an hourly schedule that has fired its fourth occurrence, and returns its first."""
    now = datetime.now(UTC).replace(microsecond=0)
    first = rig.put(name, start=now + HOUR, **values)
    planned, entry = first + 3 * HOUR, rig.schedules.get(name)
    fired = Occurrence(planned=planned, at=now if early else planned, id="fired")
    position = replace(entry.position, watermark=planned, history=(fired,))
    rig.schedules.write([entry.evolve(entry.schedule, position)])
    return first


def test_the_doctors_command_plans_again_only_what_has_not_fired(rig, shell, settings):
    first = fired_ahead(rig, "shop.hourly", origin="api")
    fired_ahead(rig, "early", early=True)
    early = rig.schedules.get("early")
    assert "to rewind: 1" in shell("schedule rewind").out
    assert "notify schedule rewind --yes" in str([*check_schedules(gather_schedules(settings))])

    assert shell("schedule rewind --yes").code == 0
    assert gather_schedules(settings).ahead == 0 and rig.schedules.get("early") == early
    entry, hours = rig.schedules.get("shop.hourly"), []
    for _ in range(4):
        hours.append((entry.score - first.timestamp()) / 3600)
        entry = entry.evolve(entry.schedule, replace(entry.position, watermark=entry.next_at))
    assert hours == [0, 1, 2, 4]


def test_rewinding_neither_applies_nor_undoes_a_stop(rig, shell):
    schedules = rig.schedules
    for name in ("again", "restored", "quarantined"):
        fired_ahead(rig, name)
    backup = replace(schedules.get("restored"), meta="", definition="")
    schedules.remove("again")
    schedules.remove("restored")
    schedules.write([backup, replace(schedules.get("quarantined"), score=QUARANTINED)])
    rig.put("again", since=-9 * HOUR)
    fired_ahead(rig, "paused", paused=True)
    fired_ahead(rig, "shop.new", origin="api")
    at = datetime.now(UTC) + HOUR
    revoked = {"before": at, "revoked_before": at, "kept_until": int(at.timestamp())}
    schedules.ledger.cancel(Cancellation(kind="application", value="shop", **revoked))

    done = shell("schedule rewind --yes")
    assert "rewound: 3" in done.out and "shop.new: is left alone" in done.err
    states = {each.name: each.state for each in schedules.enforce_stops([*schedules.entries()])}
    active = dict.fromkeys(("again", "shop.new"), "active")
    assert states == active | {"paused": "paused", "quarantined": "quarantined"}


@pytest.mark.parametrize("change", ["host", "directory"])
def test_only_a_real_loss_is_reported_after_a_move(rig, shell, settings, monkeypatch, change):
    schedules = rig.schedules
    rig.put("sent", at=datetime.now(UTC) - HOUR / 60, origin="once")
    shell("schedule export")
    assert rig.tick() == ["sent"]
    if change == "host":
        monkeypatch.setattr(files, "in_container", lambda: False)
        monkeypatch.setattr(socket, "gethostname", lambda: "renamed")
    else:
        old = files.copy_path(settings)
        moved = old.rename(old.with_name("moved.jsonl"))
        monkeypatch.setattr(files, "copy_path", lambda _: moved)
    assert files.count_lost(schedules) == 0
    schedules.redis.delete(*schedules.redis.keys(f"{schedules.prefix}*"))
    assert files.count_lost(schedules) == 1
