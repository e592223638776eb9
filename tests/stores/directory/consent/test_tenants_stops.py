"""An opt-out that a tenant's account has got stops only that tenant's messages."""

import json
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import pytest

from notify.core.directory.replies import Reply, decode_reply, encode_reply
from notify.core.labels import TENANT_LABEL
from notify.core.notification import Notification
from notify.stores.limits.values import CapWindow
from tests.stores.directory.consent.events import ADA, NUMBER
from tests.support.archive.databases import postgresql_in_release
from tests.support.cli.running import offline, stored

__all__ = ["offline", "stored"]

pytestmark = [pytest.mark.redis, pytest.mark.essential]

NOW = datetime.now(UTC)
TENANTS = ("a", "b", None)


def reply(stored, word, tenant, minute=0):
    """``tenant`` is None for the shared number, and "" for one that no tenant has."""
    provider, at = "texts" if tenant is None else "clinics", NOW + timedelta(minutes=minute)
    fields = {"channel": "sms", "provider": provider, "sender": NUMBER, "keyword": word, "at": at}
    made = Reply(**fields, stop=word == "STOP", identity=uuid4().hex, tenant=tenant)
    stored.apply_reply(decode_reply(encode_reply(made).body))


def sms(tenant, priority="normal"):
    labels = {TENANT_LABEL: tenant} if tenant else {}
    return Notification(
        channel="sms", recipient=NUMBER, body="Hi", labels=labels, priority=priority
    )


def stopped(stored, priority="normal"):
    found = stored.stopping_many([sms(each, priority) for each in TENANTS])
    return "".join(tenant or "-" for tenant, each in zip(TENANTS, found, strict=True) if each)


@pytest.mark.parametrize(
    ("replies", "expected"),
    [
        ([("STOP", "a")], "a"),
        ([("STOP", "a"), ("STOP", "b"), ("START", "a")], "b"),
        ([("STOP", "a"), ("START", None), ("START", "b"), ("START", "")], "a"),
        ([("STOP", None), ("START", "a"), ("START", "")], "ab-"),
        ([("STOP", "a"), ("STOP", None), ("START", None)], "a"),
        ([("STOP", "")], "ab-"),
        ([("STOP", ""), ("START", "")], ""),
    ],
)
@pytest.mark.parametrize("order", [list, reversed])
def test_each_conversations_latest_reply_decides(stored, replies, expected, order):
    for minute, (word, tenant) in order([*enumerate(replies)]):
        reply(stored, word, tenant, minute)
    assert stopped(stored) == stopped(stored, "urgent") == expected


def test_a_tenants_stop_does_not_widen_another_cause(stored):
    stored.add("sms", NUMBER, reason="left", source="api", scope="optional")
    reply(stored, "STOP", "a")
    assert (stopped(stored), stopped(stored, "urgent")) == ("ab-", "a")
    assert "left (api)" in stored.stopping(sms("b")).failure.detail
    assert stored.add("sms", NUMBER, reason="fraud", source="operator")
    assert stopped(stored, "urgent") == "ab-"


@postgresql_in_release
def test_the_limits_count_another_tenants_message(site):
    def is_counted():
        key, cap = site.suppressions.key(sms("b")), CapWindow("DE", frozenset(), 600, 9)
        return bool(site.limits.count_in([cap], uuid4().hex, unless=key)[1])

    reply(site.suppressions, "STOP", "a")
    assert is_counted()
    reply(site.suppressions, "STOP", None)
    assert not is_counted()


@postgresql_in_release
def test_a_restore_and_an_erasure_keep_the_tenant(site):
    reply(site.suppressions, "STOP", "a")
    site.suppressions.erase("sms", NUMBER)
    site.archive()
    before = site.consent()
    site.flush()
    site.archive()
    assert (site.consent(), stopped(site.suppressions)) == (before, "a")


def test_an_export_and_the_history_name_the_tenant(offline, stored, tmp_path):
    for tenant in "ab":
        reply(stored, "STOP", tenant)
    assert "tenant b" in offline("suppression", "list").out
    history = json.loads(offline("suppression", "history", "sms", NUMBER, "--json").out)
    assert [each["tenant"] for each in history] == ["a", "b"]
    (path := tmp_path / "list.csv").write_text(offline("suppression", "export", "-").out)
    stored.remove("sms", NUMBER)
    assert "login codes" not in offline("suppression", "import", str(path), "--yes").out
    assert stopped(stored) == "ab"
    reply(stored, "START", "a", 60)
    assert stopped(stored) == "b"


@pytest.mark.parametrize(
    ("reason", "tenant"), [("unsubscribed", "a"), ("complaint", ""), ("bounce", "")]
)
def test_a_complaint_or_a_bounce_has_no_tenant(offline, stored, tmp_path, reason, tenant):
    (path := tmp_path / "list.csv").write_text(f"email,reason,tenant\n{ADA},{reason},a")
    offline("suppression", "import", str(path), "--yes")
    assert [each.tenant for each in stored.get("email", ADA).causes] == [tenant]


def test_an_operator_lifts_one_tenants_stop(offline, stored):
    for tenant in TENANTS:
        reply(stored, "STOP", tenant)
    refused = offline("suppression", "remove", "sms", NUMBER)
    assert (refused.code, "--opt-out stop --tenant b" in refused.err) == (2, True)
    for options, code, left in (
        (("--tenant", "c"), 1, "ab-"),
        (("--opt-out", "stop"), 0, "ab"),
        (("--tenant", "a"), 0, "b"),
        ((), 0, ""),
    ):
        assert offline("suppression", "remove", "sms", NUMBER, *options).code == code
        assert stopped(stored) == left
