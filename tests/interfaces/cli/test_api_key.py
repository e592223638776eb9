"""``notify api-key``, and the file that it writes."""

import json
import os
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from notify.batches import Batch
from notify.batches.store import BatchStore
from notify.config import load_settings
from notify.config.api_keys import find_key
from notify.operations.api_keys import create_key
from tests.support.cli.running import Ran

pytestmark = pytest.mark.essential

CREATE = "api-key", "create", "shop"


def keys_file() -> Path:
    return Path(os.environ["NOTIFY_CONFIG"], "api-keys.toml")


def test_a_key_is_shown_once_and_its_successor_may_do_the_same(offline: Callable[..., Ran]) -> None:
    keys_file().write_text("# Ask Ada.\n")
    old = offline(*CREATE, "--scope", "send", "--rate", "5/s", "--expires", "1d").out.strip()
    _, _, id, secret = old.split("_")
    assert secret not in keys_file().read_text() + offline("api-key", "list").out
    new = offline(*CREATE, "--like", id).out.strip()
    assert [offline("api-key", "revoke", each).code for each in (new, id, id)] == [2, 0, 1]
    (left,) = json.loads(offline("api-key", "list", "--json").out)
    assert (left["rate"], left["priorities"], left["expires"]) == ("5/s", ["normal"], None)
    keys = load_settings().api_keys
    assert find_key(keys, new) and not find_key(keys, old)
    assert keys_file().read_text().startswith("# Ask Ada.\n")


def test_new_test_keys_are_isolated_and_earlier_ones_are_not(offline):
    earlier_id, earlier = create_key(keys_file().parent, name="shop", scopes=["read"], test=True)
    new = offline(*CREATE, "--scope", "read", "--test").out.strip()
    rotated = offline(*CREATE, "--like", earlier_id).out.strip()
    live = offline(*CREATE, "--scope", "read").out.strip()
    keys = [find_key(load_settings().api_keys, each) for each in (earlier, new, rotated, live)]
    assert [key.isolated for key in keys] == [False, True, True, False]


@pytest.mark.parametrize(
    ("arguments", "named"),
    [
        ("status", "name: is reserved"),
        ("shop:eu", "name: must be"),
        ("shop --rate fast", "rate: must be"),
        ("shop --expires 99999999d", "--expires: "),
        ("shop --callback none", "--callback: "),
        ("shop --template none", "template: "),
    ],
)
def test_a_wrong_option_is_named(offline: Callable[..., Ran], arguments: str, named: str) -> None:
    ran = offline("api-key", "create", "--scope", "send", *arguments.split())
    assert (ran.code, ran.out, keys_file().exists()) == (2, "", False)
    assert named in ran.err


def test_a_new_application_cannot_take_the_name_of_a_batch(offline):
    assert offline(*CREATE, "--scope", "send").code == 0
    assert not keys_file().with_name("archive.sqlite3").exists()
    with closing(BatchStore(os.environ["NOTIFY_ARCHIVE_URL"])) as batches:
        batches.create()
        for name in ("billing", "shop"):
            batches.add(Batch(name=name, rate=1, total=1))
    before = keys_file().read_text()
    ran = offline("api-key", "create", "billing", "--scope", "read")
    assert (ran.code, ran.out, keys_file().read_text()) == (2, "", before)
    assert 'a batch is named "billing"' in ran.err
    # An application that exists can still rotate its key.
    assert offline(*CREATE, "--scope", "send").code == 0
    assert offline("api-key", "create", "bill", "--scope", "read").code == 0


def test_a_key_is_created_with_a_warning_while_the_archive_is_down(offline, monkeypatch):
    monkeypatch.setenv("NOTIFY_ARCHIVE_URL", "postgresql://notify@127.0.0.1:1/notify")
    ran = offline(*CREATE, "--scope", "send")
    assert ran.code == 0 and find_key(load_settings().api_keys, ran.out.strip())
    assert 'cannot check whether a batch is named "shop"' in ran.err


def test_an_error_in_the_file_stops_no_channel_and_no_other_key(
    offline: Callable[..., Ran],
) -> None:
    key = offline(*CREATE, "--scope", "send").out.strip()
    keys_file().write_text(keys_file().read_text() + '[Ab12Cd34]\nname = "other"\n')
    assert "api-keys.toml: Ab12Cd34.sha256: is required" in offline("config", "check").err
    assert find_key(load_settings().api_keys, key)
    keys_file().write_text("[broken")
    assert load_settings().channel("sms")
    assert (offline(*CREATE, "--scope", "send").code, keys_file().read_text()) == (3, "[broken")


@pytest.mark.parametrize("limit", [("--channel", "sms"), ("--rate", "6/m"), ()])
def test_limits_that_do_not_cover_the_scope_people_are_pointed_out(offline, limit):
    ran = offline("api-key", "create", "shop", "--scope", "people", *limit)
    assert (ran.code, "limit only sending" in ran.err) == (0, bool(limit))
