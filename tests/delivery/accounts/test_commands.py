"""The commands that look at a provider, where it has tenants' accounts."""

import pytest

from notify.maintenance.doctor import accounts as doctor
from tests.delivery.accounts.site import CLINICS, PATIENT, SHARED, number_of, provider
from tests.support.cli.running import shell_of

MAIL = provider(
    "mail", 'tenant_values = ["sender"]\ntenant_secrets = ["server_token"]', profile="postmark-api"
)


@pytest.fixture
def notify(site, monkeypatch, capsys):
    (site.directory / "notify.toml").write_text('console.login = "none"')
    site.load(MAIL, channel="email")
    site.start(SHARED, CLINICS)
    return shell_of(site, monkeypatch, capsys)


def test_the_configuration_is_valid_without_the_tenants_values(notify):
    for command in (("config", "check"), ("providers",)):
        ran = notify(*command)
        assert (ran.code, ran.crash) == (0, None), ran.err


def test_a_test_needs_a_tenant_and_its_success_ends_the_accounts_failures(site, notify):
    site.onboard("c1")
    site.vendors.failures[number_of("c1")] = 400, {"code": 30002}
    site.send("c1")
    site.vendors.failures.clear()
    test = "providers", "test", "clinics", "--to", PATIENT, "--yes"
    assert "--tenant ID" in notify(*test).err
    assert site.state("c1") == "failing"
    ran = notify(*test, "--tenant", "c1")
    assert (ran.code, site.vendors.calls[-1].sender, site.state("c1")) == (0, number_of("c1"), "ok")
    assert "secret-of" not in ran.out + ran.err


def test_a_preview_has_the_accounts_sender(site, notify):
    site.tenants.put("c1")
    site.accounts.set(
        "c1", "mail", values={"sender": "a@c1.example"}, secrets={"server_token": "t"}
    )
    preview = "send", "email", "ada@example.com", "--subject", "Hi", "--body", "Hi", "--preview"
    assert "From: a@c1.example" in notify(*preview, "-", "--tenant", "c1").out
    without = notify(*preview, "-")
    assert (without.crash, "no provider" in without.err) == (None, True)


def test_the_doctor_names_the_accounts_that_cannot_send(site):
    site.start(SHARED, CLINICS)
    site.onboard("c1")
    assert "c1/clinics" not in str([*doctor.check(site.settings)])
    site.load(SHARED)
    assert "c1/clinics; channel sms has no provider clinics" in str([*doctor.check(site.settings)])
    site.environ["NOTIFY_ENCRYPTION_KEY_FILE"] = "other-key"
    site.load(SHARED, CLINICS)
    assert "c1/clinics; no key" in str([*doctor.check(site.settings)])
