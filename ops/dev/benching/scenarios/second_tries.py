"""What second tries cost when none is needed: urgent SMS with receipts, with and without them."""

import json
import secrets
import time
from functools import partial
from typing import Final
from urllib.parse import urlsplit

from benching.deliveries import SECONDS
from benching.gateway import Watch
from benching.meters import precise_cpu_seconds
from benching.posting import request
from benching.rounds import Contestant, alternate
from benching.shipped_site import BUSY, ShippedSite
from benching.stage import Stage
from benching.values import Aim, Broken, Figure, Findings, Run
from benching.waiting import until
from notify import load_settings
from notify.config.receipts import ReceiptScope
from notify.config.settings import Settings

_WITH, _WITHOUT = "Urgent SMS with second tries", "Urgent SMS"
_STANDBY: Final = """
[[providers]]
name = "standby"
type = "profile"
profile = "generic-http"
values = { url = "${NOTIFY_SANDBOX_HTTP}/sms" }
"""
_SWITCHED_OFF: Final = "[second_try]\npriorities = []\n"
_RATE: Final = 20
_DELIVERED: Final = "SELECT count(*) FROM notifications WHERE state = 'delivered'"
_WITH_COPY: Final = "SELECT count(second_try_until) FROM notifications"
# The archiver deletes the copies within so many seconds.
_TAIL_SECONDS: Final = 1.5


def run(stage: Stage) -> Findings:
    site = ShippedSite(stage, with_people=False)
    secret = site.ours.config / "receipts-secret"
    secret.write_text(secrets.token_hex(32))
    secret.chmod(0o600)
    site.ours.environ |= {
        "NOTIFY_RECEIPTS_URL": f"http://{site.ours.environ['NOTIFY_API_LISTEN']}/receipts",
        "NOTIFY_RECEIPTS_SECRET_FILE": str(secret),
    }
    shipped = site.ours.config.joinpath("channels/sms.toml").read_text(encoding="utf-8") + _STANDBY
    files = {_WITHOUT: shipped + _SWITCHED_OFF, _WITH: shipped}
    contestants = [
        Contestant(name=name, run=partial(_measure, site, name, text), compared=False)
        for name, text in files.items()
    ]
    aims = (Aim(of=_WITH, to=_WITHOUT, most=1.1),)
    return Findings(runs=alternate(contestants, stage.sizes.rounds), aims=aims)


def _measure(site: ShippedSite, name: str, channel_file: str, _: int) -> Run:
    """The CPU time of all processes and servers, from each request until its receipt is applied."""
    stage, count = site.stage, round(_RATE * site.stage.sizes.steady_seconds)
    site.ours.config.joinpath("channels/sms.toml").write_text(channel_file, encoding="utf-8")
    site.ours.declare()
    settings = load_settings(environ=site.ours.environ)
    with site.running("api", "worker urgent", "archiver") as children:
        pids = [*(each.pid for each in children), *stage.broker_pids, *stage.redis_pids]
        _send(site, settings, _RATE)  # a warm-up
        copies, cpu = site.number(_WITH_COPY), precise_cpu_seconds(pids)
        _send(site, settings, count)
        cpu, copies = precise_cpu_seconds(pids) - cpu, site.number(_WITH_COPY) - copies
    if copies != (count if name == _WITH else 0):
        raise Broken(f"{copies} of {count} SMS had a copy")
    return Run(figures=(Figure(name="CPU", unit="µs each", value=cpu / count * 1e6),))


def _send(site: ShippedSite, settings: Settings, count: int) -> None:
    """Posts SMS at an even rate, and a receipt for each that the gateway has logged."""
    start, watch = secrets.token_hex(4), site.stage.gateway.begin()
    wanted, begun = site.number(_DELIVERED) + count, time.monotonic()
    for number in range(count):
        time.sleep(max(0.0, begun + number / _RATE - time.monotonic()))
        site.post(site.sms(BUSY, f"{start}-{number}", number, "urgent"))
        _post_receipts(site, settings, watch)

    def all_delivered() -> bool:
        _post_receipts(site, settings, watch)
        return site.number(_DELIVERED) >= wanted

    until(all_delivered, "the receipts", SECONDS, every=0.2)
    time.sleep(_TAIL_SECONDS)


def _post_receipts(site: ShippedSite, settings: Settings, watch: Watch) -> None:
    provider = settings.channel("sms").providers[0].name
    for hit in watch.new_hits():
        address = settings.receipts.address(ReceiptScope("sms", provider, hit.id, "1"))
        assert address is not None
        url, body = urlsplit(address.url or ""), {"id": hit.id, "status": "delivered"}
        site.post(request(f"{url.path}?{url.query}", json.dumps(body)), status=200)
