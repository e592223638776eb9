"""``notify dead dismiss``, and which dead letters need attention. No server is needed."""

import json
from contextlib import closing
from datetime import UTC, datetime

import pytest

from notify.core.outcomes import Reason
from notify.stores.archive import DeadLetterFilter, DeadLetterStore
from notify.stores.archive.actions import list_actions
from tests.support.archive.dead_letters import dead, raw, replayed

REASONS = ("refused", "retries_exhausted", "cancelled", "suppressed", "endpoint_disabled")


@pytest.fixture
def store(archive_url, offline, monkeypatch):
    """One new letter for each reason, named after it, one without an id, and a replayed one."""
    monkeypatch.setenv("NOTIFY_ARCHIVE_URL", archive_url)
    with closing(DeadLetterStore(archive_url)) as opened:
        opened.create()
        now = datetime.now(UTC)
        letters = [dead(reason, reason=Reason(reason), dead_at=now) for reason in REASONS]
        opened.add([*letters, raw().evolve(dead_at=now), dead("shop:again", dead_at=now)])
        replayed(opened, 7)
        yield opened


def listed(offline, *options):
    letters = json.loads(offline("dead", "list", *options, "--json").out)["dead_letters"]
    return sorted(each["seq"] for each in letters)


def test_cancelled_and_suppressed_letters_need_no_attention_and_stay_open(store, offline):
    assert listed(offline, "--needs-attention") == [1, 2, 6]
    assert listed(offline, "--needs-attention", "--reason", "cancelled") == []
    assert listed(offline, "--needs-attention", "--state", "replayed") == []
    assert listed(offline, "--state", "open") == [1, 2, 3, 4, 5, 6]
    # Like any open letter, they are spared by a purge.
    assert json.loads(offline("dead", "purge", "--keep", "0", "--json").out)["letters"] == 1


def test_letters_are_dismissed_by_id_number_and_filter(store, offline):
    dry = offline("dead", "dismiss", "refused", "6")
    assert "2 would be dismissed; repeat with --yes" in dry.out
    assert listed(offline, "--state", "dismissed") == []

    done = offline(
        "dead", "dismiss", "refused", "6", "shop:again", "--yes", "--json", "--by", "ann"
    )
    by_reason = {"refused": 1, "unparseable": 1}
    assert json.loads(done.out) == {"done": True, "letters": 2, "by_reason": by_reason}
    assert listed(offline, "--needs-attention") == [2]
    assert "dismissed by an operator" in offline("dead", "show", "refused").out
    (entry,), _ = list_actions(store, limit=9, action="dismiss")
    assert (entry.actor[:3], entry.subject) == ("ann", "refused 6 shop:again")

    assert "1 dismissed" in offline("dead", "dismiss", "--needs-attention", "--yes").out
    assert "3 dismissed" in offline("dead", "dismiss", "--all", "--yes").out
    assert store.counts_by("state", DeadLetterFilter()) == {"dismissed": 6, "replayed": 1}
    assert json.loads(offline("dead", "purge", "--keep", "0", "--json").out)["letters"] == 7


def test_a_wrong_selection_dismisses_nothing(store, offline):
    for arguments, code, problem in (
        ((), 2, "say which dead letters"),
        (("1", "--all"), 2, "say which dead letters"),
        (("1", "nothing"), 1, "there is no dead letter 'nothing'"),
        (("again",), 1, "did you mean shop:again?"),
        (("--state", "replayed"), 1, "no open dead letter matches"),
        (("--channel", "email"), 1, "no open dead letter matches"),
    ):
        ran = offline("dead", "dismiss", *arguments, "--yes")
        assert (ran.code, problem in ran.err) == (code, True), arguments
    assert store.count(DeadLetterFilter(state="dismissed")) == 0
