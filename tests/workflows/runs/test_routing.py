"""What a run does next, as a table. No server is needed."""

import json
import math
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from notify.core.lifecycle.record import State
from notify.core.outcomes import (
    DEFAULT_RETRY_DELAYS,
    PermanentFailure,
    Routed,
    Skipped,
    Waiting,
    delay_within,
)
from notify.core.workflows.history import Cause, HistoryEvent
from notify.stores.ledger.runs import FixedStep, RunState
from notify.templates.workflow import Workflow
from notify.workflows.routing import Ask, Reach, Send, Situation, route

START = datetime(2027, 3, 1, 12, tzinfo=UTC)
BERLIN = ZoneInfo("Europe/Berlin")
WORKFLOW = Workflow(
    category="orders",
    always=["inbox"],
    steps=[
        {"send": ["push"], "until": "read", "wait": "10m"},
        {"send": ["sms"], "until": "delivered", "wait": "5m"},
        {"send": ["webhook"], "wait": "1m"},
        {"send": ["email"]},
    ],
)
NONE = Reach()
OFF = Reach((), Cause.OPTED_OUT, "opted out of orders")
OFF_AND_NONE = Reach((), Cause.SWITCHED_OFF, "opted out of orders")
DEAD = Reach((), Cause.SUPPRESSED, "the address is suppressed")
TOO_LONG = Reach((), Cause.INVALID, "body: is too long")
NOBODY = dict.fromkeys(("push", "sms", "webhook", "email"), NONE)
LAST = {"webhook": NONE, "email": NONE}
PUSH, SMS, HOOK, EMAIL = range(4)
SENT, FAILED, WAITING = State.SENT, State.FAILED, State.WAITING


def decoded(text):
    """An equal string that is another object, like one that was read from Redis."""
    return json.loads(json.dumps(text))


def situation(step=None, after=0, messages=(), receipts=(), expires=True, **more):
    """``after`` seconds into a step, whose messages have these states and receipts."""
    steps, ids = (), [f"m{n}" for n in range(len(messages) or 1)]
    if step is not None:
        planned, started = WORKFLOW.steps[step], START.timestamp()
        fixed = FixedStep(
            number=step,
            messages={id: [planned.send[0], "somewhere"] for id in ids},
            started_at=started,
            until=decoded(planned.until) if planned.wait else None,
            ends_at=started + planned.wait if planned.wait else None,
            expires=expires,
            events=[["passed", "", each.send[0]] for each in WORKFLOW.steps[:step]],
        )
        steps = (fixed,)
    always = FixedStep(number=-1, messages={}, started_at=0) if more.pop("always", 0) else None
    state = RunState(
        always=always,
        steps=steps,
        receipts=dict(zip(ids, receipts, strict=False)),
        read=more.pop("read", False),
    )
    reach = {channel: more.pop(channel, Reach(["somewhere"])) for channel in WORKFLOW.channels}
    return Situation(
        workflow=WORKFLOW,
        state=state,
        reach=reach,
        messages=dict(zip(ids, messages, strict=False)),
        **{"now": START + timedelta(seconds=after)} | more,
    )


def waits(seconds, check_after=math.inf):
    return Waiting(START + timedelta(seconds=seconds), check_after)


def send(number, expires=True):
    return Send(number=number, expires=expires)


def comparable(action):
    if isinstance(action, PermanentFailure):
        return f"{'skipped' if isinstance(action, Skipped) else 'dead'}: {action.reason}"
    return action


