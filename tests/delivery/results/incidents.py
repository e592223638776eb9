"""Histories in which several things happen to the providers "main" and "standby".

Each function plays one. The table judges the messages that ``watched`` sends.
"""

import itertools
from datetime import timedelta

from notify.stores.limits import ProviderRef
from tests.delivery.results.cases import ABROAD, FAR_AWAY, HOME
from tests.delivery.results.vendors import CLOSED_PORT, NO_RESPONSE, Accept, Http, Slow

FILTERED, NO_PERMISSION, TIMEOUT = Accept(30007), Http(400, 21408), Slow(NO_RESPONSE, 10)
CONFIRMED, UNCONFIRMED = Accept(interim=True), Accept(interim=True, receipt_after=None)
LOST = Accept(39999, interim=True, receipt_after=None)
BOTH = ("main", "standby")


def send(site, count=1, apart=3, to=HOME, priority="urgent", *, people=0, name="other", **fields):
    """Sends to different recipients, or in turn to so many ``people``."""
    for _ in range(count):
        number = len(site.submitted)
        person = 90000 + number % people if people else number
        address = f"a{person}@mail.example" if site.channel == "email" else f"{to}{person:05d}"
        site.submit(f"{name}-{number}", address, priority, **fields)
        site.run(apart)


def watched(site, *arguments, **options):
    send(site, *arguments, name="watched", **options)


def respond(site, behavior, providers=("main",), where=lambda each: True, others=None):
    site.vendors.behave = lambda name, each: (
        behavior if name in providers and where(each) else others or Accept()
    )


# A streak of receipts at the standby must not switch off failover.


def _filtered_campaign(site):
    """Gives both providers a streak of receipts. A login code then ends that of "main"."""
    send(site), send(site, to=ABROAD)
    respond(site, FILTERED, BOTH, lambda each: each.priority == "normal")
    send(site, 70, 1, priority="normal")
    site.run(70)
    send(site, 2)


def stale_and_country(site):
    _filtered_campaign(site)
    respond(site, NO_PERMISSION, where=lambda each: each.recipient.startswith(ABROAD))
    watched(site, 2, to=ABROAD)


def stale_and_country_normal(site):
    _filtered_campaign(site)
    respond(site, NO_PERMISSION)
    watched(site, 2, priority="normal")


def stale_and_429(site):
    _filtered_campaign(site)
    respond(site, Http(429, 20429))
    watched(site, 7, 20)


def stale_and_pause(site):
    _filtered_campaign(site)
    respond(site, Http(429, 20429, retry_after=300))
    watched(site, 3, 20)


def stale_and_deadline(site):
    """The code would expire before its first retry."""
    _filtered_campaign(site)
    respond(site, Http(500))
    watched(site, expires_at=site.now() + timedelta(seconds=4))


def one_person(site):
    send(site)
    respond(site, Accept(21703))
    send(site, 5, 20, people=1)
    respond(site, CLOSED_PORT, ["standby"])
    watched(site, 2, 20)


# A login code is no probe if it could be lost or delayed.


def open_breaker(site):
    send(site)
    respond(site, TIMEOUT)
    send(site, 15, 0, priority="normal")
    site.run(60)
    watched(site, 12, 60)


def mixed_failures(site):
    send(site)
    responses = itertools.cycle([Http(503), TIMEOUT])
    site.vendors.behave = lambda name, _: next(responses) if name == "main" else Accept()
    send(site, 3, 60)
    watched(site, 30, 30)


def no_greeting(site):
    send(site)
    respond(site, Slow(CLOSED_PORT, 30))
    watched(site, 9, 60)


# Results outrank codes.


def _all_fail(site, behavior, count, apart):
    respond(site, CONFIRMED)
    send(site, 3)
    respond(site, behavior)
    watched(site, count, apart)


def handsets_blamed(site):
    _all_fail(site, Accept(30005), 45, 20)


def handsets_blamed_rarely(site):
    _all_fail(site, Accept(30005), 22, 135)


def everybody_asks_again(site):
    send(site)
    respond(site, Accept(39999))
    for person in range(30):
        watched(site, 3, 3, f"+49171{person:02d}", people=1)


def never_delivered(site):
    respond(site, Accept(39999))
    watched(site, 40, 10)


def disabled_sender(site):
    """Twilio's code for a WhatsApp account that Meta has disabled."""
    respond(site, Accept(63112))
    watched(site, 30, 10)


def silent(site):
    _all_fail(site, LOST, 66, 10)


def silent_and_busy(site):
    _all_fail(site, LOST, 300, 0.6)


def silent_after_restart(site):
    send(site, 3)
    site.restart_archiver()
    respond(site, LOST)
    watched(site, 66, 10)


# Healthy providers keep their traffic, and page nobody.


def blocked_country(site):
    send(site), send(site, to=FAR_AWAY), send(site)
    respond(site, NO_PERMISSION)
    watched(site, 3, to=FAR_AWAY)


def unreachable_numbers(site):
    send(site)
    respond(site, Http(400, 21612))
    watched(site, 3, people=2)


def dead_numbers(site):
    send(site)
    respond(site, Accept(30005), where=lambda each: each.priority == "normal")
    send(site, 60, 0, priority="normal")
    site.run(400)
    watched(site, 3)


def no_deliveries(site):
    """The carrier reports only failures, of one message in twenty."""
    responses = itertools.cycle([Accept(30008), *[UNCONFIRMED] * 19])
    site.vendors.behave = lambda *_: next(responses)
    send(site, 440, 0.1, priority="normal")
    respond(site, UNCONFIRMED, BOTH)
    watched(site, 40, 10)


def route_without_deliveries(site):
    respond(site, UNCONFIRMED, BOTH, lambda each: each.recipient.startswith(ABROAD), CONFIRMED)
    send(site, 3)
    watched(site, 50, 10, ABROAD)


def slow_receipts(site):
    respond(site, Accept(interim=True, receipt_after=90), BOTH)
    watched(site, 100, 3)


def _own_outage(site, part):
    """The outage begins while 25 codes have only their interim receipts."""
    respond(site, CONFIRMED, BOTH)
    send(site, 3)
    watched(site, 25, 0)
    site.run(1.6)
    setattr(site, part, True)
    watched(site, 50, 10)
    setattr(site, part, False)
    watched(site, 40, 2)


def api_down(site):
    _own_outage(site, "api_is_down")


def archiver_down(site):
    _own_outage(site, "archiver_is_down")


# A provider's name is its identity.


def renamed(site):
    """Under its new name, the provider has had no success."""
    respond(site, NO_PERMISSION)
    watched(site, 3, to=FAR_AWAY)


def new_and_refusing(site):
    respond(site, Http(400, 21606))
    watched(site, 21, 5)


def new_account(site):
    """The operator follows the runbook for replacing an account."""
    send(site)
    respond(site, Accept(30002))
    send(site, 6)
    respond(site, Accept())
    site.stores.limits.set_mode(ProviderRef(channel="sms", provider="main"), "enabled", by="")
    site.run(10)
    watched(site, 3)
