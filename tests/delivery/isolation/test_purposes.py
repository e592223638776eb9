"""Providers with ``categories`` and ``applications``, in a worker."""

import pytest

from notify.core.directory.suppression_causes import OPTED_OUT, new_cause
from notify.core.message import Envelope
from notify.core.time.clock import site_now
from notify.maintenance.doctor import providers as doctor
from notify.providers.routing import candidates
from notify.stores.directory.stop_replies import covers_own_message
from tests.delivery.isolation.site import CLOSED_PORT, NEWS, provider
from tests.support.deployment import sms

pytestmark = [pytest.mark.redis, pytest.mark.essential]

FOR_NEWS = 'categories = ["news"]'


def test_a_message_fails_over_only_among_the_providers_for_its_purpose(site):
    site.start(
        provider("general"),
        provider("both", FOR_NEWS, 'applications = ["crm"]'),
        provider("news", 'categories = ["news", "offers"]'),
        provider("shop", 'applications = ["shop"]'),
    )
    down = dict.fromkeys(("general", "both", "news", "shop"), CLOSED_PORT)
    for id, labels, expected in [
        ("1", {}, ["general"]),
        ("2", {"notify.category": "account"}, ["general"]),
        ("3", {"category": "news"}, ["general"]),
        ("4", NEWS, ["news"]),
        ("5", {"notify.category": "offers"}, ["news"]),
        ("crm:1", {}, ["general"]),
        ("crm:2", NEWS, ["both", "news"]),
        ("shop:1:sms", {}, ["shop"]),
        ("shop:2", NEWS, ["news", "shop"]),
        ("shop", {}, ["general"]),
        ("shop-eu:1", {}, ["general"]),
        ("crm:shop:1", {}, ["general"]),
    ]:
        assert (site.send(id=id, labels=labels, fails=down), site.calls) == ("temporary", expected)


@pytest.mark.parametrize(
    ("lists", "labels", "others"), [((FOR_NEWS, ""), NEWS, {}), (("", FOR_NEWS), {}, NEWS)]
)
def test_a_purpose_that_is_down_waits_alone_and_is_reported(site, lists, labels, others):
    site.start(*map(provider, "ab", lists))
    site.open_breaker(CLOSED_PORT, labels=labels)
    assert (site.send(labels=labels), site.send(labels=others)) == ("no provider", "sent")
    health = site.workers["urgent"].providers.health
    assert [health.condition(name).strands_purpose for name in "ab"] == [True, False]
    assert [each.severity.name for each in doctor.check(site.settings)] == ["CRITICAL"]
    site.wait(10)
    assert (site.retry(), site.calls, health.condition("a").is_down) == ("sent", ["a"], False)


def test_a_purpose_with_a_standby_is_not_down(site):
    site.start(provider("a", FOR_NEWS), provider("b", FOR_NEWS), provider("c"))
    site.set_mode("a", "disabled")
    assert not site.workers["urgent"].providers.health.condition("a").is_down
    assert [each.severity.name for each in doctor.check(site.settings)] == ["WARNING"]


def test_a_waiting_message_follows_a_reload(site):
    site.start(provider("a"), provider("b"))
    site.send(labels=NEWS, fails=dict.fromkeys("ab", CLOSED_PORT))
    site.reload(provider("a"), provider("b", FOR_NEWS))
    assert (site.retry(), site.calls) == ("sent", ["b"])


def test_a_message_that_waits_in_the_worker_follows_a_reload_too(site):
    slow = provider("a", 'limits.rate = "6/m"')
    site.start(slow, provider("b"))
    site.send()
    site.on_pause = lambda: site.reload(slow, provider("b", FOR_NEWS))
    assert site.send(labels=NEWS) == "no provider"
    assert (site.retry(), site.calls) == ("sent", ["b"])


@pytest.mark.parametrize(("pinned", "labels"), [("a", {}), ("b", NEWS)])
def test_lists_never_exclude_a_pinned_provider(site, pinned, labels):
    site.start(provider("a", FOR_NEWS), provider("b"))
    envelope = Envelope(notification=sms(labels=labels), provider=pinned)
    assert (site.deliver(envelope), site.calls) == ("sent", [pinned])


