"""The programs and files of recipes.md, run as they stand against one real site."""

import shutil
from contextlib import closing
from datetime import UTC, datetime, timedelta
from types import ModuleType
from uuid import uuid4
from zoneinfo import ZoneInfo

import pytest
from notify_client import Client, verify_callback

from notify.config import load_settings
from notify.local.application import replies_urls
from notify.testing.sandbox import Sandbox
from tests.support.deployment import ROOT, Deployment
from tests.support.manual import MANUAL, commands, fenced
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

PAGE, SECRET = MANUAL.with_name("recipes.md"), "k" * 44


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    directory = tmp_path_factory.mktemp("recipes")
    with (
        Sandbox() as sandbox,
        new_vhost(servers) as vhost,
        closing(Deployment(directory, sandbox, servers, vhost.url, uuid4().hex)) as site,
    ):
        config, shipped = directory / "config", ROOT / "config"
        shutil.copytree(shipped / "templates", config / "templates")
        shutil.copy(shipped / "categories.toml", config)
        shutil.copy(shipped / "channels/optional/person.toml", config / "channels")
        files = [*fenced(PAGE, "toml"), *fenced(PAGE, "text")]
        for name, text in [*files, ("config/secrets/callback-shop", SECRET)]:
            (directory / name).parent.mkdir(exist_ok=True)
            hooks = f"{sandbox.http_url}/hook"
            (directory / name).write_text(text.replace("https://shop.example/hooks", hooks))
        with (config / "channels/sms.toml").open("a") as file:
            file.write('replies_callback = "shop"\n')
        site.environ["NOTIFY_RECEIPTS_URL"] = f"{site.api_url}/receipts"
        site.environ["NOTIFY_RECEIPTS_SECRET"] = SECRET
        site.settings = load_settings(environ=site.environ)
        assert not site.settings.problems
        site.declare()
        (create_key,) = commands(PAGE)
        site.key = site.api_key(*create_key.words[3:])
        site.client = Client(site.api_url, site.api_key("shop", "--scope", "read"))
        site.start("worker", "normal")
        site.start("beat")
        site.archiver()
        site.api()
        sandbox.post_replies_to(*replies_urls(site.settings))
        yield site


@pytest.fixture
def load(site, monkeypatch):
    monkeypatch.setenv("NOTIFY_API_URL", site.api_url)
    monkeypatch.setenv("NOTIFY_API_KEY", site.key)

    def load(name):
        module = ModuleType(name)
        exec(dict(fenced(PAGE, "python"))[f"{name}.py"], vars(module))
        return module

    return load


def states(site, *ids):
    return [site.client.status(id).state for id in ids]


def arrived(site, recipient):
    """Waits for the recipient's only message, and for Notify to have recorded it."""
    (message,) = site.sandbox.wait_for(1, 60, recipient)
    site.until_sent(message.id)
    return message


def handle(site, recipe, **fields):
    """Passes the event with these fields to the recipe, twice as a retry would."""

    def posted():
        posts = site.sandbox.received("/hook/notify")
        events = (verify_callback(each.body.encode(), each.headers, SECRET) for each in posts)
        return [each for each in events if fields.items() <= vars(each).items()]

    for event in eventually(posted, "the callback") * 2:
        recipe.on_event(event)


def reply(site, recipe, number, text):
    site.sandbox.reply(number, text)
    handle(site, recipe, sender=number, text=text)


def test_reminders_are_moved_and_answered(site, load):
    recipe, number = load("reminders"), "+491701250001"
    tomorrow = datetime.now(UTC) + timedelta(days=1)
    recipe.book(7, 1, number, tomorrow + timedelta(days=7))
    assert states(site, "visit-7-1-24h", "visit-7-1-2h") == ["scheduled"] * 2
    for _ in range(2):
        recipe.book(7, 2, number, tomorrow)
    assert states(site, "visit-7-1-24h", "visit-7-1-2h") == ["cancelled"] * 2
    assert f"{tomorrow:%d %b at %H:%M}" in arrived(site, number).body

    reply(site, recipe, number, "Yes!")
    assert (recipe.answers, states(site, "visit-7-2-2h")) == ({"7-2": True}, ["scheduled"])
    reply(site, recipe, number, "Where can I park?")
    assert [each.text for each in recipe.for_staff.values()] == ["Where can I park?"]
    reply(site, recipe, number, "no")
    assert (recipe.answers, states(site, "visit-7-2-2h")) == ({"7-2": False}, ["cancelled"])


def test_a_series_stops_for_the_user_who_acts(site, load):
    recipe, now = load("series"), datetime.now(UTC)
    for trial in (1, 1, 2):
        recipe.start_trial(trial, f"trial{trial}@example.com", now)
    assert arrived(site, "trial1@example.com").subject == "Welcome"
    recipe.on_purchase(1)
    assert states(site, "trial-1-day-3", "trial-1-day-12") == ["cancelled"] * 2
    assert states(site, "trial-2-day-3", "trial-2-day-12") == ["scheduled"] * 2


def test_a_person_chooses_the_digest_frequency(site, load):
    # In this zone, no digest falls due during the test.
    zone = "Asia/Tokyo" if 6 < datetime.now(UTC).hour < 12 else "UTC"
    recipe = load("frequency")
    recipe.client.put_person("ada", email="ada@example.com", zone=zone)

    def digest_of(id, summary):
        recipe.choose("ada", summary)
        recipe.on_comment(id, "ada", "Plans", "Bo", "Later")

        def joined():
            item = site.client.status(f"comment-{id}-ada")
            # Until it is routed, the item has a short wait of its own.
            return (
                item.state == "routed" and (item.waiting or {}).get("reason") == "digest" and item
            )

        item = eventually(joined, "its digest's time")
        return item.digest, datetime.fromisoformat(item.waiting["until"]).astimezone(ZoneInfo(zone))

    (daily, morning), (weekly, monday) = digest_of(1, "daily"), digest_of(2, "weekly")
    assert daily != weekly == digest_of(3, "weekly")[0]
    assert (f"{morning:%H:%M}", f"{monday:%a %H:%M}") == ("09:00", "Mon 09:00")
    assert morning - datetime.now(UTC) < timedelta(days=1)
    recipe.choose("ada", "immediate")
    recipe.on_comment(4, "ada", "Plans", "Bo", "Now")
    assert arrived(site, "ada@example.com").subject == "1 new comment on Plans"


def test_the_second_person_is_asked_unless_the_first_acknowledges(site, load):
    recipe = load("escalation")
    people = "awake", "spared", "asleep", "second", "stand-in"
    numbers = {name: f"+49170125001{index}" for index, name in enumerate(people)}
    for name, number in numbers.items():
        recipe.client.put_person(name, sms=number)
    recipe.client.put_person("no-phone", email="no-phone@example.com")
    now = datetime.now(UTC)
    recipe.open_incident("1", "asleep", "second", now - recipe.PATIENCE + timedelta(seconds=2))
    recipe.open_incident("2", "awake", "spared", now)
    recipe.open_incident("3", "no-phone", "stand-in", now)

    assert "Incident 2" in arrived(site, numbers["awake"]).body
    reply(site, recipe, numbers["awake"], "ack")
    handle(site, recipe, id="shop:incident-3", state="missed")
    assert "Incident 3" in arrived(site, numbers["stand-in"]).body
    assert "Incident 1" in arrived(site, numbers["second"]).body
    assert states(site, "incident-2-later", "incident-3-later") == ["cancelled"] * 2
    assert site.sandbox.received(numbers["spared"]) == []
