"""``notify/stores/README.md`` has a row for each key, table and queue, and no other."""

import json
import re
from collections import Counter
from itertools import product

import pytest
from notify_client.outbox.store import LEASE_TABLE, ROWS_TABLE

from notify.core.channels import CHANNELS
from notify.core.notification import PRIORITIES
from notify.stores.archive.old_tables import _NAMES as TABLES_OF_0_1
from notify.stores.archive.schema import METADATA
from notify.stores.broker import topology
from tests.support.source_code import PACKAGE, ROOT
from tests.support.stored_state import (
    FORMS,
    families_in_source,
    family,
    name_for,
    names,
    rows,
    undocumented,
)

STORES = ("Redis", "SQL", "RabbitMQ", "Files")
SAMPLES = sorted(ROOT.glob("tests/compat/releases/*/sqlite/redis.json"))

ADD_A_ROW = "notify/stores/README.md needs a row for each, and none for what is gone"


def test_the_rows_for_redis_are_the_families_of_keys_in_the_source():
    assert {*map(family, names("Redis"))} == families_in_source(), ADD_A_ROW


@pytest.mark.parametrize("sample", SAMPLES, ids=lambda path: path.parts[-3])
def test_each_key_that_a_release_has_left_has_a_row_and_the_promised_ttl(sample):
    entries = json.loads(sample.read_text(encoding="utf-8"))
    assert len(entries) > 10
    assert undocumented({e["key"].partition(":")[2]: "ttl_ms" in e for e in entries}) == []


def test_the_rows_for_sql_are_the_tables():
    others = "alembic_version", *TABLES_OF_0_1, ROWS_TABLE, LEASE_TABLE
    assert {*names("SQL")} == {*METADATA.tables, *others}, ADD_A_ROW


def test_the_rows_for_rabbitmq_are_the_declared_queues_and_those_of_a_workers_connection():
    declared = topology.build(
        [*product(CHANNELS, PRIORITIES)], [1, 60], 3, replies=True, content=True
    ).queues
    files = *PACKAGE.glob("worker/*.py"), PACKAGE / "stores/broker/kombu_internals.py"
    source = "".join(path.read_text(encoding="utf-8") for path in files)
    temporary = [re.sub(r"\{.*?\}", "x", e) for e in re.findall(r'\bQueue\(\s*f"(.+?)"', source)]
    found = {e: name_for("RabbitMQ", e) for e in (*(queue.name for queue in declared), *temporary)}
    assert [queue for queue, name in found.items() if name is None] == [], ADD_A_ROW
    assert {*found.values()} == {*names("RabbitMQ")}


def test_each_module_that_writes_to_the_state_directory_owns_a_row():
    writers = {
        str(path.relative_to(PACKAGE))
        for path in PACKAGE.rglob("*.py")
        if re.search(r"(?<!def )state_directory\(", path.read_text(encoding="utf-8"))
    }
    assert writers
    assert writers <= {owner for row in rows("Files") for owner in row.owners}


@pytest.mark.parametrize("store", STORES)
def test_each_name_has_one_row_whose_owners_exist(store):
    assert [name for name, count in Counter(names(store)).most_common() if count != 1] == []
    assert [row for row in rows(store) if not (row.names and row.owners)] == []
    owners = {owner for row in rows(store) for owner in row.owners}
    assert owners
    assert [each for each in owners if not (PACKAGE / each).is_file()] == []


@pytest.mark.parametrize("store", STORES)
def test_each_row_with_personal_data_says_what_an_erasure_does(store):
    assert {row.form for row in rows(store)} <= {*FORMS}
    personal = [row for row in rows(store) if row.form != "No"]
    assert personal
    assert [e.names for e in personal if not (e.outlasts_erasure or "erased" in e.personal)] == []
