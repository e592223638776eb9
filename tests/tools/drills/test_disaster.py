"""The drill ``disaster``, and its verdict."""

from datetime import UTC, datetime
from functools import partial

import pytest

from notify.errors import UsageError
from notify.testing.sandbox import Received
from notify_drills.disaster.mistakes import OperatorStep, draw_mistakes
from notify_drills.disaster.runbook import DrillOperator
from notify_drills.disaster.sequences import (
    TOMORROW,
    SequenceCase,
    SequenceEvidence,
    StartsAt,
    take_sequence_tally,
)
from notify_drills.disaster.tally import (
    KEPT,
    REMOVED,
    RoundEvidence,
    take_round_tally,
    take_second_tally,
)
from notify_drills.disaster.traffic import Case, Fate, Phase, WaitsIn, disaster_cases
from notify_drills.excuses import UNSEEN
from notify_drills.plan import Loss
from tests.tools.drills.command import invoke_drill
from tests.tools.drills.running import drill, on_own_servers, run

EARLY, LOST_AT, LATE = 1, 2, 3
FAILED = {"state": "failed", "reason": "lost"}
UNKNOWN = {"state": "unknown"}


def arrival(body, at, recipient="somebody"):
    rest = {"channel": "sms", "subject": "", "headers": {}, "raw": "", "answered": "200"}
    return Received(id=body, body=body, at=at, recipient=recipient, accepted=True, **rest)


def verdict(loss, received, statuses, **more):
    evidence = RoundEvidence(
        loss=Loss(loss), lost_at=LOST_AT, received=received, statuses=statuses, **more
    )
    return ", ".join(take_round_tally(evidence).wrong)


@pytest.mark.parametrize(
    ("story", "times", "status", "wrong"),
    [
        ("rabbitmq retry before waits", [LATE], {"state": "sent"}, ""),
        ("rabbitmq retry before waits", [], {"state": "waiting"}, "lost without a report"),
        ("rabbitmq retry before waits", [], FAILED, "reported, but should have arrived"),
        ("rabbitmq run before waits", [], {"state": "routed"}, "lost without a report"),
        ("rabbitmq run before waits", [], FAILED, "reported, but should have arrived"),
        ("host run before waits", [], {"needs_attention": True}, ""),
        ("host run after waits", [], FAILED, "reported, but should have arrived"),
        ("redis digest after waits", [], FAILED, ""),
        ("redis retry after waits", [], UNKNOWN, ""),
        ("redis queue after waits", [], UNKNOWN, "reported, but should have arrived"),
        ("redis-empty run before waits", [], UNKNOWN, "reported, but should have arrived"),
        ("redis digest recovered waits", [], FAILED, "reported, but should have arrived"),
        ("redis send_at before cancelled", [LATE], {}, "sent although cancelled"),
        ("redis send_at before sent", [EARLY, LATE], {"id": "due"}, "sent more than once"),
        ("redis send_at after waits", [], UNKNOWN, "reported, but should have arrived"),
        ("redis unexported after waits", [LATE], {"state": "sent"}, ""),
        ("redis unexported after waits", [], FAILED, "reported, but should have arrived"),
        ("redis unexported after waits", [], UNKNOWN, "reported, but should have arrived"),
        ("archive dead after waits", [], {}, ""),
        ("archive dead before waits", [], {}, "lost without a report"),
        ("host send_at before erased", [LATE], {}, "sent although erased"),
        ("host send_at before sent", [EARLY, LATE], {"id": "due"}, ""),
        ("host send_at before sent", [EARLY, LATE], {}, "sent more than once"),
        ("host retry before sent", [EARLY], FAILED, "reported as lost although it arrived"),
        ("host retry after sent", [EARLY, LATE], {}, ""),
        ("host retry after waits", [LATE, LATE], {}, "sent more than once"),
    ],
)
def test_only_what_the_guarantees_admit_passes(story, times, status, wrong):
    loss, wait, phase, fate = story.split()
    case = Case(wait=WaitsIn(wait), phase=Phase(phase), fate=Fate(fate), owner=1)
    received = [arrival(KEPT, LATE), *(arrival(case.text, at, case.recipient) for at in times)]
    assert verdict(loss, received, {case: status}, due=["due"]) == wrong


def test_a_send_at_that_no_export_has_must_be_reported_before_its_repeat():
    case = Case(wait=WaitsIn.UNEXPORTED, phase=Phase.AFTER, fate=Fate.WAITS, owner=1)
    kept, sent = arrival(KEPT, LATE), arrival(case.text, LATE, case.recipient)
    assert verdict("redis", [kept, sent], {case: {}}, missing=[case]) == "lost without a report"
    assert verdict("host", [kept, sent], {case: {}}, missing=[case]) == ""
    assert verdict("redis", [kept], {case: UNKNOWN}, overdue=[case]) == ""
    assert "should have arrived" in verdict("redis", [kept], {case: FAILED}, overdue=[case])


def sequence(state="running", name="step", at=EARLY, status="scheduled"):
    status, _, reason = status.partition("/")
    at = datetime.fromtimestamp(at, UTC).isoformat()
    step = {"name": name, "at": at, "state": status, "reason": reason or None, "result": None}
    return {"state": state, "steps": [step]}


