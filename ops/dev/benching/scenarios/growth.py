"""Each ordinary request, and the worker, with few stored items and with a hundred times as many."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import count
from typing import Any, Final

import requests

from benching.children import ending
from benching.deliveries import Place, deliver, refill
from benching.meters import precise_cpu_seconds
from benching.ours import READY
from benching.rounds import Contestant, alternate
from benching.stage import Stage
from benching.values import Aim, Broken, Figure, Findings, Run
from benching.waiting import until
from benching.work import MEASURED, PROBE, RECIPIENT
from notify import People, load_settings
from notify.config import Settings
from notify.local.servers.ports import choose
from notify.operations.api_keys import create_key
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.ledger import Cancellation

FEW: Final = "Few items"
MANY: Final = "100 times as many"
_REPEATS: Final = 10
_WEEK: Final = 7 * 86400
_TEXT: Final = {"channel": "sms", "recipient": RECIPIENT, "body": "Hello"}


def run(stage: Stage) -> Findings:
    sizes = {FEW: stage.sizes.stored // 100, MANY: stage.sizes.stored}
    with ExitStack() as stack:
        contestants = [
            Contestant(name=name, run=_Site(stage, stack, number, size).measure, compared=False)
            for number, (name, size) in enumerate(sizes.items(), 1)
        ]
        runs = alternate(contestants, stage.sizes.rounds)
    # A contestant's first figure goes by the contestant's name.
    names = ["", *(f": {each.name}" for each in runs[FEW][0].figures[1:])]
    aims = tuple(Aim(of=MANY + each, to=FEW + each, most=2) for each in names)
    note = (
        f"Stored are {sizes[FEW]:,} and {sizes[MANY]:,} each of cancellations, schedules, people,"
        " suppressions and ledger entries. Figures are the CPU time of the process and of Redis."
    )
    return Findings(runs=runs, aims=aims, notes=(note,))


class _Site:
    """An API with a console, on a database of Redis of its own, which a scan would read whole."""

    def __init__(self, stage: Stage, stack: ExitStack, database: int, size: int) -> None:
        self._stage, self._numbers = stage, count()
        self._ours = ours = stage.ours(concurrency=stage.sizes.concurrencies[0])
        api, console = (f"127.0.0.1:{port}" for port in choose(["api", "console"]).values())
        ours.environ |= {
            "NOTIFY_REDIS_URL": f"{stage.servers.redis_url.rpartition('/')[0]}/{database}",
            "NOTIFY_API_LISTEN": api,
            "NOTIFY_CONSOLE_LISTEN": console,
            "NOTIFY_CONSOLE_LOGIN": "none",
        }
        ours.declare()
        settings = load_settings(environ=ours.environ)
        _fill(settings, size)
        with Stores(settings) as stores, ending([ours.start("archiver")]):
            until(lambda: not len(stores.changes), "the history of consent", 600, every=0.5)
        scopes = ["send", "read", "people", "suppress", "suppressions"]
        _, key = create_key(ours.config, name="shop", scopes=scopes)
        (self._process,) = stack.enter_context(ending([ours.start("api")]))
        self._process.until_said(console)
        self._api, self._console = f"http://{api}/v1", f"http://{console}"
        self._session = stack.enter_context(requests.Session())
        self._session.headers.update({"Origin": self._console, "Authorization": f"Bearer {key}"})
        for _, call in self._requests():  # The first ones open connections, and load code.
            call()

    def measure(self, _number: int) -> Run:
        spent: dict[str, float] = {}
        pids = self._process.pid, self._stage.private.redis_pid
        for _ in range(_REPEATS):
            for name, call in self._requests():
                before = precise_cpu_seconds(pids)
                call()
                spent[name] = spent.get(name, 0.0) + precise_cpu_seconds(pids) - before
        spent = {name: seconds / _REPEATS for name, seconds in spent.items()}
        spent["The worker sends an SMS"] = self._worker_seconds()
        figures = (Figure(name=name, unit="µs each", value=s * 1e6) for name, s in spent.items())
        return Run(figures=tuple(figures))

    def _worker_seconds(self) -> float:
        stage, sent = self._stage, self._stage.sizes.delivered_by_baselines
        refill(self._ours, stage.url, sent)
        before = precise_cpu_seconds([stage.private.redis_pid])
        start = partial(self._ours.worker, prefix="notify")
        found = deliver(stage, sent, Place(url=stage.url), lambda: [start()], ready=READY)
        redis = precise_cpu_seconds([stage.private.redis_pid]) - before
        # The next round sends the same ids.
        with Stores(load_settings(environ=self._ours.environ)) as stores:
            client = stores.redis.client
            keys = (client.keys(f"notify:n:{each}*") for each in (MEASURED, PROBE))
            client.delete("notify:records", *(key for some in keys for key in some))
        return next(e.value for e in found.figures if e.name == "CPU") / 1e6 + redis / sent

    def _requests(self) -> Iterator[tuple[str, Callable[[], None]]]:
        """Yields the requests about one new person and their notifications, in their order."""
        n = next(self._numbers)
        later = _TEXT | {"send_at": (datetime.now(UTC) + timedelta(days=3)).isoformat()}
        person, phone = f"people/new-{n}", {"channel": "sms", "recipient": f"+49151{n:08}"}
        labelled = _TEXT | {"labels": {"order": str(n)}}
        calls: list[tuple[str, str, str, Any]] = [
            ("Send", "POST", "notifications", labelled | {"id": f"now-{n}"}),
            ("Status of a queued one", "GET", f"notifications/now-{n}", None),
            ("Cancel a queued one", "DELETE", f"notifications/now-{n}", None),
            ("Send later", "POST", "notifications", later | phone | {"id": f"later-{n}"}),
            ("Status of a scheduled one", "GET", f"notifications/later-{n}", None),
            ("Status of a sent one", "GET", "notifications/sent-1", None),
            ("List the scheduled", "GET", "notifications?state=scheduled", None),
            ("Search by recipient", "POST", "notifications/search", phone),
            ("Store a person", "PUT", person, {"sms": phone["recipient"]}),
            ("Read a person", "GET", person, None),
            ("Console: find", "POST", "/", {"text": phone["recipient"]}),
            ("Console: a notification", "GET", f"/notifications/shop:later-{n}", None),
            ("Console: the overview", "GET", "/overview", None),
            ("Console: schedules", "GET", "/schedules", None),
            ("Console: a schedule", "GET", f"/schedules/shop:later-{n}", None),
            ("Console: cancel a schedule", "POST", "/schedules/daily/cancel", {}),
            ("Console: suppressions", "GET", "/suppressions", None),
            ("Suppress", "POST", "suppressions", phone | {"reason": "asked"}),
            ("Find a suppression", "POST", "suppressions/search", phone),
            ("List suppressions", "GET", "suppressions", None),
            ("Erase a person", "DELETE", person, None),
        ]
        for name, *request in calls:
            yield name, partial(self._call, *request)

    def _call(self, method: str, path: str, body: Any) -> None:
        if path.startswith("/"):
            response = self._session.request(method, self._console + path, data=body)
        else:
            response = self._session.request(method, f"{self._api}/{path}", json=body)
        if not response.ok:
            raise Broken(f"{method} {path}: status {response.status_code}: {response.text[-600:]}")


def _fill(settings: Settings, size: int) -> None:
    now = datetime.now(UTC)
    kept_until = int(now.timestamp()) + _WEEK
    with Stores(settings) as stores, Schedules(settings) as schedules:
        people = People.on(stores, by="benchmark")
        first = schedules.add_once("shop:stored", _TEXT | {"at": now + timedelta(days=9)})
        schedules.put(first.evolve(name=f"shop:stored-{n}") for n in range(size))
        schedules.add("daily", _TEXT | {"cron": "0 9 * * *", "zone": "UTC"})
        for n in range(size):
            kind, value = ("id", f"shop:gone-{n}") if n % 2 else ("label", f"trial={n}")
            stores.ledger.cancel(
                Cancellation(kind=kind, value=value, before=now, kept_until=kept_until)
            )
            people.put(f"u{n}", sms=f"+49170{n:07}")
            stores.suppressions.add("sms", f"+49171{n:07}", reason="asked", source="api")
            entry = f"v1|1|1|{n:032x}|{now.timestamp() * 1000:.0f}|sandbox|{n}"
            stores.redis.client.set(f"notify:n:shop:sent-{n}", entry, ex=_WEEK)
