"""Every change reaches the archive, and Redis is restored from there."""

from datetime import UTC, datetime, timedelta

import pytest
from sqlalchemy import text

from notify.archiver import changes as archiver
from notify.core.directory.changes import person_subject, suppression_subject
from notify.core.directory.person import person_key
from notify.errors import LedgerUnavailable
from notify.formats.recipients import hash_recipient
from notify.operations.change_log import erase_history, history
from notify.operations.restore import needs_restore, restore
from notify.operations.suppressions.importing import ImportedSuppression, import_suppressions
from notify.stores.directory.loss_watch import RestoreWatch
from notify.stores.directory.people import PersonUpdate
from notify.stores.losses.sync import PAGE
from tests.stores.directory.consent.site import Site

pytestmark = [pytest.mark.redis]

ADA, BO = "ada@example.com", "bo@example.com"
SUBJECT = suppression_subject("email", hash_recipient("email", ADA))


def suppress(site, address=ADA, reason="requested", **more):
    return site.suppressions.add(
        "email", address, reason=reason, source="operator", by="eve", **more
    )


def add_like_an_earlier_release(site, address):
    name, since = (
        hash_recipient("email", address),
        round(datetime.now(UTC).timestamp() * 1e6) + 2000,
    )
    fields = {"recipient": address, "reason": "opted_out", "source": "ses", "by": ""}
    site.redis.client.hset(f"{site.prefix}:b:email:{name}", mapping=fields | {"since": since})
    site.redis.client.zadd(f"{site.prefix}:b:email", {name: since})


def archived_text(site):
    with site.database.reading() as connection:
        return str(connection.execute(text("SELECT * FROM consent_changes")).all())


def update(site, **values):
    site.people.update(PersonUpdate(key=person_key("u1"), id="u1", **values), by="api:shop")


def fill(site):
    suppress(site)
    suppress(site, BO, scope="optional")
    suppress(site, "gone@example.com")
    site.suppressions.remove("email", "gone@example.com", by="eve")
    update(site, fields={"email": ADA, "language": "de"})
    site.people.set_preferences(person_key("u1"), {"news": {"email": False}}, by="recipient")
    update(site, register=["android:" + "t" * 140])


def test_each_change_has_its_time_and_author_before_and_after_it_is_archived(site):
    began = datetime.now(UTC) - timedelta(seconds=1)
    site.suppressions.add("email", ADA, reason="asked", source="api", by="shop", scope="optional")
    suppress(site)
    assert suppress(site) is None
    site.suppressions.remove("email", ADA, by="max")
    waiting = history(site, SUBJECT)
    site.archive()
    assert len(site.changes) == 0
    assert history(site, SUBJECT) == waiting
    assert [(each.action, each.by) for each in waiting] == [
        ("suppressed", "api:shop"),
        ("suppressed", "eve"),
        ("removed", "max"),
    ]
    assert all(began < each.at <= datetime.now(UTC) for each in waiting)


@pytest.mark.promise
def test_suppressions_people_and_preferences_come_back_after_a_flush(site):
    fill(site)
    site.archive()
    before = site.consent()
    site.flush()
    assert needs_restore(site)
    site.archive()
    assert site.consent() == before
    assert not needs_restore(site)
    assert site.ledger.restore.state().lost_at is None


def test_a_redis_from_a_backup_gets_later_additions_removals_and_erasures(site):
    fill(site)
    site.archive()
    suppress(site, "late@example.com")  # The backup has this in its log.
    put_back = site.back_up()
    site.suppressions.remove("email", ADA, by="eve")
    site.suppressions.erase("email", "late@example.com", by="eve")
    suppress(site, BO, "complaint")
    update(site, fields={"email": BO})
    site.archive()
    before = site.consent()
    put_back()
    site.archive()
    assert site.consent() == before
    assert "late@" not in archived_text(site)


def test_changes_during_a_loss_merge_with_what_is_restored(site):
    fill(site)
    site.archive()
    site.flush()
    site.change_sync.mark_lost()
    suppress(site, ADA, "unsubscribed", scope="optional")
    suppress(site, BO, "complaint")
    site.people.set_preferences(person_key("u1"), {"orders": {"sms": False}}, by="recipient")
    with pytest.raises(LedgerUnavailable, match="not restored"):
        site.suppressions.remove("email", "other@example.com")
    site.archive()
    assert [site.suppressions.get("email", each).scope for each in (ADA, BO)] == ["all", "all"]
    person = site.people.get("u1")
    assert person.addresses == {"email": ADA}
    assert {each.category for each in person.preferences} == {"news", "orders"}


@pytest.mark.parametrize("meanwhile", ["a write", "a flush"])
def test_a_restore_is_repeated_if_redis_changes_under_it(site, monkeypatch, meanwhile):
    fill(site)
    site.archive()
    site.flush()
    suppress(site, "new@example.com")
    settle = site.change_sync.settle

    def interrupted(*arguments, **values):
        monkeypatch.undo()
        if meanwhile == "a flush":
            site.flush()
        update(site, fields={"language": "fr"})
        return settle(*arguments, **values)

    monkeypatch.setattr(site.change_sync, "settle", interrupted)
    site.archive()
    person = site.people.get("u1")
    assert (person.language, person.addresses) == ("fr", {"email": ADA})
    assert site.suppressions.get("email", "new@example.com")


