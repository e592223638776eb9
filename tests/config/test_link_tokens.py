"""The tokens in the links that people receive."""

import pytest
from pydantic import SecretStr

from notify import Notification
from notify.config import load_settings
from notify.config.links import Link, LinkSettings
from notify.config.shipped import copy_shipped_config
from notify.errors import ConfigError

ADA, BO = "a" * 32, "b" * 32
URL = "https://notify.example.com/p"
LINKS = LinkSettings(url=URL, secret_file=SecretStr("1" * 32))


def token_of(url):
    return url.removeprefix(f"{URL}/").removesuffix("/inbox")


def load(directory, table):
    list(copy_shipped_config(directory))
    (directory / "secrets").mkdir(exist_ok=True)
    for digit in "123":
        (directory / "secrets" / f"key-{digit}").write_text(digit * 32)
    (directory / "secrets" / "short").write_text("short")
    (directory / "notify.toml").write_text(f"[links]\n{table}")
    return load_settings(directory, {}).links


def test_the_format_never_changes_because_old_emails_contain_it():
    assert (
        LINKS.preferences_url(ADA, "news") == f"{URL}/{ADA}.news.f0e1d2d5aedb47da8ca70fca45f2ed01"
    )


@pytest.mark.parametrize("category", ["news", "a" * 40, None])
def test_a_preference_token_never_expires(category):
    token = token_of(LINKS.preferences_url(ADA, category))
    assert LINKS.read(token, "preferences", now=1e12) == Link(person=ADA, category=category)
    assert LINKS.read(token, "inbox", now=0) is None


def test_an_inbox_token_expires_and_does_not_open_the_preferences():
    token = token_of(LINKS.inbox_url(ADA, 1000))
    assert LINKS.read(token, "inbox", now=999) == Link(person=ADA, expires_at=1000)
    assert LINKS.read(token, "inbox", now=1000) is None
    assert LINKS.read(token.replace(".1000.", ".2000."), "inbox", now=1000) is None
    assert LINKS.read(token, "preferences", now=0) is None


@pytest.mark.essential
def test_a_changed_token_is_refused():
    token = token_of(LINKS.preferences_url(ADA, "news"))
    changed = [token.replace(ADA, BO), token.replace("news", "orders"), token[:-1], f"{token}\n"]
    for each in [*changed, token.upper(), "", "é", f"{ADA}.news.", f"{ADA}.news.{'0' * 32}"]:
        assert LINKS.read(each, "preferences", now=0) is None
    assert LinkSettings().read(token, "preferences", now=0) is None


def test_links_survive_rotations_while_their_secret_is_listed(tmp_path):
    old = token_of(LINKS.preferences_url(ADA, "news"))
    table = f'url = "{URL}"\nsecret_file = "key-3"\n'
    links = load(tmp_path, table + 'previous_secret_files = ["key-2", "key-1"]')
    assert links.read(old, "preferences", now=0) == Link(person=ADA, category="news")
    assert token_of(links.preferences_url(ADA, "news")) != old
    assert load(tmp_path, table).read(old, "preferences", now=0) is None


@pytest.mark.parametrize(
    ("table", "problem"),
    [
        (f'url = "{URL}"', "secret_file: is required"),
        ('secret_file = "key-1"', "url: is required"),
        (f'url = "{URL}"\nsecret_file = "short"', "at least 24 characters"),
        ('url = "http://notify.example.com/p"\nsecret_file = "key-1"', "must be an https URL"),
        ('url = "http://localhost.example.com:80/p"\nsecret_file = "key-1"', "an https URL"),
        ('page.de.headline = "x"', "links.page.de.headline: unknown key"),
    ],
)
def test_unusable_settings_are_refused(tmp_path, table, problem):
    with pytest.raises(ConfigError, match=problem):
        load(tmp_path, table)


@pytest.mark.parametrize("url", [URL, "http://127.0.0.1:8460/p"])
def test_a_link_fits_the_unsubscribe_header(tmp_path, url):
    link = load(tmp_path, f'url = "{url}/"\nsecret_file = "key-1"').preferences_url(ADA, "news")
    email = Notification(
        channel="email", recipient="ada@example.com", subject="s", body="b", unsubscribe=link
    )
    assert email.unsubscribe.startswith(f"{url}/{ADA}.news.")