IN_A_MINUTE = START + timedelta(minutes=1)
NOON = ("11:00-13:00",)
CASES = {
    "begins with the first step": ({}, send(PUSH)),
    "skips a step without an address": ({"push": NONE}, send(SMS)),
    "skips steps that are off or suppressed": ({"push": OFF, "sms": DEAD}, send(HOOK)),
    "a step without a usable successor does not expire": ({"push": NONE} | LAST, send(SMS, False)),
    "ends after the last step": ({"step": EMAIL}, Routed()),
    # until = "sent"
    "sent": ({"step": HOOK, "after": 5, "messages": [SENT]}, Routed()),
    "one of two sent": ({"step": HOOK, "after": 5, "messages": [FAILED, SENT]}, Routed()),
    "queued": ({"step": HOOK, "after": 10}, waits(62, 10)),
    "one of two failed": ({"step": HOOK, "after": 5, "messages": [FAILED, WAITING]}, waits(62, 5)),
    "failed": ({"step": HOOK, "after": 5, "messages": [FAILED]}, send(EMAIL, False)),
    "skipped": ({"step": HOOK, "after": 5, "messages": [State.SKIPPED]}, send(EMAIL, False)),
    "unknown is no failure": (
        {"step": HOOK, "after": 5, "messages": [State.UNKNOWN]},
        waits(60, 5),
    ),
    "unknown times out": (
        {"step": HOOK, "after": 60, "messages": [State.UNKNOWN]},
        send(EMAIL, False),
    ),
    "allows for a slow clock": ({"step": HOOK, "after": 61, "messages": [WAITING]}, waits(62, 61)),
    "times out": ({"step": HOOK, "after": 62, "messages": [WAITING]}, send(EMAIL, False)),
    "waits for a send in flight": (
        {"step": HOOK, "after": 99, "messages": [State.SENDING]},
        waits(99),
    ),
    "does not overtake a message that cannot expire": (
        {"step": HOOK, "after": 99, "messages": [WAITING], "expires": False},
        waits(159, 99),
    ),
    # until = "delivered"
    "sent is not delivered": ({"step": SMS, "after": 20, "messages": [SENT]}, waits(300, 20)),
    "delivered": ({"step": SMS, "messages": [SENT], "receipts": [True]}, Routed()),
    "delivered late": ({"step": SMS, "after": 999, "receipts": [True]}, Routed()),
    "delivered after an error": ({"step": SMS, "messages": [FAILED], "receipts": [True]}, Routed()),
    "undelivered": ({"step": SMS, "messages": [SENT], "receipts": [False]}, send(HOOK)),
    "no receipt": ({"step": SMS, "after": 300, "messages": [SENT]}, send(HOOK)),
    # until = "read"
    "read": ({"step": PUSH, "after": 5, "read": True}, Routed()),
    "read before the step": ({"read": True}, Routed()),
    "read, without a device": ({"read": True, "push": NONE}, Routed()),
    "read waits in full": ({"step": PUSH, "after": 5, "messages": [FAILED]}, waits(600)),
    "not read": ({"step": PUSH, "after": 600, "messages": [SENT]}, send(SMS)),
    "a read does not end a later step": (
        {"step": SMS, "after": 300, "messages": [SENT], "read": True},
        send(HOOK),
    ),
    # Quiet hours and expiry
    "quiet": ({"quiet": NOON}, waits(3600)),
    "quiet in another zone": ({"quiet": NOON, "zone": BERLIN}, send(PUSH)),
    "quiet before a fallback": ({"step": HOOK, "messages": [FAILED], "quiet": NOON}, waits(3600)),
    "quiet hours do not delay the end": (NOBODY | {"quiet": NOON}, "dead: unreachable"),
    "expires while quiet": ({"quiet": NOON, "expires_at": IN_A_MINUTE}, waits(60)),
    "expired": ({"after": 60, "expires_at": IN_A_MINUTE}, "dead: expired"),
    "expired with its message": (
        {"step": SMS, "after": 60, "messages": [State.SKIPPED], "expires_at": IN_A_MINUTE},
        "dead: expired",
    ),
    "expired after a send": (
        {"step": SMS, "after": 300, "messages": [SENT], "expires_at": IN_A_MINUTE},
        Routed(),
    ),
    # No step is left
    "no address": (NOBODY, "dead: unreachable"),
    "no address but the inbox": (NOBODY | {"always": True}, "dead: unreachable"),
    "opted out": (NOBODY | {"email": OFF}, "skipped: opted_out"),
    "opted out of everything": (dict.fromkeys(NOBODY, OFF_AND_NONE), "skipped: opted_out"),
    "opted out of an unknown address": (NOBODY | {"sms": OFF_AND_NONE}, "dead: unreachable"),
    "opted out of all but the inbox": (NOBODY | {"email": OFF, "always": True}, Routed()),
    "suppressed": (NOBODY | {"email": DEAD}, "dead: suppressed"),
    "invalid": (NOBODY | {"sms": TOO_LONG, "email": OFF}, "dead: invalid"),
    "a failed message has its own dead letter": (
        LAST | {"step": SMS, "messages": [FAILED]},
        Routed(),
    ),
    "a message that cannot expire goes on": (
        LAST | {"step": SMS, "after": 300, "messages": [WAITING], "expires": False},
        Routed(),
    ),
    "an expired message has no dead letter": (
        LAST | {"step": SMS, "after": 302, "messages": [WAITING]},
        "dead: unreachable",
    ),
}


