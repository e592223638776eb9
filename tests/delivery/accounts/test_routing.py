"""Through which account a tenant's message goes, also if the accounts change while it waits."""

import pytest

from notify.intake import SendRequest, build
from tests.delivery.accounts.site import (
    CLINICS,
    ONLY_NUMBER,
    OWN,
    PATIENT,
    PLATFORM,
    SHARED,
    number_of,
    provider,
)
from tests.delivery.accounts.vendors import SILENCE

pytestmark = pytest.mark.essential

ONE, TWO = number_of("c1"), number_of("c2")
BACKUP = provider("backup", OWN)
OUTAGE = 503, {}
RESENDS = '[send]\nunknown = "resend"\n'
KEYS = "takes_idempotency_key = true\n"


def test_each_tenant_sends_as_itself_and_all_others_as_the_platform(site):
    site.start(CLINICS, SHARED)
    for tenant in ("c1", "c2"):
        site.onboard(tenant)
    site.tenants.put("c3")
    assert {site.send(each) for each in ("c1", "c2", "c3", None, "c1")} == {"sent"}
    assert [each[:2] for each in site.vendors.calls] == [
        ("ACc1clinics", ONE),
        ("ACc2clinics", TWO),
        ("ACplatform", PLATFORM),
        ("ACplatform", PLATFORM),
        ("ACc1clinics", ONE),
    ]
    assert (site.send("nobody"), site.senders) == ("permanent", [])


def test_only_an_account_with_secrets_has_its_tenant_in_the_url_for_receipts(site):
    site.start(CLINICS, provider("numbers", ONLY_NUMBER))
    site.onboard("c1")
    site.tenants.put("c2")
    site.accounts.set("c2", "numbers", values={"sender": TWO})
    assert [site.send(each) for each in ("c1", "c2")] == ["sent"] * 2
    own, shared = site.vendors.calls
    assert "tenant=c1" in own.fields["StatusCallback"]
    assert (shared.login, shared.sender) == ("ACplatform", TWO)
    assert "tenant" not in shared.fields["StatusCallback"]
    assert (site.send(), site.senders) == ("permanent", [])


def test_whatsapp_goes_through_the_tenants_number_at_meta(site):
    lists = 'tenant_values = ["phone_number_id", "language"]\ntenant_secrets = ["token"]'
    site.start(provider("meta", lists, profile="whatsapp-cloud"), channel="whatsapp")
    for tenant, id, language in ("c1", "101", "de"), ("c2", "102", "en_US"):
        site.tenants.put(tenant)
        site.vendors.tokens[id] = f"EAA{id}"
        values = {"phone_number_id": id, "language": language}
        site.accounts.set(tenant, "meta", values=values, secrets={"token": f"EAA{id}"})
        assert site.send(tenant, body=None, provider_template="visit") == "sent"
        call = site.vendors.calls[-1]
        assert (call.sender, call.fields["template"]["language"]["code"]) == (id, language)


def test_a_plain_email_gets_the_tenants_account_but_not_its_sender(site):
    lists = 'tenant_values = ["sender"]\ntenant_secrets = ["server_token"]'
    allowed = '[senders]\nallowed = ["*@example.com"]\n'
    site.start(allowed, provider("mail", lists, profile="postmark-api"), channel="email")
    site.tenants.put("c1", sender="brand@example.com")
    site.vendors.tokens["desk@c1.example"] = "server-token"
    values, secrets = {"sender": "desk@c1.example"}, {"server_token": "server-token"}
    site.accounts.set("c1", "mail", values=values, secrets=secrets)
    assert site.send("c1", recipient="ada@example.com", subject="Hi") == "sent"
    assert site.senders == ["desk@c1.example"]


def test_a_plain_messages_tenant_and_own_sender_are_hashed():
    email = {"channel": "email", "recipient": "ada@example.com", "subject": "Hi", "body": "Hi"}
    variants = [{}, {"tenant": "c1"}, {"tenant": "c2"}, {"tenant": "c1", "sender": "a@example.com"}]
    assert len({build(SendRequest(id="a", **email, **e)).content_hash for e in variants}) == 4


