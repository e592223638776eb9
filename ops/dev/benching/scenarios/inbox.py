"""Listing an inbox on PostgreSQL, with a small table and with a large one.

Everybody has the same number of items in both. They arrive in turns, so a person's rows are spread
over the whole table, and each request is for another person, so PostgreSQL has few of them cached.
"""

import hashlib
import random
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from statistics import median
from typing import Final

import requests

from benching.children import ROOT, Child, ending, python
from benching.saying import say
from benching.stage import Stage
from benching.values import Aim, Broken, Figure, Findings, Run
from notify import load_settings
from notify.core.workflows.inbox import DEFAULT_PAGE_SIZE
from notify.local.servers.ports import choose
from notify.stores.archive.database import disable_timeouts
from notify.stores.archive.inbox import InboxStore, View
from notify.stores.archive.schema import INBOX_ITEMS
from tests.support.archive.postgres import PostgresServer
from tests.support.link_settings import links_environ

_SMALL: Final = 10_000
_PER_PERSON: Final = 200
_REQUESTS: Final = 100
_FIRST_AT: Final = 1_800_000_000_000_000
# Of each person's items, every tenth is unread, and another tenth is archived.
_FILL: Final = """
INSERT INTO inbox_items (person_key, id, at, read_at, archived_at, title, body, link, category)
SELECT md5(mod(n, {people})::text), 'shop:' || n || ':inbox', {at} + n,
       CASE WHEN mod(n / {people}, 10) != 0 THEN {at} + n END,
       CASE WHEN mod(n / {people}, 10) = 5 THEN {at} + n END,
       'Order ' || n || ' has shipped', repeat('Your parcel will arrive tomorrow. ', 3),
       '/orders/' || n, 'orders'
FROM generate_series(0, {items} - 1) AS n
"""

_Listers = dict[str, Callable[[], int]]
"""Each lists one page for a random person, and returns the number of its items."""


def run(stage: Stage) -> Findings:
    sizes = {f"{items:,} items": items for items in (_SMALL, stage.sizes.inbox_items)}
    with closing(PostgresServer()) as server, ExitStack() as stack:
        tables = {
            name: stack.enter_context(_listers(stage, server, items))
            for name, items in sizes.items()
        }
        # The first round warms up the processes and their connections.
        rounds = [_round(tables) for _ in range(1 + stage.sizes.rounds)][1:]
    small, large = sizes
    _, *others = tables[small]
    # The first figure goes by the name of its table.
    suffixes = ["", *(f": {figure}" for figure in others)]
    return Findings(
        runs={name: tuple(each[name] for each in rounds) for name in sizes},
        aims=tuple(Aim(of=large + each, to=small + each, most=2) for each in suffixes),
    )


def _round(tables: dict[str, _Listers]) -> dict[str, Run]:
    """The tables take turns with every request, so other load on the machine affects both alike."""
    times: dict[tuple[str, str], list[float]] = {}
    for figure in next(iter(tables.values())):
        for _ in range(_REQUESTS):
            for name, listers in tables.items():
                begun = time.perf_counter()
                if listers[figure]() != DEFAULT_PAGE_SIZE:
                    raise Broken(f"{name}: {figure}: the page is not full")
                times.setdefault((name, figure), []).append((time.perf_counter() - begun) * 1000)
    return {
        name: Run(
            figures=tuple(
                Figure(name=figure, unit="ms", value=median(times[name, figure]))
                for figure in listers
            )
        )
        for name, listers in tables.items()
    }


@contextmanager
def _listers(stage: Stage, server: PostgresServer, items: int) -> Iterator[_Listers]:
    people = items // _PER_PERSON
    with server.database() as url, closing(InboxStore(url)) as store:
        _fill(store, items, people)
        api = f"127.0.0.1:{choose(['api'])['api']}"
        environ = stage.ours(concurrency=1).environ
        config = Path(environ["NOTIFY_CONFIG"])
        shutil.copy(ROOT / "config/channels/optional/inbox.toml", config / "channels")
        environ |= links_environ(config, f"http://{api}/p")
        environ |= {"NOTIFY_ARCHIVE_URL": url, "NOTIFY_API_LISTEN": api}
        links = load_settings(environ=environ).links
        process = Child(python("notify", "api"), environ, stage.new_file("api.log"))

        def somebody() -> str:
            return hashlib.md5(str(random.randrange(people)).encode()).hexdigest()

        def in_python(view: View, cursor: str | None = None) -> Callable[[], int]:
            return lambda: len(
                store.page(somebody(), view, limit=DEFAULT_PAGE_SIZE, cursor=cursor).items
            )

        def over_http() -> int:
            response = session.get(str(links.inbox_url(somebody(), time.time() + 60)))
            response.raise_for_status()
            return len(response.json()["items"])

        with ending([process]), requests.Session() as session:
            process.until_said(api)
            yield {
                "first page over HTTP": over_http,
                "first page": in_python("current"),
                "middle page": in_python("current", f"{_FIRST_AT + items // 2}.shop"),
                "unread": in_python("unread"),
            }


def _fill(store: InboxStore, items: int, people: int) -> None:
    say(f"  filling {items:,} items")
    with store.writing() as connection:
        disable_timeouts(connection)
        connection.exec_driver_sql("SET LOCAL maintenance_work_mem = '1GB'")
        # Building the indexes afterwards is many times faster.
        connection.exec_driver_sql("ALTER TABLE inbox_items DROP CONSTRAINT inbox_items_pkey")
        for index in INBOX_ITEMS.indexes:
            index.drop(connection)
        connection.exec_driver_sql(_FILL.format(items=items, people=people, at=_FIRST_AT))
        connection.exec_driver_sql("ALTER TABLE inbox_items ADD PRIMARY KEY (person_key, id)")
        for index in INBOX_ITEMS.indexes:
            index.create(connection)
        connection.exec_driver_sql("ANALYZE inbox_items")
    store.vacuum()  # as autovacuum would have done by now
