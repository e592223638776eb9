"""The result of a run, its cause, and the ids that need attention, as a table."""

from datetime import UTC, datetime, timedelta

import pytest

from notify.core.lifecycle.record import Result, State
from notify.core.workflows.history import ALWAYS, HistoryEvent
from notify.core.workflows.results import MemberStatus, RunFacts, judge_run, without_record


def outcome(id, text):
    """Reads "STATE REASON CODE" or "sent until STATE". The state "gone" means no record."""
    if " until " in text:
        return MemberStatus(id, State.SENT, until=text.split()[-1])
    state, *rest = text.split()
    return MemberStatus(id, None if state == "gone" else State(state), *rest)


def run(*steps, own="routed", always=None, passed="", lacks=None, note=None, id="run", **more):
    """The steps' messages are m0, m1 and so on. ``lacks`` is the obstacle of an ``always``."""
    messages = {f"m{n}": (n, text) for n, text in enumerate(steps)}
    messages |= {"always": (ALWAYS, always)} if always else {}
    obstacles = [*enumerate(passed.split()), *([(ALWAYS, lacks)] if lacks else [])]
    history = [
        HistoryEvent("held", "", cause="quiet_hours"),
        *(HistoryEvent("passed", "", cause=c, step=n, channel=f"c{n}") for n, c in obstacles),
        *(HistoryEvent("message", "", m, step=n, channel=m) for m, (n, _) in messages.items()),
        *([HistoryEvent("note", "", cause=note)] if note else []),
    ]
    outcomes = {m: outcome(m, text) for m, (_, text) in messages.items()}
    return RunFacts(outcome(id, own), history, outcomes, **more)


def leaving_out(item, cause, first, second):
    """A digest that has left out an item between its two steps."""
    digest = run(first, second, id="digest")
    digest.history.insert(2, HistoryEvent("note", "", item, cause))
    return digest


