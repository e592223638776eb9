"""The causes of a suppression beside earlier releases, and when the providers change."""

from datetime import UTC, datetime, timedelta

import pytest

from notify.core.outcomes import PermanentFailure, Reason
from notify.core.time.times import micros
from notify.formats.recipients import hash_recipient
from notify.operations.suppressions.removal import CauseFilter, remove_matching
from notify.stores.directory.suppressions import stops_endpoints
from tests.stores.directory.consent.events import (
    ADA,
    NUMBER,
    PROVIDERS,
    message,
    new_site,
    reply,
    report,
    store_as_0_7,
    with_providers,
)
from tests.stores.directory.consent.site import Site
from tests.support.deployment import new_archive

pytestmark = [pytest.mark.redis, pytest.mark.essential]

NOW = datetime.now(UTC)
LATER = NOW + timedelta(hours=1)
EDITED = {"applications": ["clinic", "lab"]}
CODE, CAMPAIGN = message("sms", priority="urgent"), message("sms", "news", "bulk")


@pytest.fixture
def site(redis_url, tmp_path):
    with new_site(redis_url, new_archive(tmp_path)) as opened:
        yield opened


def stopped(site):
    return [bool(each) for each in site.suppressions.stopping_many([CODE, CAMPAIGN])]


def key_of(site, channel, recipient):
    return f"{site.prefix}:b:{channel}:{hash_recipient(channel, recipient)}"


def reasons(site, channel, recipient):
    found = site.suppressions.get(channel, recipient)
    return [(each.reason, each.scope) for each in found.causes] if found else []


def undo_bounces(site):
    found, wanted = site.suppressions.scan("email"), CauseFilter(domain="example.com")
    return remove_matching(site, found, wanted, by="eve", dry_run=False)


def test_a_vendors_refusal_after_a_stop_to_the_campaigns_number_spares_login_codes(site):
    refused = PermanentFailure(Reason.RECIPIENT_REFUSED, "the recipient has opted out")
    refused.suppress = True
    site.suppressions.record_failure(CAMPAIGN, refused, "campaigns")
    assert stopped(site) == [False, True]
    site.suppressions.apply_reply(reply("logins", "START", LATER))
    assert stopped(site) == [False, True]
    site.suppressions.apply_reply(reply("campaigns", "START", LATER))
    assert stopped(site) == [False, False]


@pytest.mark.parametrize(
    ("providers", "start_to", "is_lifted"),
    [
        (PROVIDERS, "logins", False),
        ({"logins": {}}, "logins", True),
        ({"logins": {}, "new": {"applications": ["clinic"]}}, "logins", False),
        ({"logins": {}, "new": {"applications": ["clinic"]}}, "new", True),
        ({"clinic": {}, "new": {"applications": ["clinic"]}}, "clinic", True),
        ({"logins": {}, "clinic": EDITED}, "logins", False),
        ({"logins": {}, "clinic": EDITED, "new": EDITED}, "new", True),
        (PROVIDERS, "unknown", False),
        ({}, "logins", False),  # The channel's file has an error.
        ({}, "clinic", True),
    ],
)
def test_which_start_lifts_a_stop_after_the_providers_have_changed(
    site, providers, start_to, is_lifted
):
    site.suppressions.apply_reply(reply("clinic", "STOP", NOW))
    assert stopped(site) == [True, True]
    site.settings = site.settings.model_copy(
        update={"channels": with_providers({}, providers).channels}
    )
    site.suppressions.apply_reply(reply(start_to, "START", LATER))
    assert stopped(site) == [not is_lifted] * 2


def test_the_description_is_that_of_the_widest_cause(site):
    def described(channel, recipient):
        fields = site.redis.client.hgetall(key_of(site, channel, recipient))
        return fields["reason"], fields.get("scope"), "locked" in fields

    site.suppressions.add_for(*report("unsubscribe"))
    site.suppressions.add_for(*report("bounce"))
    assert described("email", ADA) == ("recipient_refused", None, False)
    undo_bounces(site)
    assert described("email", ADA) == ("opted_out", "optional", False)
    site.suppressions.apply_reply(reply("campaigns", "STOP", NOW))
    assert described("sms", NUMBER) == ("opted_out", None, True)


def test_a_stop_or_a_complaint_that_0_7_has_noted_over_our_causes_is_one_more(site):
    site.suppressions.add_for(*report("bounce"))
    site.suppressions.apply_reply(reply("campaigns", "STOP", NOW - timedelta(hours=1)))
    for channel, recipient in (("email", ADA), ("sms", NUMBER)):
        site.redis.client.hset(key_of(site, channel, recipient), "locked", micros(NOW))
    assert undo_bounces(site).spared == {"complaint": 1}
    assert reasons(site, "email", ADA) == [("opted_out", "all")]
    assert stopped(site) == [True, True]
    site.suppressions.apply_reply(reply("logins", "START", LATER))
    assert stopped(site) == [False, True]


