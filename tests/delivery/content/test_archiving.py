"""The archiver's part on both databases: erasures at any moment, expiry, the budget and backups."""

import os
import sqlite3
import subprocess
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from uuid import uuid4

import pytest

from notify import People
from notify.archiver import content as archiver_content
from notify.archiver.content import ContentArchive
from notify.core.directory.person import person_key
from notify.core.time.times import micros
from notify.lookup.content import content_of_record
from notify.maintenance.recovery.archive import reconcile_archive
from notify.maintenance.recovery.backup.postgresql import POSTGRESQL_DUMP, _fitting, dump_postgresql
from notify.maintenance.recovery.backup.sqlite import SQLITE_COPY, copy_sqlite
from notify.operations.change_log import erase_history
from notify.operations.privacy.personal_data import PersonalData
from notify.operations.privacy.subject import parse_person
from notify.runtime.telemetry.metrics import ArchiverMetrics
from notify.stores import Stores
from tests.support.archive.content_copies import copies_of, dropped, finished, sent, stored_form
from tests.support.archive.databases import on_postgresql, on_sqlite
from tests.support.configs import load
from tests.support.directory.erasing import EMAIL, NUMBER, OTHER, erase, record

pytestmark = pytest.mark.redis

MAIN = """
broker.management_url = "http://127.0.0.1:1"
redis = {{ url = "{}", prefix = "t{}" }}
archive = {{ url = "{}", content_budget = 1048576 }}
"""
TO_BO = {"channel": "email", "recipient": "bo@example.com", "subject": "Invoice"}


class Site:
    def __init__(self, stores, data):
        self.stores, self.data, self.metrics = stores, data, ArchiverMetrics()
        self.archive = ContentArchive(stores, self.metrics)

    def record(self, *envelopes):
        records = [
            replace(record(n.id, n.channel, n.recipient, n.labels), created_at=each.first_queued)
            for each in envelopes
            for n in [each.notification]
        ]
        self.stores.records.add(records)
        return records

    def keep(self, *envelopes):
        self.archive.add([copies_of(*envelopes)])
        return self.record(*envelopes)

    def ids(self):
        return sorted(each.notification["id"] for _, each in self.stores.content.contents())


@pytest.fixture
def site(archive_url, redis_url, tmp_path, monkeypatch):
    monkeypatch.setattr(archiver_content, "_RECORD_MICROS", -1_000_000)
    settings = load(tmp_path, {"notify.toml": MAIN.format(redis_url, uuid4().hex[:8], archive_url)})
    with Stores(settings) as stores, PersonalData(settings) as data:
        yield Site(stores, data)


def to_ada():
    """A message for each way in which Ada can be an addressee."""
    return [
        sent("own", "email", EMAIL, subject="Invoice", bcc=["boss@example.com"]),
        sent("number", recipient=NUMBER),
        sent("run", recipient=OTHER, labels={"notify.person": person_key("ada")}),
        sent("item", "inbox", "ada"),
        sent("cc", **TO_BO, cc=[f"Ada <{EMAIL}>"]),
        sent("bcc", **TO_BO, bcc=[EMAIL]),
        sent("finished", **TO_BO, mime=stored_form(finished(f"bo@example.com, {EMAIL}"))),
    ]


@pytest.fixture
def ada(site):
    return People.on(site.stores, by="shop").put("ada", sms=NUMBER, email=EMAIL)


def test_a_copy_is_stored_once_and_shown_only_with_its_own_record(site):
    first = sent("a")
    assert site.archive.add([copies_of(first), None, copies_of(first)]) == 1
    assert site.archive.add([copies_of(first)]) == 0
    (own,) = site.record(first)
    assert content_of_record(own, site.stores).notification == first.notification.to_dict()
    later = own.created_at + timedelta(days=8)
    for other in ({"created_at": later}, {"generation": 2}, {"recipient_key": "0" * 32}):
        assert content_of_record(replace(own, **other), site.stores) is None
    assert dropped(site.metrics) == {"unreadable": 1}


def test_an_erasure_deletes_what_any_addressee_got_and_what_mentions_them(site, ada):
    site.keep(*to_ada(), sent("mention", **TO_BO, body=f"Ask\n{EMAIL}"), sent("other", **TO_BO))
    report = site.data.find(parse_person("person:ada"))
    assert (report.json_report["content"], report.texts["kept_content"]) == (7, 1)
    exported = site.data.export(report)["kept_content"]
    assert sorted(each["id"] for each in exported) == ["item", "number", "own", "run"]
    assert {each["body"] for each in exported} == {"A secret"}
    assert "boss" not in str(exported)
    assert erase(site.data, "person:ada").counts["content"] == 7
    assert site.ids() == ["other"]