REFUSED, OFF, NOBODY = "failed recipient_refused", "skipped opted_out", "failed unreachable"
CASES = [
    (run("sent"), "reached", ""),
    (run(REFUSED, "delivered"), "reached", ""),
    (run("skipped already_read"), "reached", ""),
    (run(REFUSED, note="read"), "reached", ""),
    (run("sent", own="waiting"), "pending", ""),
    (run(REFUSED, "queued"), "pending", ""),
    (run("sent until delivered"), "unknown not_confirmed", "run"),
    (run(REFUSED, "sent until delivered"), "unknown not_confirmed", "m0 run"),
    (run("unknown unknown_outcome"), "unknown unknown_outcome", "m0"),
    (run("failed expired", "failed capped", REFUSED), "missed recipient_refused", "m0 m1 m2"),
    (run("failed capped"), "missed capped", "m0"),
    (run("undelivered"), "missed undelivered", "m0"),
    (run("skipped unreachable"), "missed unreachable", "m0"),
    (run("skipped expired"), "missed expired", "run"),
    (run(REFUSED, OFF), "missed recipient_refused", "m0"),
    (run("failed suppressed"), "missed suppressed", "m0"),
    (run(f"{REFUSED} opted_out"), "missed recipient_refused", "m0"),
    # Held back on purpose
    (run("failed suppressed opted_out"), "not_wanted opted_out", ""),
    (run(OFF, OFF, "skipped left_topic"), "not_wanted left_topic", ""),
    (run(REFUSED, "cancelled"), "not_wanted cancelled", ""),
    (run(OFF, "cancelled", REFUSED), "missed recipient_refused", "m2"),
    (run(REFUSED, own="cancelled", passed="invalid"), "not_wanted cancelled", ""),
    (run(REFUSED, note="all_unwanted"), "not_wanted cancelled", ""),
    (run(own="skipped left_topic", passed="blocked"), "not_wanted left_topic", ""),
    (run(own=OFF), "not_wanted opted_out", ""),
    (run(passed="no_address switched_off"), "not_wanted opted_out", ""),
    # Without a message
    (run(own=OFF, passed="blocked"), "missed blocked", "run"),
    (run(own="failed expired", passed="no_address"), "missed expired", "run"),
    (run(own=NOBODY, passed="no_address switched_off"), "missed no_address", "run"),
    (run(own="failed unsupported", passed="no_address"), "missed unsupported", "run"),
    (run(own=NOBODY), "missed unreachable", "run"),
    (run(passed="no_address no_address suppressed"), "missed suppressed", "run"),
    (run("sent", passed="invalid"), "reached", "run"),
    (run("sent", passed="blocked no_address"), "reached", ""),
    # Messages outside the steps
    (run(always="sent"), "reached", ""),
    (run(always="sent", lacks="no_address"), "reached", ""),
    (run(OFF, always="sent", passed="condition opted_out"), "reached", ""),
    (run(own=OFF, always="sent"), "reached", ""),
    (run(own="failed expired", always="sent"), "missed expired", "run"),
    (run(own="skipped left_topic", always="sent"), "not_wanted left_topic", ""),
    (run(always="sent", passed="no_address"), "missed no_address", "run"),
    (run(REFUSED, always="sent"), "missed recipient_refused", "m0"),
    (run("sent", always=REFUSED), "reached", "always"),
    (run("sent", always="failed suppressed"), "reached", ""),
    (run(own=NOBODY, lacks="no_address"), "missed no_address", "run"),
    (run(OFF, lacks="blocked"), "not_wanted opted_out", ""),
    # Records that are gone
    (run(), "", ""),
    (run("skipped"), "", ""),
    (run(REFUSED, "gone"), "", "m0"),
    (run("gone", own="skipped erased"), "not_wanted erased", ""),
    (run("sent until delivered", own="skipped erased"), "unknown not_confirmed", ""),
    (run("gone", stored=(Result.REACHED, None)), "reached", ""),
    (run("gone", stored=(Result.PENDING, None)), "", ""),
    (run("sent", stored=(Result.MISSED, "expired")), "reached", ""),
    # Items of digests
    (run(digest=run("sent", id="digest")), "reached", ""),
    (run(digest=run(own="waiting", id="digest")), "pending", ""),
    (run(digest=run(own="gone", id="digest")), "", ""),
    (run(digest=run(own=NOBODY, id="digest")), "missed unreachable", "digest"),
    (run(own="cancelled", digest=run("sent", id="digest")), "not_wanted cancelled", ""),
    (run(own="skipped erased", digest=run("sent", id="digest")), "not_wanted erased", ""),
    (run(digest=leaving_out("run", "items_unwanted", REFUSED, "sent")), "not_wanted cancelled", ""),
    (run(digest=leaving_out("run", "items_unwanted", "sent", REFUSED)), "reached", ""),
    (run(digest=leaving_out("run", "items_read", REFUSED, REFUSED)), "reached", ""),
    (run(digest=leaving_out("other", "items_read", OFF, "failed capped")), "missed capped", "m1"),
]


@pytest.mark.parametrize(("facts", "result", "concerns"), CASES)
def test_a_run_is_judged(facts, result, concerns):
    found = judge_run(facts)
    assert " ".join(filter(None, (found.result, found.cause))) == result
    assert " ".join(found.concerns) == concerns


@pytest.mark.parametrize(
    ("days", "stored", "state"),
    [
        (1, None, "queued"),
        (0, Result.PENDING, "queued"),
        (-1, None, None),
        (1, Result.MISSED, None),
    ],
)
def test_a_message_without_a_record_is_queued_unless_the_record_may_be_gone(days, stored, state):
    kept_since = datetime(2027, 3, 1, tzinfo=UTC)
    ages = {"a": -9, "m": days, "z": -9}
    history = [
        {"code": f"run:{id}", "at": (kept_since + timedelta(n)).isoformat()}
        for id, n in ages.items()
    ]
    assert without_record("run:m", history, kept_since, stored).state == state