def sequence_verdict(loss, starts, started, ended, times=(), recovered=None, acknowledged_at=None):
    case = SequenceCase(StartsAt(starts), is_acknowledged=acknowledged_at is not None)
    evidence = SequenceEvidence(
        loss=Loss(loss),
        lost_at=LOST_AT,
        recovered_at=LOST_AT + 0.5,
        received=[arrival(f"({case.id} {started['steps'][0]['name']})", at) for at in times],
        started={case: started},
        recovered={case: started if recovered is None else recovered},
        ended={case: ended},
        acknowledged_at={case: acknowledged_at},
        unconsumed=[(LOST_AT, LOST_AT)],
    )
    return ", ".join(take_sequence_tally(evidence).wrong)


@pytest.mark.parametrize(
    ("story", "due", "times", "wrong"),
    [
        ("redis exported routed", EARLY, [LATE], ""),
        ("redis exported routed", LATE, [EARLY], "steps sent early"),
        ("redis exported routed", EARLY, [EARLY, LATE], "steps sent more than once"),
        ("host backed-up routed", EARLY, [EARLY, LATE], "steps sent more than once"),
        ("host exported routed", EARLY, [EARLY, LATE], ""),
        ("redis unexported unknown", EARLY, [], ""),
        ("redis unexported unknown", LATE, [], "steps reported, but should have arrived"),
        ("redis exported unknown", EARLY, [], "steps reported, but should have arrived"),
        ("host backed-up unknown", EARLY, [], ""),
        ("host backed-up unknown", LATE, [], "steps reported, but should have arrived"),
        ("redis unexported failed/lost", LATE, [], "steps reported, but should have arrived"),
        (
            "redis exported failed/lost",
            LATE,
            [LATE],
            "steps reported as lost although they arrived",
        ),
        ("rabbitmq exported queued", LOST_AT, [], ""),
        ("rabbitmq exported queued", EARLY, [], "steps lost without a report"),
        ("redis exported queued", LOST_AT, [], "steps lost without a report"),
    ],
)
def test_a_step_arrives_once_unless_the_loss_excuses_it(story, due, times, wrong):
    loss, starts, status = story.split()
    started, ended = sequence(at=due), sequence(at=due, status=status)
    assert sequence_verdict(loss, starts, started, ended, times) == wrong


@pytest.mark.parametrize(
    ("state", "status", "times", "wrong"),
    [
        ("acknowledged", "cancelled", [], ""),
        ("acknowledged", "routed", [LATE], "steps sent after an acknowledgement"),
        ("acknowledged", "scheduled", [], "steps not shown as cancelled"),
        ("running", "cancelled", [], "sequences in a wrong state"),
    ],
)
def test_an_acknowledgement_must_outlast_the_loss(state, status, times, wrong):
    started, ended = sequence(at=LATE), sequence(state, at=LATE, status=status)
    found = sequence_verdict("redis", "exported", started, ended, times, acknowledged_at=EARLY)
    assert found == wrong


def test_a_sequence_keeps_its_times_and_a_lost_step_is_reported_and_stored_again():
    waits, lost = (sequence(name=TOMORROW, status=each) for each in ("scheduled", "failed/lost"))
    judged = partial(sequence_verdict, "redis", "unexported", waits)
    assert judged(waits, recovered=lost) == ""
    assert judged(waits, recovered=waits) == "steps lost without a report"
    assert judged(waits, recovered={}) == "sequences lost without a report"
    assert judged(lost, recovered=lost) == "steps not stored by a repeat"
    assert judged(sequence(name=TOMORROW, at=LATE)) == "sequences whose times have moved"


def test_schedules_recipients_and_erasures_are_judged_too():
    case, kept = disaster_cases()[0], arrival(KEPT, LATE)
    assert verdict("redis", [arrival(KEPT, EARLY)], {}) == "schedule no longer fires"
    assert verdict("redis", [kept, kept], {}) == "occurrences fired twice"
    assert verdict("redis", [kept, arrival(REMOVED, LATE)], {}) == "fired after a removal"
    assert verdict("redis", [kept, arrival(case.text, LATE)], {case: {}}) == "sent to somebody else"
    assert verdict("archive", [kept], {}, readable=[case]) == "readable after an erasure"


@pytest.mark.parametrize(
    ("loss", "careless", "times", "wrong"),
    [
        ("host", True, [EARLY, LATE], ""),
        ("host", False, [EARLY, LATE], "occurrences fired twice"),
        ("redis", True, [EARLY, LATE], "occurrences fired twice"),
        ("host", True, [0, LATE], "occurrences fired twice"),
        ("host", True, [EARLY, EARLY], "occurrences fired twice, schedule no longer fires"),
        ("host", True, [EARLY, LATE, LATE], "occurrences fired twice"),
    ],
)
def test_an_occurrence_repeats_only_if_the_backup_lacks_it_and_nobody_skipped_it(
    loss, careless, times, wrong
):
    received = [arrival(KEPT, at) for at in times]
    assert verdict(loss, received, {}, careless=careless, backed_up_at=0.5) == wrong


