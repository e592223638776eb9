"""Each page of the console, and the API's lists, through HTTP with a large archive of each kind."""

import secrets
import time
from base64 import b64encode
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Final

import requests

from benching.children import ending
from benching.filling import CUSTOMER, ON_CALL, fill
from benching.ours import Ours
from benching.saying import say
from benching.stage import Stage
from benching.values import Aim, Broken, Figure, Findings, Run
from notify import load_settings
from notify.config.folders import private_file
from notify.core.time.times import micros
from notify.local.servers.ports import choose
from notify.operations.api_keys import create_key
from notify.schedules.store import Schedules
from notify.stores.archive import DeadLetterFilter, DeadLetterStore
from tests.support.archive.postgres import PostgresServer

# Common values, rare ones, those that nobody has, and common ones that no row has together.
_FILTERS: Final = (
    *("all=true", "state=open", "reason=refused", "reason=poison", "reason=expired"),
    *("state=open&reason=refused&provider=texts", "channel=email&provider=texts"),
    *("template=invoice-0&code=21211", "template=(none)", "batch=file-0", "recipient_of=99"),
    *("label=team=3", "label=team=3&channel=email", "since={day}&text=nowhere"),
    "since={day}&text=parcel",
)
_ACTIVITY: Final = (
    *("", "internal=true", "state=failed,undelivered,unknown", "state=waiting", "channel=webhook"),
    *("application=crm", "application=nobody", "template=invoice-0", "provider=spare"),
    *("label=team=3", "label=a=b", "label=callback=shop", "until={day}", "after={position}"),
    "state=failed,undelivered,unknown&channel=email&application=shop&period=yesterday",
    *("application=crm&template=code-0", "application=crm&label=team=3", "state=scheduled"),
    "application=shop&template=code-0&provider=texts&label=team=1",
    *("state=scheduled&application=shop", "state=scheduled&label=a=b"),
)
_PAGES: Final = (
    *(f"/activity?{each}" for each in _ACTIVITY),
    *(f"{page}?range={each}" for page in ("/overview", "/providers") for each in ("1h", "1w")),
    *("/applications", "/templates", "/templates/welcome", "/templates/welcome/html"),
    *("/", "/notifications/shop:11", "/notifications/shop:10", "/dead/1"),
    *(f"{page}?{each}" for page in ("/dead", "/replay") for each in _FILTERS),
    *("/dead?after={middle}", "/dead?sort=oldest", "/replay/question?all=true", "/providers"),
    *("/batches", "/batches/file-0", "/schedules", "/schedules?start={middle_schedule}"),
    *("/schedules/later-1", "/suppressions", "/actions", "/actions?actor=nobody", "/overview"),
)
_SEARCHES: Final = (CUSTOMER, ON_CALL, "nobody@example.com", "shop:11", "SM11", "team=3", "a=b")
_LISTS: Final = (
    *("", "state=undelivered", "state=cancelled", "channel=email&state=delivered", "label.team=3"),
    *("label.team=3&channel=email", "changed_after=0", "state=scheduled"),
)
_Calls = dict[str, Callable[[], requests.Response]]


def run(stage: Stage, other: Stage | None = None) -> Findings:
    """The ``other`` commit reads the same archives, and takes turns at each request."""
    kept = stage.sizes.archives
    folder = (kept or stage.folder).absolute() / f"{stage.sizes.records}-records"
    folder.mkdir(parents=True, exist_ok=True)
    theirs = {f" at {other.checkout.name}": _prepare(other)} if other else {}
    sites = {"": _prepare(stage), **theirs}
    runs: dict[str, tuple[Run, ...]] = {}
    with closing(PostgresServer(folder / "postgresql")) as server:
        urls = {
            "SQLite": f"sqlite:///{folder}/archive.sqlite3",
            "PostgreSQL": server.url("postgres"),
        }
        for name, url in urls.items():
            say(f"  {name}, {stage.sizes.records:,} records")
            runs |= _measure(stage, url, {name + suffix: each for suffix, each in sites.items()})
    aims = [Aim(of=name, most=200) for name in urls]
    aims.append(Aim(of=f"PostgreSQL: API search {CUSTOMER}", most=50))
    aims += [
        Aim(of=f"{name}: {figure.name}", to=f"{name}{suffix}: {figure.name}", most=1.5)
        for suffix in theirs
        for name in urls
        for figure in runs[name][0].figures[1:]
    ]
    return Findings(runs=runs, aims=tuple(aims))


