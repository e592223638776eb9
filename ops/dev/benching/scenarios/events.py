"""A worker's CPU for each delivery of a tenant's event, against a plain signed webhook."""

import secrets
import tomllib
from collections.abc import Callable
from functools import partial
from typing import Final

from benching.children import ending
from benching.comparing import each_once
from benching.deliveries import SECONDS
from benching.meters import cpu_seconds
from benching.ours import READY, Ours
from benching.rounds import Contestant, alternate
from benching.stage import Stage
from benching.values import Aim, Figure, Findings, Run
from benching.waiting import until
from benching.work import TEXT, ids, publish_all
from notify import Endpoints, Notification, Tenants, load_settings
from notify.core.directory.endpoints import new_secret
from notify.intake import SendRequest, build
from notify.intake.events import as_event
from notify_drills.site import to_toml

PLAIN: Final = "Plain signed webhook"
TO_ONE: Final = "Event to one endpoint"
TO_TEN: Final = "Event to ten endpoints"
AIMS: Final = (Aim(of=TO_ONE, to=PLAIN, most=2.5), Aim(of=TO_TEN, to=PLAIN, most=1.4))
_KEYS: Final = "events"
_TENANTS: Final = {TO_ONE: 1, TO_TEN: 10}
_TYPE: Final = "parcel.shipped"
_DATA: Final = {"text": TEXT}


def run(stage: Stage) -> Findings:
    ours = _with_endpoints(stage)
    ways = {PLAIN: (partial(_plain, f"{stage.gateway.url()}/hook"), [""])} | {
        name: (partial(_event, count), [f":{each}" for each in range(count)])
        for name, count in _TENANTS.items()
    }
    contestants = [
        Contestant(name=name, run=partial(_cost, stage, ours, *way), compared=False)
        for name, way in ways.items()
    ]
    return Findings(runs=alternate(contestants, stage.sizes.rounds), aims=AIMS)


def _plain(url: str, id: str) -> Notification:
    return Notification(
        channel="webhook", recipient=url, id=id, data={"type": _TYPE, "data": _DATA}
    )


def _event(tenant: int, id: str) -> Notification:
    return build(SendRequest(id=id, **as_event(tenant, _TYPE, _DATA)))


def _with_endpoints(stage: Stage) -> Ours:
    """Signs plain webhooks too. Each tenant's id is the number of its endpoints."""
    ours = stage.ours(concurrency=stage.sizes.concurrencies[0])
    path, secret = ours.config / "channels/webhook.toml", stage.new_file("secret")
    secret.write_text(new_secret(), encoding="utf-8")
    values = tomllib.loads(path.read_text(encoding="utf-8"))
    signed = {"profile": "standard-webhooks", "secrets": {"secret_file": str(secret)}}
    values["providers"][0] |= signed
    path.write_text(to_toml(values), encoding="utf-8")
    ours.environ |= {
        "NOTIFY_REDIS_PREFIX": _KEYS,
        "NOTIFY_ENCRYPTION_KEY": secrets.token_urlsafe(32),
        "NOTIFY_WEBHOOK_ALLOW": "127.0.0.0/8",
    }
    ours.declare()
    settings = load_settings(environ=ours.environ)
    with Tenants(settings) as tenants, Endpoints(settings) as endpoints:
        for count in _TENANTS.values():
            tenants.put(count)
            for each in range(count):
                endpoints.create(count, f"{stage.gateway.url()}/hook/{count}/{each}", id=str(each))
    return ours


def _cost(
    stage: Stage, ours: Ours, make: Callable[[str], Notification], endings: list[str], number: int
) -> Run:
    """One worker empties a full queue. A delivery's id is its event's, with one of ``endings``."""
    sent = list(ids(stage.sizes.runs // len(endings), f"{secrets.token_hex(3)}-{number}-"))
    wanted = [id + each for id in sent for each in endings]
    with ours.client() as client:
        publish_all(client, map(make, sent))
    watch = stage.gateway.begin()
    with ending([ours.worker("webhook-normal", prefix=_KEYS)]) as (worker,):
        worker.until_said(READY)
        before = cpu_seconds(worker.pids)
        until(lambda: watch.count() >= len(wanted), "all webhooks", SECONDS, every=0.1)
        used = cpu_seconds(worker.pids) - before
    each_once((hit.id for hit in watch.hits()), wanted, "at the gateway")
    return Run(figures=(Figure(name="CPU", unit="µs each", value=used / len(wanted) * 1e6),))