@pytest.mark.parametrize(
    ("loss", "times", "wrong"),
    [
        ("redis", [EARLY, LATE], "sent more than once"),
        ("redis", [LOST_AT - 0.5, LATE], ""),
        ("rabbitmq", [LOST_AT - 0.5, LATE], "sent more than once"),
    ],
)
def test_carelessness_excuses_only_what_no_store_knew(loss, times, wrong):
    case = Case(wait=WaitsIn.SEND_AT, phase=Phase.BEFORE, fate=Fate.SENT, owner=1)
    received = [arrival(KEPT, LATE), *(arrival(case.text, at, case.recipient) for at in times)]
    assert verdict(loss, received, {case: {}}, careless=True) == wrong


@pytest.mark.parametrize("loss", [Loss.REDIS, Loss.HOST])
def test_a_careless_operator_can_make_a_queued_sms_unknown_which_is_counted(loss):
    case = Case(wait=WaitsIn.QUEUE, phase=Phase.AFTER, fate=Fate.WAITS, owner=1)
    facts = {"received": [arrival(KEPT, LATE)], "statuses": {case: UNKNOWN}, "careless": True}
    tally = take_round_tally(RoundEvidence(loss=loss, lost_at=LOST_AT, **facts))
    assert (tally.wrong, tally.counts[UNSEEN]) == ({}, 1)


def test_a_second_loss_must_bring_nothing_back():
    sent, erased, opted_out, late = (
        Case(wait=WaitsIn.RUN, phase=Phase.BEFORE, fate=Fate(fate), owner=number)
        for number, fate in enumerate(("sent", "erased", "waits", "waits"))
    )
    texts = sent.text, erased.text, opted_out.text, late.text, KEPT
    received = [arrival(sent.text, EARLY), *(arrival(each, LATE) for each in texts)]
    evidence = RoundEvidence(loss=Loss.REDIS, lost_at=LOST_AT, received=received, statuses={})
    wrong = take_second_tally(evidence, [sent, erased, late], [opted_out]).wrong
    assert [*wrong.values()] == [[sent.id], [erased.id], [opted_out.id], [KEPT]]


def test_a_seed_fixes_the_mistakes_and_seeds_cover_each_kind():
    drawn = [draw_mistakes(Loss.REDIS, seed) for seed in range(40)]
    assert drawn[7] == draw_mistakes(Loss.REDIS, 7)
    assert {each.first.steps.count(OperatorStep.RECOVER) for each in drawn} == {0, 1, 2}
    assert len({(e.first.marked, e.first.keeps_running, e.deletes_queue) for e in drawn}) == 8
    assert {each.second.loss for each in drawn} == {*Loss} - {Loss.HOST}


def test_an_existing_archive_is_never_destroyed(archive_url, tmp_path):
    arguments = ["disaster", "--archive", archive_url, "--data", str(tmp_path)]
    for _ in range(2):
        with pytest.raises(UsageError, match="--archive: disaster"):
            invoke_drill(arguments, catch_exceptions=False)


@drill
@on_own_servers
@pytest.mark.disaster
@pytest.mark.parametrize(
    "setting", [*Loss, "rabbitmq cluster", "redis cluster postgresql", "archive postgresql"]
)
def test_a_site_recovers_from_each_loss(setting, tmp_path, postgres):
    loss, *on = setting.split()
    with postgres.database(empty=True) as url:
        options = ["--cluster"] * ("cluster" in on) + ["--archive", url] * ("postgresql" in on)
        tally = run("disaster", tmp_path, "--lose", loss, *options)["account"]
    stopped = sum(each.is_stopped for each in disaster_cases())
    assert tally[f"{loss}: stayed cancelled or erased"] == stopped
    assert tally[f"{loss}: waiting at the loss"] > 0
    assert tally[f"{loss}: steps arrived once"] > 0
    assert tally[f"{loss}: steps stayed cancelled or erased"] > 0


@drill
@on_own_servers
@pytest.mark.disaster
@pytest.mark.parametrize(
    "setting", ["redis 2", "host 1", "archive 1 postgresql", "rabbitmq 3 cluster"]
)
def test_a_site_survives_a_careless_operator(setting, tmp_path, postgres):
    loss, seed, *on = setting.split()
    with postgres.database(empty=True) as url:
        options = ["--cluster"] * ("cluster" in on) + ["--archive", url] * ("postgresql" in on)
        facts = run("disaster", tmp_path, "--careless", "--lose", loss, "--seed", seed, *options)
    second = draw_mistakes(Loss(loss), int(seed)).second.loss
    assert facts["account"][f"{loss}: arrived once, second loss: {second}"] >= 5


@drill
@on_own_servers
@pytest.mark.disaster
def test_the_drill_fails_without_recover(tmp_path, monkeypatch):
    monkeypatch.setattr(DrillOperator, "recover", lambda *_: [])
    done = invoke_drill(["disaster", "--lose", "rabbitmq", "--data", str(tmp_path)])
    assert done.exit_code == 1
    assert "lost without a report (rabbitmq)" in done.output