def test_a_message_without_a_provider_fails_with_the_cause(site):
    site.start(provider("a", FOR_NEWS, 'applications = ["shop", "crm"]'))
    assert site.send(id="code") == "permanent"
    (attempt,) = site.stores.ledger.attempts("code")
    assert attempt["reason"] == "unsupported"
    assert "a: only for the category news of the application shop or crm" in attempt["detail"]


INFERRED = {"notify.template_category": "news"}
FOR_AMERICA = 'countries = ["+1"]'
GERMAN, AMERICAN = "+491701234567", "+12025550123"


@pytest.mark.promise
@pytest.mark.parametrize(
    ("id", "labels", "recipient", "asked"),
    [
        ("1", INFERRED, GERMAN, ["general", "standby"]),
        ("2", INFERRED, AMERICAN, ["news"]),
        ("3", NEWS, GERMAN, []),
        ("4", INFERRED | NEWS, GERMAN, []),
        ("shop:1", INFERRED, GERMAN, ["shop"]),
        ("crm:1", INFERRED, GERMAN, []),
    ],
)
def test_an_inferred_category_gives_way_only_if_its_providers_could_never_send(
    site, id, labels, recipient, asked
):
    site.start(
        provider("general"),
        provider("standby"),
        provider("news", FOR_NEWS, FOR_AMERICA),
        provider("shop", 'applications = ["shop"]'),
        provider("crm", 'applications = ["crm"]', FOR_AMERICA),
    )
    down = dict.fromkeys(("general", "standby", "news", "shop"), CLOSED_PORT)
    result = site.send(id=id, labels=labels, recipient=recipient, fails=down)
    assert (result, site.calls) == ("temporary" if asked else "permanent", asked)


@pytest.mark.parametrize("trouble", ["breaker", "disabled"])
def test_an_inferred_category_waits_for_its_provider_in_an_outage(site, trouble):
    site.start(provider("a", FOR_NEWS, FOR_AMERICA), provider("b"))
    if trouble == "breaker":
        site.open_breaker(CLOSED_PORT, labels=INFERRED, recipient=AMERICAN)
    else:
        site.set_mode("a", "disabled")
    assert (site.send(labels=INFERRED, recipient=AMERICAN), site.calls) == ("no provider", [])
    assert (site.send(labels=INFERRED, recipient=GERMAN), site.calls) == ("sent", ["b"])


@pytest.mark.parametrize(("recipient", "expected"), [(GERMAN, ["c"]), (AMERICAN, [])])
def test_a_second_try_has_the_providers_of_the_first(site, recipient, expected):
    site.start(provider("a", FOR_NEWS, FOR_AMERICA), provider("b"), provider("c"))
    message = sms(labels=INFERRED, recipient=recipient)
    site.deliver(Envelope(notification=message))
    assert site.workers["urgent"].providers.untried(message, site.calls) == expected


@pytest.mark.promise
@pytest.mark.parametrize(
    ("source", "recipient", "is_stopped"),
    [("a", AMERICAN, True), ("b", AMERICAN, False), ("a", GERMAN, False), ("b", GERMAN, True)],
)
def test_a_stop_counts_at_the_provider_that_would_send(site, source, recipient, is_stopped):
    optional = 'stop_scope = "optional"'
    site.start(provider("a", FOR_NEWS, FOR_AMERICA, optional), provider("b"))
    stop = new_cause(
        "sms", reason=OPTED_OUT, source=source, comment="", scope="optional", since=site_now()
    )
    message = sms(labels=INFERRED, recipient=recipient, priority="urgent")
    senders = candidates(site.settings.channel("sms").providers, message)
    assert covers_own_message([stop], senders) is is_stopped


@pytest.mark.parametrize(("length", "expected"), [(1600, "twilio"), (1601, "general")])
def test_an_inferred_category_gives_way_to_a_text_that_is_too_long(
    site, tmp_path, length, expected
):
    (tmp_path / "token").write_text("k" * 32)
    twilio = f"""[[providers]]
        name = "twilio"
        type = "profile"
        profile = "twilio"
        values = {{ account = "AC1", sender = "+15005550006" }}
        secrets.auth_token_file = "{tmp_path}/token"
        {FOR_NEWS}
    """
    site.start(provider("general"), twilio)
    message = sms(labels=INFERRED, body="a" * length)
    found = candidates(site.settings.channel("sms").providers, message)
    assert [each.name for each in found] == [expected]
