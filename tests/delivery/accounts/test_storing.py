"""The settings of a provider with accounts, and storing, restoring and deleting an account."""

from functools import partial

import pytest
from sqlalchemy import select

from notify.config.accounts import number_key
from notify.config.provider_warnings import sandbox_warnings
from notify.config.receipts import ReceiptScope
from notify.errors import InvalidNotification, LedgerUnavailable, NotFound
from notify.operations.restore import restore
from notify.providers.receipts.replies import read_reply
from notify.stores.archive.schema import CHANGE_LOG
from notify.stores.reply_owners import find_owner
from tests.delivery.accounts.site import (
    CLINICS,
    ONLY_NUMBER,
    OWN,
    PATIENT,
    PLATFORM,
    SHARED,
    SHARED_LOGIN,
    number_of,
    provider,
)

pytestmark = pytest.mark.essential

GOOD = {"account": "ACone", "sender": "+15005550101"}
TOKEN = {"auth_token": "hunter2hunter2"}


def owner(site, text, name="clinics"):
    (settings,) = (each for each in site.settings.channel("sms").providers if each.name == name)
    return site.stores.accounts.tenant_with_number("sms", name, [number_key(settings, text)])


def history(site):
    with site.stores.database.reading() as connection:
        return " ".join(connection.scalars(select(CHANGE_LOG.c.fields)))


@pytest.mark.parametrize(
    ("profile", "lines", "problem"),
    [
        ("twilio", OWN.replace('"sender"', '"sender", "api"'), "api could change the host"),
        ("amazon-sns", 'tenant_values = ["region"]', "region could change the host"),
        ("twilio", OWN.replace('"sender"', '"number"'), "number is unknown; the profile has"),
        ("twilio", f'{OWN}\nvalues.sender = "+15005550006"', "sender is also in values"),
        ("twilio", 'tenant_values = ["account", "sender"]', "auth_token_file: is required"),
    ],
)
def test_a_mistake_in_the_lists_is_named(site, profile, lines, problem):
    assert problem in str(site.load(SHARED, provider("clinics", lines, profile=profile)))


def test_a_provider_with_accounts_needs_the_key_and_a_name_of_its_own(site):
    site.load(provider("clinics", OWN, profile="twilio-whatsapp"), channel="whatsapp")
    assert "name: another channel uses it" in str(site.load(CLINICS))
    del site.environ["NOTIFY_ENCRYPTION_KEY_FILE"]
    assert "need encryption.key_file" in str(site.load(provider("other", OWN)))


@pytest.mark.parametrize(
    ("values", "secrets", "field"),
    [
        ({"sender": "+15005550101"}, TOKEN, "values.account"),
        ({"account": "ACone"}, TOKEN, "values.sender"),
        (GOOD, None, "secrets.auth_token"),
        (GOOD | {"account": "SKone"}, TOKEN, "values.account"),
        (GOOD | {"api": "https://example.com"}, TOKEN, "values.api"),
        (GOOD | {"sender": "(202) 555-0101"}, TOKEN, "values.sender"),
        (GOOD | {"sender": "020 7946 0101"}, TOKEN, "values.sender"),
        (GOOD | {"account": "0123456789abcdef" * 2}, TOKEN, "values.account"),
        (GOOD | {"account": "+15005550101"}, TOKEN, "values.account"),
        (GOOD | {"account": TOKEN["auth_token"]}, TOKEN, "values.account"),
        (GOOD | {"account": ".."}, TOKEN, "values.account"),
        (GOOD | {"sender": 15005550101}, TOKEN, "values.sender"),
        (GOOD | {"sender": "1 (500) 555-0000"}, TOKEN, "values.sender"),
        (GOOD | {"sender": number_of("c2")[1:]}, TOKEN, "values.sender"),
        (GOOD, {"auth_token": "hunter2hunter2\n"}, "secrets.auth_token"),
        (GOOD, {"Hunter2hunter2": "auth_token"}, "secrets"),
        (["hunter2"], TOKEN, "values"),
    ],
)
def test_a_bad_account_names_the_value_and_stores_nothing(site, values, secrets, field):
    site.start(SHARED, CLINICS)
    site.onboard("c2")
    site.tenants.put("c1")
    with pytest.raises(InvalidNotification) as raised:
        site.accounts.set("c1", "clinics", values=values, secrets=secrets)
    assert raised.value.field == field
    assert "unter2" not in str(raised.value)
    assert site.accounts.list("c1") == []


@pytest.mark.parametrize("sender", ["+999123456789", "12025550101", "00442079460101", "89887"])
def test_an_international_number_or_a_short_code_is_accepted(site, sender):
    site.start(CLINICS)
    site.tenants.put("c1")
    site.accounts.set("c1", "clinics", values=GOOD | {"sender": sender}, secrets=TOKEN)
    assert owner(site, sender) == "c1"


def test_an_account_needs_its_tenant_and_a_provider_with_accounts(site):
    site.start(SHARED, CLINICS)
    with pytest.raises(NotFound, match="no tenant c1"):
        site.accounts.set("c1", "clinics", values=GOOD, secrets=TOKEN)
    site.tenants.put("c1")
    with pytest.raises(NotFound, match="known: clinics"):
        site.accounts.set("c1", "platform", values=GOOD, secrets=TOKEN)


