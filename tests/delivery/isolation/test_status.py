"""The status of a message names the breaker or limit for which it waits."""

from datetime import UTC, datetime

import pytest

from notify.core.outcomes import Reason, TemporaryFailure
from notify.lookup.advice import advise, needs_attention
from tests.delivery.isolation.site import CLOSED_PORT, NEWS, provider
from tests.support.deployment import sms

pytestmark = pytest.mark.redis

PAUSE = TemporaryFailure(Reason.PROVIDER_BUSY, retry_after=60, slow_down=True)


def reserve(site):
    site.workers["normal"].providers.reserve_another(sms(), ())


@pytest.mark.parametrize(
    ("setting", "cause", "named"),
    [
        ('limits.quota = ["1/h", "1/d"]', lambda site: site.send(), "quota 1/d reached, until 20"),
        ("limits.daily = 2", lambda site: site.send(), "daily cap reached"),
        ('limits.rate = "6/m"', reserve, "rate limit reached"),
        ("limits.concurrency = 2", reserve, "concurrency limit reached"),
        ("", lambda site: site.send(fails=PAUSE), "asked for a pause until 20"),
        ("breaker.minimum = 2", lambda site: site.send(fails=CLOSED_PORT), "breaker open"),
        ("", lambda site: site.set_mode("a", "disabled"), "disabled"),
    ],
)
def test_the_status_names_the_obstacle(site, setting, cause, named):
    site.start(provider("a", setting))
    site.send(id="waiting", fails=CLOSED_PORT)
    assert site.story("waiting").headline == "waiting for a retry"
    cause(site)
    story, now = site.story("waiting"), datetime.now(UTC)
    assert story.headline.startswith(f"waiting for a retry; it waits for a provider (a: {named}")
    assert named in story.outcome
    assert advise(story, now).command == "notify providers"
    assert not needs_attention(story, now)


@pytest.mark.parametrize(
    ("other", "labels", "wait"),
    [
        ("", {}, ""),
        ('categories = ["news"]', NEWS, ""),
        ('categories = ["news"]', {}, "it waits for a provider (a: disabled)"),
        ('countries = ["+1"]', {}, "it may wait for a provider (a: disabled)"),
    ],
)
def test_only_the_messages_own_providers_are_named(site, other, labels, wait):
    site.start(provider("a"), provider("b", other))
    site.send(id="waiting", labels=labels, fails=dict.fromkeys("ab", CLOSED_PORT))
    site.set_mode("a", "disabled")
    assert site.story("waiting").provider_wait == wait


def test_an_urgent_message_does_not_wait_while_its_share_has_room(site):
    site.start(provider("a", 'limits = { quota = "2/d", quota_urgent_share = 0.5 }'))
    site.send("urgent", id="code", fails=CLOSED_PORT)
    site.send(id="sent")
    assert site.story("code").provider_wait == site.story("sent").provider_wait == ""