@pytest.mark.parametrize(("given", "expected"), CASES.values(), ids=CASES)
def test_the_next_action(given, expected):
    assert comparable(route(situation(**given)).action) == expected


def test_the_events_explain_a_fallback():
    decision = route(situation(SMS, 300, [SENT], webhook=OFF, quiet=("12:00-14:00",), zone=BERLIN))
    assert [(each.kind, each.detail) for each in decision.events] == [
        ("fallback", "not delivered within 5m"),
        ("passed", "webhook skipped: opted out of orders"),
        ("held", "held for quiet hours until 14:00 Europe/Berlin"),
    ]


@pytest.mark.parametrize(
    ("quiet", "now", "until"),
    [
        ("22:00-07:00", "2027-03-27T21:00Z", "2027-03-28T05:00Z"),  # a night of 8 hours
        ("22:00-07:00", "2027-10-30T20:00Z", "2027-10-31T06:00Z"),  # a night of 10 hours
        ("22:00-02:30", "2027-10-30T20:00Z", "2027-10-31T00:30Z"),  # 02:30 happens twice
        ("22:00-02:30", "2027-10-31T01:10Z", "2027-10-31T01:30Z"),
        ("22:00-02:30", "2027-03-27T21:00Z", "2027-03-28T01:30Z"),  # 02:30 does not happen
    ],
)
def test_quiet_hours_follow_the_clock_changes_of_the_persons_zone(quiet, now, until):
    held = situation(quiet=(quiet,), zone=BERLIN, now=datetime.fromisoformat(now))
    assert route(held).action == Waiting(datetime.fromisoformat(until))


@pytest.mark.parametrize(
    ("given", "most", "end"),
    [({"quiet": ("12:00-21:00",)}, 18, 9 * 3600), ({"step": SMS, "messages": [SENT]}, 9, 300)],
)
def test_a_wait_takes_few_evaluations_and_ends_on_time(given, most, end):
    after, evaluations = 0, 0  # after the one that began the wait
    while isinstance(action := route(now := situation(after=after, **given)).action, Waiting):
        seconds = min((action.until - now.now).total_seconds(), action.check_after)
        after += delay_within(seconds, DEFAULT_RETRY_DELAYS)
        evaluations += 1
    assert evaluations <= most
    assert end <= after < end + 5