def test_secrets_are_kept_unless_given_and_are_never_shown_or_stored_in_clear(site):
    site.start(CLINICS)
    site.tenants.put("c1")
    site.accounts.set("c1", "clinics", values=GOOD, secrets=TOKEN)
    site.tenants.put("c1", name="Renamed")
    shown = site.accounts.set("c1", "clinics", values=GOOD | {"sender": "Dentist"})
    assert shown == site.accounts.get("c1", "clinics")
    assert (shown.values["sender"], shown.secret_names) == ("Dentist", ("auth_token",))
    stored = site.stores.tenants.get("c1").account("clinics")
    assert site.settings.encryption.open_account(stored.sealed).secrets == TOKEN
    assert "hunter2" not in f"{shown} {[*site.stores.changes]}"


def test_a_number_in_the_platforms_messaging_service_keeps_its_replies(site):
    shared = 'vendor_account = "one"\nvalues.messaging_service = "MGall"'
    site.start(provider("platform", SHARED_LOGIN, shared), provider("numbers", ONLY_NUMBER, shared))
    site.tenants.put("c1")
    site.accounts.set("c1", "numbers", values={"sender": GOOD["sender"]})
    find = partial(find_owner, site.stores, "sms")
    for at in site.settings.channel("sms").providers:
        for to, expected in (GOOD["sender"], ("numbers", "c1")), (PLATFORM, ("platform", None)):
            event = {"From": PATIENT, "To": to, "MessagingServiceSid": "MGall", "Body": "STOP"}
            scope = ReceiptScope("sms", at.name)
            (stop,) = read_reply(event, at, scope, site.settings, site.now(), find)
            assert (stop.provider, stop.tenant) == expected


def test_a_number_has_one_account_until_that_gives_it_up(site):
    site.start(SHARED, CLINICS, provider("numbers", ONLY_NUMBER))
    first, second = (site.onboard(each).values["sender"] for each in ("c1", "c2"))
    assert [owner(site, e) for e in (first, second[1:], PLATFORM)] == ["c1", "c2", None]
    with pytest.raises(InvalidNotification, match="another provider"):
        site.accounts.set("c1", "numbers", values={"sender": first})
    for tenant in ("c1", "c2"):  # a name gets no replies
        site.accounts.set(tenant, "numbers", values={"sender": "Dentist"})
    site.accounts.set("c1", "clinics", values=GOOD)
    site.accounts.set("c2", "numbers", values={"sender": first})
    assert (owner(site, first), owner(site, first, "numbers")) == (None, "c2")
    site.tenants.delete("c2")
    site.accounts.delete("c1", "clinics")
    assert not site.stores.redis.client.keys(f"{site.settings.redis.prefix}:account-*")


def test_the_archive_restores_accounts_and_forgets_deleted_secrets(site):
    site.start(CLINICS)
    kept = site.onboard("c1")
    site.onboard("c2")
    site.tenants.put("c2", name="Two")
    sealed = site.stores.tenants.get("c2").account("clinics").sealed
    restore(site.stores)
    assert sealed in history(site)
    assert [site.accounts.delete("c2", "clinics") for _ in range(2)] == [True, False]
    restore(site.stores)
    assert sealed not in history(site)

    client = site.stores.redis.client
    client.delete(*client.keys(f"{site.settings.redis.prefix}:*"))
    site.stores.ledger.restore.hold()
    for call in (site.accounts.get, site.accounts.delete, site.accounts.set):
        with pytest.raises(LedgerUnavailable, match="not restored"):
            call("c1", "clinics")
    site.stores.ledger.restore.end_hold(site.stores.ledger.restore.state())
    restore(site.stores)
    assert (site.accounts.list("c1"), site.accounts.list("c2")) == ([kept], [])
    assert (owner(site, number_of("c1")), site.tenants.get("c2").name) == ("c1", "Two")


def test_encrypting_again_lets_the_old_key_go(site):
    site.start(CLINICS)
    stored = site.onboard("c1")
    site.environ["NOTIFY_ENCRYPTION_KEY_FILE"] = "other-key"
    site.start(CLINICS)
    unreadable = site.accounts.get("c1", "clinics")
    assert (unreadable.state, unreadable.values) == ("failing", {})
    assert "key that is not listed" in unreadable.problem
    with pytest.raises(InvalidNotification, match="secrets: are required"):
        site.accounts.set("c1", "clinics", values=GOOD)

    (site.directory / "notify.toml").write_text('encryption.previous_key_files = ["key"]')
    site.start(CLINICS)
    assert site.accounts.encrypt_again() == 1
    (site.directory / "notify.toml").write_text("")
    site.start(CLINICS)
    assert site.accounts.get("c1", "clinics") == stored


def test_the_warning_of_a_sandbox_says_whose_messages_it_gets(site):
    sandbox = 'type = "profile"\nprofile = "generic-http"\nvalues.url = "http://127.0.0.1:8025/sms"'
    shared, own = (f'[[providers]]\nname = "{name}"\n{sandbox}\n' for name in ("all", "own"))
    assert not site.load(shared, f'{own}tenant_values = ["sender"]\n', CLINICS)
    of_shared, of_own = sandbox_warnings(site.settings, {})
    assert "every message that uses no tenant's account" in of_shared
    assert "the messages of the tenants that have an account there" in of_own