def test_an_account_counts_only_for_what_its_provider_admits(site):
    site.start(SHARED, provider("clinics", OWN, 'applications = ["desk"]'))
    site.onboard("c1")
    for id, sender in ("desk:1", ONE), ("login:1", PLATFORM):
        assert (site.send("c1", id=id), site.senders) == ("sent", [sender])
    assert (site.send(id="desk:2"), site.senders) == ("sent", [PLATFORM])


def test_failover_stays_among_the_tenants_accounts(site):
    site.start(CLINICS, SHARED, BACKUP)
    for tenant, name in ("c1", "clinics"), ("c1", "backup"), ("c2", "clinics"):
        site.onboard(tenant, name)
    site.vendors.failures = {ONE: OUTAGE, TWO: OUTAGE}
    assert (site.send("c1"), site.senders) == ("sent", [ONE, number_of("c1", "backup")])
    assert (site.send("c2"), site.senders) == ("temporary", [TWO])
    site.vendors.failures[TWO] = 400, {"code": 21612}  # "try the next provider"
    assert (site.retry(), site.senders) == ("permanent", [TWO])


def test_a_second_try_needs_another_account_of_the_same_tenant(site):
    site.start(CLINICS, SHARED, BACKUP)
    for tenant, name in ("c1", "clinics"), ("c1", "backup"), ("c2", "clinics"):
        site.onboard(tenant, name)
    first = {each: site.queue(each, id=each, priority="urgent") for each in ("c1", "c2")}
    assert {*map(site.deliver, first.values())} == {"sent"}
    assert [*site.stores.ledger.second_tries.existing(["c1", "c2"])] == ["c1"]
    second = first["c1"].evolve(generation=2, undelivered_by="clinics")
    assert (site.deliver(second), site.senders) == ("sent", [number_of("c1", "backup")])


def test_an_unreadable_account_waits_for_its_key(site):
    site.start(SHARED, CLINICS)
    site.onboard("c1")
    site.environ["NOTIFY_ENCRYPTION_KEY_FILE"] = "other-key"
    site.start(SHARED, CLINICS)
    assert (site.send("c1"), site.senders) == ("temporary", [])
    site.environ["NOTIFY_ENCRYPTION_KEY_FILE"] = "key"
    site.start(SHARED, CLINICS)
    site.ahead += 10
    assert (site.retry(), site.senders, site.state("c1")) == ("sent", [ONE], "ok")


@pytest.mark.parametrize("others", [(), (BACKUP,)])
def test_an_account_whose_provider_is_gone_never_falls_back(site, others):
    site.start(SHARED, CLINICS)
    site.onboard("c1")
    site.start(SHARED, *others)
    assert (site.send("c1"), site.senders, site.state("c1")) == ("permanent", [], "failing")
    assert site.accounts.delete("c1", "clinics")
    assert (site.send("c1"), site.senders) == ("sent", [PLATFORM])


def test_a_deletion_fails_what_was_queued_and_a_replay_uses_the_others(site):
    site.start(SHARED, CLINICS)
    site.onboard("c1")
    queued = site.queue("c1")
    site.accounts.delete("c1", "clinics")
    assert (site.deliver(queued), site.senders, len(site.dead)) == ("permanent", [], 1)
    assert (site.send("c1"), site.senders) == ("sent", [PLATFORM])
    replayed = site.queue("c1").evolve(generation=2)
    assert (site.deliver(replayed), site.senders) == ("sent", [PLATFORM])