@pytest.mark.parametrize("moment", ["before", "between the check and the insert"])
def test_an_erasure_overtakes_copies_on_their_way(site, ada, moment, monkeypatch):
    copies, insert = copies_of(*to_ada(), sent("other", **TO_BO)), site.stores.content.add

    def erase_then_insert(copies):
        People.on(site.stores, by="shop").erase("ada")
        return insert(copies)

    if moment == "before":
        erase_then_insert([])
    else:
        monkeypatch.setattr(site.stores.content, "add", erase_then_insert)
    site.archive.add([copies])
    assert (site.ids(), dropped(site.metrics)) == (["other"], {"erased": 7})


@on_sqlite
def test_what_is_sent_after_an_erasure_is_kept(site, ada):
    erase(site.data, "person:ada")
    now = datetime.now(UTC) + timedelta(seconds=1)
    new = sent("new").notification.evolve(created_at=now)
    site.keep(sent("new").evolve(notification=new, first_queued=now))
    assert site.ids() == ["new"]


@on_sqlite
@pytest.mark.parametrize("then", ["recover", "only the archiver starts"])
def test_a_restored_snapshot_does_not_bring_erased_content_back(site, ada, then, tmp_path):
    records = site.keep(*to_ada(), sent("other", **TO_BO))
    erase_history(site.stores)
    with (
        closing(sqlite3.connect(site.stores.database.url.database)) as live,
        closing(sqlite3.connect(tmp_path / "snapshot")) as snapshot,
    ):
        live.backup(snapshot)
        erase(site.data, "person:ada")
        snapshot.backup(live)
    assert len(site.ids()) == 8
    assert [each.id for each in records if content_of_record(each, site.stores)] == ["other"]
    if then == "recover":
        assert [*reconcile_archive(site.stores, apply=True, examined=lambda _: None)]
    else:
        ContentArchive(site.stores, site.metrics).sweep()
    assert site.ids() == ["other"]


def test_the_sweep_deletes_what_has_expired_or_has_no_record(site):
    envelopes = [sent(id) for id in ("kept", "expired", "orphan")]
    kept, expired, orphan = copies_of(*envelopes)
    site.archive.add([[kept, expired._replace(expires_at=micros(datetime.now(UTC))), orphan]])
    records = site.record(*envelopes[:2])
    assert content_of_record(records[1], site.stores) is None
    site.archive.sweep()
    assert (site.ids(), dropped(site.metrics)) == (["kept"], {"no_record": 1})


@on_sqlite
def test_a_copy_is_no_orphan_while_its_record_may_wait_in_redis(site, monkeypatch):
    site.archive.add([copies_of(sent("early"))])
    an_hour_ago = datetime.now(UTC) - timedelta(hours=1)
    monkeypatch.setattr(site.stores.stream, "oldest", lambda: an_hour_ago)
    site.archive.sweep()
    assert site.ids() == ["early"]


def test_the_budget_deletes_only_as_many_of_the_oldest_as_it_must(site):
    large = [sent(f"n{n}", **TO_BO, body=os.urandom(250_000).hex()) for n in range(6)]
    site.keep(*large[:5])
    assert (site.ids(), dropped(site.metrics)) == (["n2", "n3", "n4"], {"over_budget": 2})
    with site.stores.database.writing() as connection:  # as a backup does
        connection.exec_driver_sql("DELETE FROM kept_content")
    ContentArchive(site.stores, site.metrics).add([copies_of(large[5])])
    assert site.ids() == ["n5"]


@on_sqlite
def test_a_backup_of_sqlite_has_no_byte_of_content(site, tmp_path):
    site.archive.add([copies := copies_of(sent("a"))])
    (tmp_path / "backup").mkdir()
    copy_sqlite(Path(site.stores.database.url.database), tmp_path / "backup")
    assert copies[0].content not in (tmp_path / "backup" / SQLITE_COPY).read_bytes()
    assert site.ids() == ["a"]


@on_postgresql
def test_a_backup_of_postgresql_has_the_table_without_its_rows(site, archive_url, tmp_path):
    site.keep(sent("a"))
    dump_postgresql(archive_url, tmp_path, pytest.fail)
    command = _fitting("pg_restore", archive_url), "--file=-", tmp_path / POSTGRESQL_DUMP
    script = subprocess.check_output(command, text=True)
    assert "CREATE TABLE public.kept_content" in script
    assert ("COPY public.notifications " in script, "COPY public.kept_content" in script) == (
        True,
        False,
    )