def test_an_archiver_that_dies_after_its_commit_causes_no_wait_and_no_second_row(site, monkeypatch):
    suppress(site)
    site.archive()
    site.suppressions.remove("email", ADA, by="eve")
    with monkeypatch.context() as dying:
        dying.setattr(site.change_sync, "settle", lambda *_, **__: True)
        site.keeper.step()
    assert not needs_restore(site)
    monkeypatch.setattr(site.change_sync, "mark_lost", pytest.fail)
    site.archive()
    assert [each.action for each in history(site, SUBJECT)] == ["suppressed", "removed"]


def test_notifications_wait_until_the_last_page_is_restored(site):
    addresses = [f"u{n}@example.com" for n in range(2 * PAGE + 1)]
    notes = {"channel": "email", "reason": "moved", "source": "import", "by": ""}
    rows = (
        ImportedSuppression(recipient=each, recipient_key=hash_recipient("email", each), **notes)
        for each in addresses
    )
    import_suppressions(site.suppressions, rows)
    site.archive()
    site.flush()
    progress = []
    for _ in range(3):
        site.keeper.step()
        progress.append((site.suppressions.count("email"), site.ledger.restore.state().waiting))
    assert progress == [(PAGE, True), (2 * PAGE, True), (2 * PAGE + 1, False)]
    pages = site.change_sync.suppressions("email", None)
    assert len({each for page in pages for each in page}) == len(addresses)


def test_suppressions_of_an_earlier_release_are_copied_once_also_while_it_still_runs(site):
    add_like_an_earlier_release(site, ADA)
    suppress(site, "new@example.com")
    site.archive()
    now = [0.0]
    copier = archiver.Copier(site.change_sync, site.database, lambda: now[0])
    for address in (BO, None):
        while copier.step():
            site.archive()
        now[0] += 11
        if address:
            add_like_an_earlier_release(site, address)
    site.copy()
    assert [(each.action, each.set["source"]) for each in history(site, SUBJECT)] == [
        ("copied", "ses")
    ]
    assert archived_text(site).count("copied") == 2
    before = site.consent()
    site.flush()
    site.archive()
    assert site.consent() == before


def test_a_restore_keeps_what_an_earlier_release_has_added_since(site):
    suppress(site)
    site.suppressions.remove("email", ADA)
    site.archive()
    site.flush()
    add_like_an_earlier_release(site, ADA)
    site.archive()
    assert site.suppressions.get("email", ADA)


def test_an_archive_that_is_older_than_redis_is_filled_again(site, tmp_path):
    fill(site)
    site.archive()
    before, watch = site.consent(), RestoreWatch(site.redis, prefix=site.prefix)
    watch.check()
    archive = site.settings.archive.model_copy(update={"url": f"sqlite:///{tmp_path}/new.sqlite3"})
    with Site(site.settings.model_copy(update={"archive": archive})) as replaced:
        replaced.copy()
        assert not watch.check()
        replaced.flush()
        replaced.archive()
    assert site.consent() == before


def test_the_wait_ends_if_the_archive_has_nothing_to_restore(site):
    watch = site.ledger.restore
    watch.seen = 7
    assert watch.check()
    site.archive()
    assert not watch.check()


def test_without_an_archiver_nothing_ever_waits(site):
    suppress(site)
    erase_history(site)
    assert not site.ledger.restore.check()
    site.flush()
    assert not site.ledger.restore.check()


def test_the_command_restores_keys_that_were_deleted_by_hand(site):
    fill(site)
    site.archive()
    before = site.consent()
    site.redis.client.delete(*before)
    restore(site)
    assert site.consent() == before
    assert not site.ledger.restore.check()


@pytest.mark.promise
@pytest.mark.parametrize("lost", [False, True])
def test_erasing_leaves_only_the_opt_outs_under_their_digests(site, lost):
    fill(site)
    site.archive()
    update(site, fields={"zone": "Europe/Berlin"})
    site.people.mark_erased(person_key("u1"), by="max")
    site.people.erase(person_key("u1"), by="max")
    if lost:
        site.archive()
        site.flush()
    for address in (ADA, "gone@example.com", "never@example.com"):
        site.suppressions.erase("email", address, by="max")
    erase_history(site)

    stored = archived_text(site)
    gone = hash_recipient("email", "gone@example.com"), hash_recipient("email", "never@example.com")
    assert [each for each in (ADA, "gone@", "Berlin", "ttttt", *gone) if each in stored] == []
    assert len(site.changes) == 0
    for subject in (SUBJECT, person_subject(person_key("u1"))):
        assert [(each.action, each.by) for each in history(site, subject)] == [("erased", "max")]
    site.flush()
    site.archive()
    assert site.suppressions.get("email", ADA).recipient == "erased"
    assert site.suppressions.get("email", "never@example.com") is None
    assert site.people.get("u1").preference("news", "email").enabled is False
