"""``archive.keep_less``: a shorter retention for some dead letters."""

import json
from contextlib import closing
from datetime import UTC, datetime, timedelta

from notify import load_settings
from notify.core.deadletter import DeadLetter
from notify.stores.archive import DeadLetterFilter, DeadLetterStore
from tests.support.cli.running import offline  # noqa: F401
from tests.support.configs import problems

CONFIG = """
[archive]
keep_open = "8d"
[[archive.keep_less]]
reason = "suppressed"
keep = "10d"
[[archive.keep_less]]
reason = "refused"
channel = "email"
keep = "20d"
"""
# Channel, reason and age in days.
DELETED = [("sms", "suppressed", 11), ("email", "suppressed", 11), ("email", "refused", 21)]
KEPT = [("sms", "suppressed", 9), ("email", "refused", 19), ("sms", "refused", 900)]


def test_only_the_selected_dead_letters_are_deleted_early(offline, tmp_path):  # noqa: F811
    (tmp_path / "notify.toml").write_text(CONFIG)
    with closing(DeadLetterStore(load_settings().archive.url)) as store:
        store.create()
        store.add([letter(*each) for each in DELETED + KEPT])
        ran = offline("dead", "purge", "--yes", "--json")
        assert (ran.code, ran.err) == (0, "")
        assert json.loads(ran.out)["by_reason"] == {"suppressed": 2, "refused": 1}
        assert {row.letter.id for row in store.find(DeadLetterFilter())} == {
            letter(*x).id for x in KEPT
        }


def test_a_rule_must_select_something(tmp_path):
    assert problems(tmp_path, {"notify.toml": '[[archive.keep_less]]\nkeep = "10d"'}) == [
        "notify.toml: archive.keep_less.0: needs a reason or a channel;"
        " for all dead letters set archive.keep"
    ]


def letter(channel, reason, days):
    return DeadLetter(
        id=f"{channel}-{reason}-{days}",
        channel=channel,
        reason=reason,
        dead_at=datetime.now(UTC) - timedelta(days=days),
    )