FALSE = Reach((), Cause.CONDITION, "its condition is false")
EXCLUDED = dict.fromkeys(NOBODY, FALSE)
SKIPPED_HOOK = {"step": HOOK, "messages": [State.SKIPPED], "email": NONE}


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ({"undecided": [PUSH, SMS], "quiet": NOON}, Ask(PUSH)),
        ({"undecided": [SMS], "quiet": NOON}, waits(3600)),
        ({"undecided": [SMS]}, Ask(SMS)),
        ({"undecided": [SMS], "sms": NONE}, Ask(SMS)),
        ({"undecided": [HOOK]}, send(PUSH)),
        ({"undecided": [EMAIL]} | NOBODY, Ask(EMAIL)),
        ({"undecided": [PUSH], "step": SMS, "messages": [FAILED]}, send(HOOK)),
        (EXCLUDED, "skipped: excluded"),
        (EXCLUDED | {"inbox": FALSE}, "skipped: excluded"),
        (EXCLUDED | {"inbox": OFF}, "skipped: opted_out"),
        (EXCLUDED | {"always": True}, Routed()),
        (EXCLUDED | {"always": True, "email": NONE}, "dead: unreachable"),
        (SKIPPED_HOOK | EXCLUDED, "dead: unreachable"),
        (SKIPPED_HOOK | {"unlisted": True}, "skipped: not_on_allowlist"),
        (SKIPPED_HOOK | {"unlisted": True, "always": True}, Routed()),
    ],
)
def test_conditions_are_asked_as_late_as_possible_and_exclusions_are_no_failures(given, expected):
    assert comparable(route(situation(**given)).action) == expected


def after_always(channel, *steps, **given):
    always = FixedStep(number=-1, messages={"a": [decoded(channel), "somewhere"]}, started_at=0)
    return replace(situation(**given), state=RunState(always=always, steps=steps))


@pytest.mark.parametrize(
    ("channel", "given", "expected"),
    [
        ("inbox", {"push": NONE}, send(PUSH)),
        ("inbox", {"push": Reach((), Cause.CHANNELS)}, send(PUSH)),
        ("inbox", {"push": FALSE, "sms": NONE}, send(HOOK)),
        ("inbox", {"push": NONE, "expires_at": START}, "dead: expired"),
        ("inbox", {"quiet": NOON}, waits(3600)),
        ("email", {"push": NONE}, send(SMS)),
        ("webhook", {"push": NONE}, send(SMS)),
    ],
)
def test_a_step_without_an_address_still_waits_for_the_inbox_item(channel, given, expected):
    assert comparable(route(after_always(channel, **given)).action) == expected


def test_a_run_that_has_only_its_inbox_item_is_no_dead_letter():
    waited = FixedStep(number=PUSH, messages={}, started_at=0, until="read", ends_at=1)
    assert route(after_always("inbox", waited, **NOBODY)).action == Routed()
    without_steps = Workflow(category="orders", always=["inbox"])
    assert route(replace(after_always("inbox"), workflow=without_steps)).action == Routed()


@pytest.mark.parametrize("state", [FAILED, State.UNDELIVERED])
def test_a_fallback_names_its_messages_and_passes_over_no_later_step(state):
    (event,) = route(situation(SMS, messages=[state], email=NONE)).events
    assert (event.ids, event.cause) == (["m0"], state)


def test_a_step_passes_over_only_its_own_unusable_channels():
    steps = [{"send": ["push"], "wait": "1m"}, {"send": ["sms", "email"]}]
    workflow = Workflow(category="orders", steps=steps)
    for push, passed in ((NONE, ["push", "sms"]), (Reach(["device"]), [])):
        events = route(replace(situation(push=push, sms=NONE), workflow=workflow)).events
        assert [each.channel for each in events] == passed


def test_a_run_without_a_step_says_why():
    assert route(situation(**NOBODY)).action.detail.startswith("push: no address; sms: no")
    assert route(situation(**SKIPPED_HOOK | EXCLUDED)).action.cause == Cause.NO_STEP_LEFT


def test_a_wait_below_every_delay_takes_the_shortest_queue():
    assert delay_within(0.5, [1, 5]) == 1


@pytest.mark.parametrize("kind", ["condition", "started"])
def test_only_passing_over_a_channel_rules_it_out(monkeypatch, kind):
    monkeypatch.setattr(FixedStep, "history", [HistoryEvent(kind, "", channel="sms")])
    assert route(situation(PUSH, 600, [SENT])).action == send(SMS)
