"""Whether an archiver may begin to work, for each state of Redis and of its archive."""

from dataclasses import replace

import pytest

from notify.archiver.ownership import (
    AdmissionFacts,
    KeepLooking,
    MayWork,
    NeedsRedis,
    OtherArchive,
    judge_admission,
    judge_without_redis,
)
from notify.core.storage.archive_meta import COUNTER, IDENTITY, LAST_CHANGE, WAITED_FOR
from notify.stores.losses.archivers import LIVE_FOR, ArchiverNote, ArchiverRoll

pytestmark = pytest.mark.unit

OURS, THEIRS, THIRD = 11, 22, 33
HERE, THERE = "here", "there"
OWN = ArchiverNote(process="own", identity=OURS, location=HERE)
RIVAL = ArchiverNote(process="rival", identity=THEIRS, location=THERE, renewal="1")
COPY = replace(RIVAL, identity=OURS)
NEW = {IDENTITY: OURS, LAST_CHANGE: 0}
USED = {IDENTITY: OURS, LAST_CHANGE: 50, COUNTER: 7}
WORK, LOOK = MayWork(), KeepLooking()


def facts(named=None, at=None, *, renewed=(), stale=(), meta=USED, silent=False, **more):
    """Redis has ``named`` an archive ``at`` a location. ``stale`` notes have not been renewed."""
    roll = ArchiverRoll(identity=named, location=at, notes=[*renewed, *stale], has_silent=silent)
    return AdmissionFacts(**{"looked_for": 0} | more, own=OWN, meta=meta, roll=roll, first=stale)


def waited(other=THEIRS):
    return USED | {WAITED_FOR: other}


def yields_to(*rivals):
    return OtherArchive(rivals=rivals, remember=rivals[0].identity)


CASES = {
    # No other archiver has a note.
    "a new site": (facts(meta=NEW), WORK),
    "a restart": (facts(OURS, HERE), WORK),
    "a restart after a kill": (facts(OURS, HERE, silent=True), WORK),
    "a restart during an outage": (facts(OURS, HERE, has_seen_outage=True), WORK),
    "the archive was replaced in its place": (facts(THEIRS, HERE, meta=NEW), WORK),
    "the archive has moved after a clean stop": (facts(OURS, THERE), WORK),
    "a copy, and the original's archiver is silent": (facts(OURS, THERE, silent=True), LOOK),
    "a copy, and an outage has hidden the notes": (facts(OURS, THERE, has_seen_outage=True), LOOK),
    "Redis names an archive elsewhere": (facts(THEIRS, THERE), LOOK),
    "its archiver may still appear": (facts(THEIRS, THERE, looked_for=LIVE_FOR - 0.1), LOOK),
    "its archiver has not appeared": (facts(THEIRS, THERE, looked_for=LIVE_FOR), WORK),
    # Redis names no archive, so its position and its losses are the only signs.
    "Redis is level with the archive": (facts(position=50), WORK),
    "Redis is behind the archive": (facts(position=49), WORK),
    "Redis is ahead of the archive": (facts(position=51), LOOK),
    "Redis is ahead, and nobody has appeared": (facts(position=51, looked_for=LIVE_FOR), WORK),
    "Redis is ahead, at this location": (facts(None, HERE, position=51), WORK),
    "Redis has lost data, and this archive is empty": (facts(meta=NEW, has_lost=True), LOOK),
    "Redis has lost data, which this archive has": (facts(has_lost=True), WORK),
    # Another archiver has a note.
    "a second archiver of this archive": (
        facts(OURS, HERE, renewed=[replace(COPY, location=HERE)]),
        WORK,
    ),
    "one that knows this archive by its address": (
        facts(OURS, HERE, renewed=[replace(COPY, address=HERE)]),
        WORK,
    ),
    "one that was killed before this archive was replaced": (
        facts(THEIRS, HERE, stale=[replace(RIVAL, location=HERE)]),
        WORK,
    ),
    "a rival that lives": (facts(THEIRS, THERE, renewed=[RIVAL]), yields_to(RIVAL)),
    "a rival, before Redis names an archive": (facts(renewed=[RIVAL]), yields_to(RIVAL)),
    "a rival that may be dead": (facts(THEIRS, THERE, stale=[RIVAL]), LOOK),
    "its note outlasts the search": (facts(THEIRS, THERE, stale=[RIVAL], looked_for=99), LOOK),
    "a rival that waits itself": (facts(None, renewed=[replace(RIVAL, waits=True)]), WORK),
    "a rival, but Redis names this archive": (facts(OURS, HERE, renewed=[RIVAL]), WORK),
    "a rival, but Redis names this archive elsewhere": (facts(OURS, THERE, renewed=[RIVAL]), WORK),
    "a copy's archiver lives": (facts(OURS, THERE, renewed=[COPY]), yields_to(COPY)),
    "a copy's archiver may be dead": (facts(OURS, HERE, stale=[COPY]), LOOK),
    "the rival that lives is remembered": (
        facts(THEIRS, THERE, renewed=[RIVAL], stale=[third := replace(RIVAL, identity=THIRD)]),
        yields_to(RIVAL, third),
    ),
    # This archive's archiver has waited before.
    "the rival still lives": (
        facts(THEIRS, THERE, renewed=[RIVAL], meta=waited(THIRD)),
        OtherArchive(rivals=(RIVAL,)),
    ),
    "the rival has stopped": (facts(THEIRS, THERE, meta=waited(), looked_for=99), OtherArchive()),
    "Redis has lost everything": (facts(meta=waited(), looked_for=99), OtherArchive()),
    "Redis was given to this archive": (facts(OURS, HERE, meta=waited()), WORK),
    "the original of this copy has stopped": (
        facts(OURS, THERE, meta=waited(OURS)),
        OtherArchive(),
    ),
    "Redis was given to this copy": (facts(OURS, HERE, meta=waited(OURS)), WORK),
}


@pytest.mark.parametrize(("given", "verdict"), CASES.values(), ids=CASES)
def test_an_archiver_works_unless_another_archive_has_redis(given, verdict):
    assert judge_admission(given) == verdict


@pytest.mark.parametrize(
    ("meta", "verdict"),
    [
        (USED, WORK),
        (NEW | {COUNTER: 1}, WORK),
        (NEW, NeedsRedis()),
        (waited(), OtherArchive()),
        (NEW | {WAITED_FOR: THEIRS}, OtherArchive()),
    ],
)
def test_without_redis_only_an_archive_that_was_in_use_is_trusted(meta, verdict):
    assert judge_without_redis(meta) == verdict


def test_the_reason_names_the_rival_or_the_way_out():
    assert "which the rival uses" in OtherArchive(rivals=(RIVAL,)).reason
    assert "notify recover --yes" in OtherArchive().reason