def _prepare(stage: Stage) -> Ours:
    ours = stage.ours(concurrency=1)
    ours.declare()
    _add_callback(ours.config)
    with Schedules(load_settings(environ=ours.environ)) as schedules:
        text = {"channel": "sms", "recipient": CUSTOMER, "body": "Hello"}
        first = schedules.add_once("later-0", text | {"at": datetime.now(UTC) + timedelta(days=9)})
        schedules.put(first.evolve(name=f"later-{n}") for n in range(stage.sizes.records // 100))
    return ours


def _add_callback(config: Path) -> None:
    secret = config / "callback-secret"
    with private_file(secret) as file:
        file.write(b64encode(secrets.token_bytes(32)))
    # No worker runs, so nothing is posted to it.
    callback = f'[shop]\nurl = "http://127.0.0.1:1/"\nsecret_file = "{secret}"\n'
    (config / "callbacks.toml").write_text(callback)


def _measure(stage: Stage, archive: str, sites: Mapping[str, Ours]) -> dict[str, tuple[Run, ...]]:
    """Times each request once a round, after one that warms the caches."""
    records = stage.sizes.records
    with closing(DeadLetterStore(archive)) as store:
        fill(store, records)
        day = store.find(DeadLetterFilter(limit=1))[0].letter.dead_at - timedelta(days=1)
    places = {"day": f"{day:%FT%R}", "middle": records // 20, "middle_schedule": records // 200}
    places["position"] = f"{micros(day - timedelta(days=50))}_0"
    rounds = range(1 + stage.sizes.rounds)
    timed: dict[str, list[list[Figure]]] = {name: [[] for _ in rounds] for name in sites}
    with ExitStack() as stack:
        calls = {
            name: stack.enter_context(_serving(sites[name], archive, places)) for name in sites
        }
        for request in next(iter(calls.values())):
            for number in rounds:
                for name in sorted(sites, reverse=bool(number % 2)):
                    timed[name][number].append(_timed(request, calls[name][request]))
    return {name: tuple(map(_with_slowest, figures[1:])) for name, figures in timed.items()}


def _with_slowest(figures: list[Figure]) -> Run:
    slowest = Figure(name="slowest", unit="ms", value=max(each.value for each in figures))
    return Run(figures=(slowest, *figures))


@contextmanager
def _serving(ours: Ours, archive: str, places: Mapping[str, object]) -> Iterator[_Calls]:
    _, key = create_key(ours.config, name="shop", scopes=["read"])
    api, console = (f"127.0.0.1:{port}" for port in choose(["api", "console"]).values())
    process = ours.start(
        "api",
        NOTIFY_API_LISTEN=api,
        NOTIFY_CONSOLE_LISTEN=console,
        NOTIFY_CONSOLE_LOGIN="none",
        NOTIFY_ARCHIVE_URL=archive,
    )
    with ending([process]), requests.Session() as session:
        process.until_said(console)
        api, console = f"http://{api}/v1/notifications", f"http://{console}"
        session.headers.update({"Origin": console, "Authorization": f"Bearer {key}"})
        calls: _Calls = {
            f"API list {each}": partial(session.get, f"{api}?{each}") for each in _LISTS
        }
        for each in (CUSTOMER, ON_CALL):
            body = {"channel": "sms", "recipient": each}
            calls[f"API search {each}"] = partial(session.post, f"{api}/search", json=body)
        calls |= {f"Find {e}": partial(session.post, console, {"text": e}) for e in _SEARCHES}
        calls |= {each: partial(session.get, console + each.format(**places)) for each in _PAGES}
        yield calls


def _timed(name: str, call: Callable[[], requests.Response]) -> Figure:
    begun = time.perf_counter()
    answer = call()
    # A query that is stopped at its time limit is a result, and a bad one.
    if not answer.ok and "did not answer within" not in answer.text:
        raise Broken(f"{name}: status {answer.status_code}: {answer.text[-600:]}")
    return Figure(name=name, unit="ms", value=(time.perf_counter() - begun) * 1000)