def test_a_start_that_0_7_has_carried_out_holds(site):
    site.suppressions.add("sms", NUMBER, reason="fraud", source="operator")
    site.suppressions.apply_reply(reply("logins", "STOP", NOW))
    site.redis.client.hdel(key_of(site, "sms", NUMBER), "locked")
    assert reasons(site, "sms", NUMBER) == [("fraud", "all")]


@pytest.mark.parametrize("is_archived", [False, True])
@pytest.mark.parametrize("was_removed", [False, True])
def test_a_bounce_of_0_7_keeps_the_unsubscribe_in_its_history(site, is_archived, was_removed):
    store_as_0_7(site, ADA, "opted_out", "mail", scope="optional")
    if was_removed:
        site.suppressions.remove("email", ADA)
    store_as_0_7(site, ADA, "recipient_refused", "mail")
    if is_archived:
        site.archive()
    counts, left = undo_bounces(site), [] if was_removed else [("opted_out", "optional")]
    assert (counts.lifted, counts.may_hide_unsubscribe) == (1, was_removed)
    assert reasons(site, "email", ADA) == left
    site.archive()
    site.flush()
    site.archive()
    assert reasons(site, "email", ADA) == left


@pytest.mark.parametrize("is_lost", [False, True])
@pytest.mark.parametrize("reason", [f"550 5.1.1 <{ADA}>: Rec", "550 5.1.1 No such user: <ada"])
def test_an_erasure_removes_the_address_from_an_imported_reason(site, reason, is_lost):
    store_as_0_7(site, ADA, reason, "import")
    site.suppressions.add_for(*report("unsubscribe"))
    site.archive()
    if is_lost:
        site.flush()
    site.suppressions.erase("email", ADA)
    site.copy()
    with site.database.reading() as connection:
        archived = connection.exec_driver_sql("SELECT fields FROM consent_changes").all()
    assert "<ada" not in str((archived, site.consent()))
    assert [scope for _, scope in reasons(site, "email", ADA)] == ["all", "optional"]


@pytest.mark.parametrize("was_lifted", [False, True])
def test_a_backup_brings_back_no_cause_that_was_lifted_before_an_erasure(site, was_lifted):
    site.suppressions.add("email", ADA, reason="requested", source="api")
    site.archive()
    put_back = site.back_up()
    if was_lifted:
        site.suppressions.remove("email", ADA)
    site.erasures.mark([hash_recipient("email", ADA)])
    site.suppressions.erase("email", ADA)
    site.archive()
    put_back()
    site.archive()
    assert reasons(site, "email", ADA) == ([] if was_lifted else [("requested", "all")])
    assert ADA not in str(site.consent())


def test_an_erasure_in_another_archive_lifts_no_opt_out(site, tmp_path):
    (tmp_path / "other").mkdir()
    archive = site.settings.archive.model_copy(update={"url": new_archive(tmp_path / "other")})
    with Site(site.settings.model_copy(update={"archive": archive})) as other:
        site.erasures.mark([hash_recipient("email", ADA)])
        site.archive()
        site.flush()
        key = store_as_0_7(other, ADA, "complaint", "mail")
        site.redis.client.hset(key, "since", micros(NOW - timedelta(days=1)))
        other.archive()
    site.archive()
    assert reasons(site, "email", ADA) == [("complaint", "all")]


def test_two_archives_merge_their_causes(site, tmp_path):
    site.suppressions.add_for(*report("unsubscribe"))
    site.suppressions.apply_reply(reply("logins", "STOP", NOW))
    site.archive()
    site.flush()
    (tmp_path / "other").mkdir()
    archive = site.settings.archive.model_copy(update={"url": new_archive(tmp_path / "other")})
    with Site(site.settings.model_copy(update={"archive": archive})) as other:
        other.suppressions.add_for(*report("bounce"))
        store_as_0_7(other, NUMBER, "fraud", "operator")
        other.archive()
    site.archive()
    assert reasons(site, "email", ADA) == [("recipient_refused", "all"), ("opted_out", "optional")]
    assert sorted(reasons(site, "sms", NUMBER)) == [("fraud", "all"), ("opted_out", "all")]


def test_blocking_a_url_that_had_failed_also_stops_tenants_endpoints(site):
    url = "https://example.com/hook"
    site.suppressions.add("webhook", url, reason="endpoint_gone", source="hooks")
    site.suppressions.add("webhook", url, reason="abuse", source="operator")
    assert stops_endpoints(site.suppressions.get("webhook", url).reason)


@pytest.mark.parametrize("text", ["a|b", "100%", "%7C", "ü /*", "cause:", ""])
def test_notes_stay_text(site, text):
    site.suppressions.add("email", ADA, reason="requested", source="api")
    site.suppressions.add("email", ADA, reason=text, source=text)
    site.archive()
    site.flush()
    site.archive()
    cause = site.suppressions.get("email", ADA).causes[1]
    assert (cause.reason, cause.source) == (text, text)