@pytest.mark.parametrize(
    ("had_one", "change", "results", "senders"),
    [
        (False, lambda site: site.onboard("c1"), ["waiting", "sent"], [ONE]),
        (True, lambda site: site.onboard("c1"), ["waiting", "sent"], [ONE]),
        (True, lambda site: site.accounts.delete("c1", "clinics"), ["permanent"], []),
        (True, lambda site: site.tenants.delete("c1"), ["skipped"], []),
    ],
)
def test_the_claim_notices_a_change_since_the_reservation(
    site, monkeypatch, had_one, change, results, senders
):
    site.start(SHARED, CLINICS)
    site.onboard("c1", token="outdated") if had_one else site.tenants.put("c1")
    claim = site.worker.ledger.claim
    with monkeypatch.context() as patched:
        patched.setattr(
            site.worker.ledger, "claim", lambda *a, **k: (change(site), claim(*a, **k))[1]
        )
        found = [site.send("c1")]
    found += [site.retry() for _ in [*site.delayed]]
    assert (found, [each.sender for each in site.vendors.calls]) == (results, senders)


def test_during_a_restore_even_a_tenants_urgent_message_waits(site):
    site.start(SHARED, CLINICS)
    site.tenants.put("c1")
    site.stores.ledger.restore.hold()
    assert (site.send("c1", priority="urgent"), site.senders) == ("awaiting consent", [])
    assert (site.send(priority="urgent"), site.senders) == ("sent", [PLATFORM])


@pytest.mark.parametrize(
    ("change", "senders"),
    [
        (lambda site: site.onboard("c1"), [ONE]),
        (
            lambda site: site.accounts.set(
                "c1", "clinics", values={"account": "ACc1clinics", "sender": TWO}
            ),
            [],
        ),
        (lambda site: site.accounts.delete("c1", "clinics"), []),
    ],
)
def test_an_unknown_outcome_is_resent_only_with_the_same_values(site, change, senders):
    site.start(RESENDS, *(each + KEYS for each in (CLINICS, SHARED, BACKUP)))
    site.onboard("c1")
    site.onboard("c1", "backup")
    site.vendors.failures[ONE], message = SILENCE, site.queue("c1")
    assert site.deliver(message) == "unknown"
    site.vendors.failures.clear()
    change(site)
    site.retry()
    assert site.senders == senders
    assert senders or site.stores.ledger.record(message.notification.id).state == "unknown"


def test_a_denied_replay_through_a_chosen_provider_is_sent_after_a_correction(site):
    site.start(SHARED, CLINICS)
    right = site.onboard("c1").values
    site.accounts.set("c1", "clinics", values={**right, "account": "ACmistyped"})
    site.deliver(site.queue("c1").evolve(generation=2, provider="clinics"))
    site.onboard("c1")
    assert (site.retry(), site.senders) == ("sent", [ONE])


def test_what_the_platform_may_have_sent_is_not_resent_through_a_new_account(site):
    site.start(RESENDS, CLINICS + KEYS, SHARED + KEYS)
    site.tenants.put("c1")
    site.vendors.failures[PLATFORM] = SILENCE
    assert site.send("c1", id="doubt") == "unknown"
    site.onboard("c1")
    site.retry()
    assert (site.senders, site.stores.ledger.record("doubt").state) == ([], "unknown")


def test_a_rotated_shared_secret_reaches_every_account(site):
    site.start(provider("numbers", ONLY_NUMBER))
    for tenant, number in ("c1", ONE), ("c2", TWO):
        site.tenants.put(tenant)
        site.accounts.set(tenant, "numbers", values={"sender": number})
    assert site.send("c1") == "sent"
    site.vendors.tokens["ACplatform"] = "rotated"
    (site.directory / "secrets/platform-token").write_text("rotated")
    assert [site.send(each) for each in ("c1", "c2")] == ["sent"] * 2


def test_a_suppressed_recipient_takes_nothing_from_an_accounts_limit(site):
    site.start(provider("clinics", OWN, 'limits.quota = "1/d"'))
    site.onboard("c1")
    site.stores.suppressions.add("sms", PATIENT, reason="manual", source="test")
    assert (site.send("c1"), site.send("c1", recipient="+14155550124")) == ("permanent", "sent")
