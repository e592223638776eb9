"""The inbox's table, on SQLite and on PostgreSQL."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import timedelta

import pytest
from sqlalchemy import event

from notify.core.directory.person import person_key
from notify.core.workflows.inbox import InboxPart
from notify.errors import InvalidInput
from notify.stores.archive.copying import copy_archive
from notify.stores.archive.inbox import InboxStore
from tests.support.archive.inbox_items import NOW, ids, new_item

pytestmark = pytest.mark.essential

ADA, BO = person_key("ada"), person_key("bo")


@pytest.fixture
def store(archive_url):
    with closing(InboxStore(archive_url)) as opened:
        yield opened


def test_an_id_is_stored_once_and_a_copy_does_not_make_it_unread(store):
    first = new_item("a", title="Grüße 😎", link="/a", data={"n": [1, None]}, category="c", run="r")
    assert store.add([first, first, new_item("b", age=1)]) == 2
    assert store.get(ADA, "a") == first.item
    store.mark(ADA, ["a"], NOW)
    assert store.add([new_item("a", body="A copy")]) == store.add([]) == 0
    page = store.page(ADA, "current", limit=10)
    assert (ids(page), page.unread, page.items[0].body) == (["a", "b"], 1, "Hi")


def test_a_tenants_part_can_include_the_items_without_a_tenant(store):
    store.add([new_item(str(each), age=n, tenant=each) for n, each in enumerate(("a", "b", None))])
    for part, wanted in ((InboxPart("a"), ["a"]), (InboxPart("a", True), ["a", "None"])):
        page = store.page(ADA, "current", limit=9, part=part)
        assert (ids(page), page.unread) == (wanted, len(wanted))


def test_two_archivers_store_the_same_items_once(store):
    items = [new_item(f"n{n}") for n in range(300)]
    with ThreadPoolExecutor(2) as pool:
        assert sum(pool.map(store.add, (items, items[::-1]))) == 300


def test_pages_have_each_item_once_while_the_inbox_changes(store):
    # Pairs of items have the same time, and their ids sort differently by bytes and in English.
    store.add([new_item(f"{letter}{age}", age=age) for age in range(1, 4) for letter in "aB"])
    first = store.page(ADA, "current", limit=3)
    store.add([new_item("newer")])
    store.mark(ADA, ["a2"], NOW, archive=True)
    second = store.page(ADA, "current", limit=3, cursor=first.next)
    assert (ids(first), ids(second), second.next) == (["a1", "B1", "a2"], ["B2", "a3", "B3"], None)


def test_a_malformed_cursor_is_refused(store):
    for cursor in ("", "7", "x.a", "-1.a", "1.a\x00", "9" * 30 + ".a"):
        with pytest.raises(InvalidInput, match="cursor"):
            store.page(ADA, "current", limit=1, cursor=cursor)


def test_marking_keeps_the_first_time_and_reaches_only_that_inbox(store):
    store.add([new_item("a"), new_item("b"), new_item("c"), new_item("a", "bo")])
    later = NOW + timedelta(hours=1)
    assert [store.mark(ADA, ["a", "unknown"], at) for at in (NOW, later)] == [1, 0]
    assert [store.mark(ADA, ["a", "b"], later, archive=True) for _ in range(2)] == [2, 0]
    archived = store.page(ADA, "archived", limit=10).items
    assert [(e.id, e.read_at, e.archived_at) for e in archived] == [
        ("b", later, later),
        ("a", NOW, later),
    ]
    for view in ("current", "unread"):
        assert ids(store.page(ADA, view, limit=10)) == ["c"]
    assert store.page(BO, "current", limit=0).unread == 1


def test_erasing_removes_all_items_of_one_person(store):
    store.add([new_item("a"), new_item("b"), new_item("a", "bo")])
    store.mark(ADA, ["a"], NOW, archive=True)
    assert [each.id for each in store.all_items(ADA)] == ["b", "a"]
    assert store.erase(ADA) == 2
    assert (store.all_items(ADA), len(store.all_items(BO))) == ([], 1)


def test_purging_removes_old_items_in_several_transactions(store):
    store.add([new_item("new"), *(new_item(f"old-{n}", age=100) for n in range(4100))])
    before = NOW - timedelta(seconds=50)
    assert store.purge(before, stop=lambda: True) == 2000
    assert store.purge(before) == 2100
    assert [each.id for each in store.all_items(ADA)] == ["new"]


def test_a_copy_of_the_archive_has_the_items(store, tmp_path, postgres):
    store.add([new_item("a", data={"n": 1}, run="r"), new_item("b")])
    store.mark(ADA, ["a"], NOW, archive=True)
    with postgres.database() as other:
        url = other if store.dialect == "sqlite" else f"sqlite:///{tmp_path}/copy"
        with closing(InboxStore(url)) as copy:
            assert copy_archive(store, copy, lambda *_: None)["inbox_items"] == 2
            assert copy.all_items(ADA) == store.all_items(ADA)


def plans_of(store, call):
    """The query plan of each statement about the inbox that ``call`` executes."""
    statements = []

    def note(connection, cursor, statement, parameters, *_):
        if "inbox_items" in statement:
            statements.append((statement, parameters))

    event.listen(store._engine, "before_cursor_execute", note)
    call()
    event.remove(store._engine, "before_cursor_execute", note)
    explain = "EXPLAIN QUERY PLAN" if store.dialect == "sqlite" else "EXPLAIN"
    with store.reading() as connection:
        return [
            "\n".join(row[-1] for row in connection.exec_driver_sql(f"{explain} {sql}", values))
            for sql, values in statements
        ]


def test_no_query_reads_the_whole_table_and_no_list_is_sorted(store):
    # Ada has many items, so that sorting them would cost more than reading a page in index order.
    store.add([new_item(f"n{n}", "ada" if n < 3000 else f"u{n % 500}", age=n) for n in range(9000)])
    store.mark(ADA, [f"n{n}" for n in range(0, 3000, 3)], NOW, archive=True)
    store.mark(ADA, [f"n{n}" for n in range(1, 3000, 3)], NOW)
    if store.dialect == "postgresql":
        store.vacuum()
        with store.writing() as connection:
            connection.exec_driver_sql("ANALYZE inbox_items")

    for view in ("current", "unread", "archived"):
        cursor = store.page(ADA, view, limit=20).next
        listing, counting = plans_of(
            store, lambda view=view, cursor=cursor: store.page(ADA, view, limit=20, cursor=cursor)
        )
        assert f"inbox_items_{view}" in listing
        # The cursor is part of the index condition, so a late page costs as much as the first.
        assert "(at,id)<(?,?)" in listing or "ROW(at, " in listing.partition("Index Cond")[2]
        assert not any(word in listing for word in ("Sort", "Filter", "TEMP B-TREE"))
        assert "inbox_items_unread" in counting

    other = person_key("u1")
    for call in (
        lambda: store.page(other, "current", limit=20),
        lambda: store.unread(other, 1000),
        lambda: store.runs_of(other, ["n3001"]),
        lambda: store.mark(other, ["n3001"], NOW),
        lambda: store.all_items(other),
        lambda: store.erase(other),
        lambda: store.purge(NOW - timedelta(days=1)),
    ):
        plans = plans_of(store, call)
        assert plans
        assert [each for each in plans if "Seq Scan" in each or "SCAN inbox_items" in each] == []


def test_items_are_found_and_removed_by_the_start_of_their_ids(store):
    store.add([*map(new_item, ("b:o", "b:p0:inbox", "b:pf:inbox", "b:q", "bb:p0:inbox"))])
    (first,) = store.with_prefix("b:p", after="", limit=1)
    (second,) = store.with_prefix("b:p", after=first.id, limit=9)
    store.remove_keys([first, second])
    assert store.with_ids(["b:p0:inbox", "b:pf:inbox", "b:q"]) == [(ADA, "b:q", None)]
