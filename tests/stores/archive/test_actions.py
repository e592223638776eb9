"""The list of who did what."""

from contextlib import closing

from sqlalchemy import select, update

from notify.batches.batch import Batch
from notify.batches.store import BatchStore
from notify.maintenance.upgrade.leftovers import mask_stored_names
from notify.stores.archive import DeadLetterStore, PrivacyStore
from notify.stores.archive.actions import list_actions, store_action
from notify.stores.archive.schema import ACTIONS


def test_the_consoles_actions_and_the_commands_are_one_list(archive_url: str) -> None:
    with (
        closing(DeadLetterStore(archive_url)) as store,
        closing(BatchStore(archive_url)) as batches,
        closing(PrivacyStore(archive_url)) as privacy,
    ):
        for name in ("by-console", "by-command"):
            replay = Batch(name=name, source={"replay": {}}, fingerprint="", rate=0, actor="bob")
            batches.add(replay)
        store_action(store, "Ann", "dead replay", "by-console", "")
        store.store_reveal("bob", "dead show 1", 1)
        privacy.record_erasure("sms +491701234567", "eve", 2, {})

        first, before = list_actions(store, limit=3)
        second, end = list_actions(store, limit=3, before=before)
        assert [(each.actor, each.action, each.subject) for each in first + second] == [
            ("eve", "privacy erase", "a person"),
            ("bob", "reveal", "dead show 1"),
            ("Ann", "dead replay", "by-console"),
            ("bob", "dead replay", "by-command"),
        ]
        assert end is None
        assert list_actions(store, limit=9, actor="ann", subject="by-")[0] == first[2:]
        assert list_actions(store, limit=9, actor="%")[0] == []

        store_action(store, "Ann", "cancel", "order-7", "")
        with store.writing() as connection:
            connection.execute(update(ACTIONS).values(at=1))
        assert len(list_actions(store, limit=1, actor="ann")[0]) == 2


def test_the_entries_of_an_earlier_release_lose_peoples_names(archive_url: str) -> None:
    entries = [
        ("person set", "--name Ada", "--name ***"),
        ("person set", "--name Ada -- Byron --sms *** --json", "--name *** --sms *** --json"),
        ("tenant set", "--name Acme", "--name Acme"),
    ]
    with closing(DeadLetterStore(archive_url)) as store:
        for action, detail, _ in entries:
            store_action(store, "bob", action, "***", f"command line {detail}")
        masked = {f"command line {each}" for *_, each in entries}
        assert {each.detail for each in list_actions(store, limit=9)[0]} == masked
        mask_stored_names(store)
        with store.reading() as connection:
            assert set(connection.scalars(select(ACTIONS.c.detail))) == masked
