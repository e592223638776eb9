"""What ``config check`` says about providers' purposes, and where the lists do not apply."""

import pytest

from notify import Notification
from notify.config import AnyProvider
from notify.core.channels import NULL_RECIPIENTS
from notify.providers.routing import candidates
from tests.support.cli.running import offline

__all__ = ["offline"]

TABLES = {
    "sms": 'type = "profile"\nprofile = "generic-http"\nvalues.url = "https://sms.example/send"',
    "email": 'type = "smtp"\nhost = "mail.example.com"\nsender = "shop@example.com"',
    "webhook": 'type = "profile"\nprofile = "plain"',
    "inbox": 'type = "built-in"',
}
NEWS = 'categories = ["news"]'
CLINIC = 'applications = ["clinic"]'


@pytest.fixture
def check(offline, tmp_path):
    (tmp_path / "categories.toml").write_text('[news]\ntitle = "News"\n')

    def run(channel, *settings):
        tables = (
            f'[[providers]]\nname = "p{n}"\n{TABLES[channel]}\n{each}\n'
            for n, each in enumerate(settings)
        )
        (tmp_path / f"channels/{channel}.toml").write_text("".join(tables))
        return offline("config", "check")

    return run


@pytest.mark.parametrize(
    ("setting", "error"),
    [
        ('categories = ["News"]', "the category News is not in categories.toml; known: news"),
        ("categories = []", "categories"),
        ('stop_scope = "optional"', "needs categories or applications"),
        ('categories = "news"', "categories"),
        ('applications = ["shop:"]', "without a colon"),
        ('applications = ["shop, crm"]', "one application"),
        ('applications = [""]', "one application"),
    ],
)
def test_a_list_that_can_match_nothing_is_refused(check, setting, error):
    ran = check("sms", setting, "")
    assert ran.code != 0 and error in ran.err


@pytest.mark.parametrize(
    ("channel", "settings", "warning"),
    [
        ("sms", [NEWS], "p0 is only for the category news. Other messages have no provider"),
        ("webhook", [f'{NEWS}\nmatch = [{{ host = "a.example" }}]', ""], "have no provider"),
        ("sms", [f'{NEWS}\ncountries = ["+49"]', ""], "no provider for other countries than +49"),
        ("email", [NEWS, 'senders = ["*@a.example"]'], "no provider for other senders"),
        ("sms", ['senders = ["*@a.example"]'], "remove senders from channels/sms.toml"),
        ("sms", ['ignores = ["headers"]'], "that key is only for email"),
        ("sms", ['sandbox = "http://127.0.0.1:8025"'], "remove sandbox"),
        ("inbox", [NEWS], "remove categories"),
        ("sms", [CLINIC, f"{CLINIC}\n{NEWS}", ""], "p0 gets those messages first"),
        ("sms", [f"{CLINIC}\n{NEWS}", f"{CLINIC}\nweight = 1", ""], "p1 gets those messages first"),
        ("sms", ['vendor_account = "a"', ""], "no other provider has the vendor_account a"),
    ],
)
def test_warnings(check, channel, settings, warning):
    ran = check(channel, *settings)
    assert ran.code == 0 and warning in ran.out, ran.out + ran.err


@pytest.mark.parametrize(
    "settings",
    [
        [f"{CLINIC}\n{NEWS}", CLINIC],
        [CLINIC, CLINIC],
        [f"{CLINIC}\n{NEWS}", CLINIC, f"{CLINIC}\n{NEWS}"],
        [f'{CLINIC}\ncountries = ["+49"]', f"{CLINIC}\n{NEWS}"],
        [f"{CLINIC}\nweight = 1", f"{CLINIC}\n{NEWS}\nweight = 1"],
    ],
    ids=["narrower first", "standby", "narrower standby", "other countries", "weights"],
)
def test_a_provider_that_gets_its_messages_or_is_a_standby_is_not_shadowed(check, settings):
    ran = check("sms", *settings, "")
    assert ran.code == 0 and "messages first" not in ran.out, ran.out + ran.err


@pytest.mark.parametrize(
    ("files", "account", "is_shared"),
    [("key key", "", True), ("key copy", "", False), ("key copy", 'vendor_account = "a"', True)],
)
def test_copied_credentials_need_a_vendor_account(offline, tmp_path, files, account, is_shared):
    (tmp_path / "secrets").mkdir(exist_ok=True)
    for name in ("key", "copy"):
        (tmp_path / "secrets" / name).write_text("k" * 44)
    with (tmp_path / "notify.toml").open("a") as file:
        file.write('\n[receipts]\nurl = "https://notify.example/receipts"\nsecret_file = "key"\n')
    tables = (
        f'[[providers]]\nname = "p{n}"\ntype = "profile"\nprofile = "whatsapp"\n{account}\n'
        f'values = {{ phone_number_id = "10654{n}", language = "en" }}\n'
        f'secrets.token_file = "{file}"\n'
        for n, file in enumerate(files.split())
    )
    (tmp_path / "channels/sms.toml").write_text("".join(tables))
    ran = offline("config", "check")
    assert (ran.code, "vendor_account" in ran.out) == (0, not is_shared), ran.out + ran.err


def test_only_an_application_that_resembles_a_key_gets_a_warning(check, offline):
    assert offline("api-key", "create", "shop", "--scope", "send").code == 0
    assert "did you mean shop?" in check("sms", 'applications = ["Shop"]', "").out
    ran = check("sms", f'{NEWS}\napplications = ["shop", "billing"]', "")
    assert ran.code == 0 and "p0" not in ran.out


@pytest.mark.parametrize(
    "fields",
    [
        {"channel": "push", "recipient": f"a:{'f' * 64}", "body": "Hi"},
        {"channel": "sms", "recipient": NULL_RECIPIENTS["sms"], "body": "Hi"},
        {"channel": "webhook", "recipient": "https://a.example/", "id": "status:1", "data": 1},
    ],
    ids=["push", "heartbeat", "callback"],
)
def test_lists_do_not_apply_to(fields):
    providers = [AnyProvider(name="a", categories=("news",))]
    assert candidates(providers, Notification(**fields)) == providers
