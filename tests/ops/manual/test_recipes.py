"""The programs and files of workflows.md and sequences.md, run against one real site."""

import ast
import re
import shutil
import sys
import tomllib
from contextlib import closing
from datetime import UTC, datetime, timedelta
from types import ModuleType
from uuid import uuid4
from zoneinfo import ZoneInfo

import pytest
import requests
from notify_client import Client, verify_callback
from notify_client.testing import FakeClient

from notify.config import load_settings
from notify.local.application import replies_urls
from notify.testing.sandbox import Sandbox
from tests.support.deployment import ROOT, Deployment
from tests.support.link_settings import links_environ
from tests.support.manual import MANUAL, commands, fenced
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

WORKFLOWS, SEQUENCES = map(MANUAL.with_name, ("workflows.md", "sequences.md"))
SECRET = "k" * 44


def files(*languages):
    found = {}
    for language in languages:
        found.update(fenced(WORKFLOWS, language, "Conditions") + fenced(SEQUENCES, language))
    return found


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
        shutil.copytree(shipped / "sequences", config / "sequences")
        for name, text in files("toml", "text").items():
            (directory / name).parent.mkdir(exist_ok=True)
            (directory / name).write_text(text.replace('"15m"', '"8s"'))
        for name in ("visit-unconfirmed", "visit-reminder"):
            shutil.copy(
                config / "templates/visit-confirm/workflow.toml", config / "templates" / name
            )
        (directory / "secret").write_text(SECRET)
        (config / "callbacks.toml").write_text(
            f'[shop]\nurl = "{sandbox.http_url}/hook"\nsecret_file = "{directory}/secret"\n'
        )
        site.environ |= links_environ(directory)
        with (config / "channels/sms.toml").open("a") as file:
            file.write('replies_callback = "shop"\n')
        site.environ["NOTIFY_RECEIPTS_URL"] = f"{site.api_url}/receipts"
        site.environ["NOTIFY_RECEIPTS_SECRET"] = SECRET
        site.settings = load_settings(environ=site.environ)
        assert not site.settings.problems
        site.declare()
        create_key, *_ = commands(SEQUENCES)
        site.key = site.api_key(*create_key.words[3:])
        site.client = Client(site.api_url, site.api_key("shop", "--scope", "read"))
        assert site.cli("config", "check").returncode == 0
        site.start("worker", "normal")
        site.start("worker", "urgent")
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
        exec(files("python")[f"{name}.py"], vars(module))
        return module

    return load


def arrived(site, recipient):
    """Waits for the recipient's only message, and for Notify to have recorded it."""
    (message,) = site.sandbox.wait_for(1, 60, recipient)
    site.until_sent(message.id)
    return message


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


def steps(site, id):
    return [each.state for each in site.client.sequence(id).steps]


def texts(site, number):
    return [each.body for each in site.sandbox.received(number)]


def test_the_guide_shows_the_shipped_sequence_and_short_programs():
    name = "config/sequences/onboarding.toml"
    assert tomllib.loads(files("toml")[name]) == tomllib.loads((ROOT / name).read_text())
    for _, program in fenced(SEQUENCES, "python"):
        functions = [each for each in ast.parse(program).body if isinstance(each, ast.FunctionDef)]
        assert 0 < sum(each.end_lineno - each.lineno + 1 for each in functions) <= 5


def test_onboarding_stops_for_the_person_who_buys(site, load):
    program, ends = load("onboarding"), datetime.now(UTC).date() + timedelta(days=14)
    for person in ("buyer", "buyer", "other"):
        program.client.put_person(person, email=f"{person}@example.com")
        program.on_sign_up(person, ends)
    assert f"{ends:%-d %B}" in arrived(site, "buyer@example.com").body
    program.on_purchase("buyer")
    program.on_purchase("somebody-without-a-trial")
    assert steps(site, "trial-buyer")[1:] == ["cancelled"] * 2
    assert steps(site, "trial-other")[1:] == ["scheduled"] * 2


def test_the_desk_hears_only_of_the_appointment_that_is_not_answered(site, load):
    program, client = load("visits"), Client(site.api_url, site.key)
    numbers = {name: f"+49170125000{n}" for n, name in enumerate(("u7", "Ann", "Ben", "Cy", "Di"))}
    for name, number in numbers.items():
        client.put_person(name, sms=number)
    tomorrow = datetime.now(UTC) + timedelta(days=1, seconds=2)
    for name, days in (("Ann", 7), ("Ben", 0), ("Cy", 7), ("Di", 7)):
        program.book(client, f"visit-{name}", name, name, tomorrow + timedelta(days=days))
    (link,) = re.findall(r"/p/\S+", arrived(site, numbers["Ann"]).body)
    assert requests.post(site.api_url + link, timeout=60).ok
    assert steps(site, "visit-Ann")[1:] == ["cancelled", "scheduled"]

    arrived(site, numbers["Cy"])
    site.sandbox.reply(numbers["Cy"], "Sorry, no")
    eventually(lambda: client.sequence("visit-Cy").declined, "the NO")
    assert steps(site, "visit-Cy")[1:] == ["cancelled"] * 2

    arrived(site, numbers["Di"])
    program.move(client, "visit-Di", "visit-Di-2", "Di", "Di", tomorrow + timedelta(days=9))
    site.until_sent("shop:visit-Di-2:confirm:sms")
    site.sandbox.reply(numbers["Di"], "Yes please")
    eventually(lambda: client.sequence("visit-Di-2").state == "acknowledged", "the YES")
    assert client.sequence("visit-Di").state == "cancelled"
    assert arrived(site, numbers["u7"]).body.startswith("Ben has not confirmed")


def test_the_unit_test_of_the_appointment_passes(site, load, tmp_path, monkeypatch):
    (tmp_path / "notify-site.json").write_text(site.cli("config", "export").stdout)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setitem(sys.modules, "visits", program := load("visits"))
    load("test_visits").test_the_reminder_is_due_two_hours_before()

    fake = FakeClient(site="notify-site.json")
    program.book(fake, "visit-7", "u42", "Ada", datetime.now(UTC) + timedelta(days=7))
    for declined, state in ((False, "acknowledged"), (True, "declined")):
        event = verify_callback(*fake.answer_sequence("visit-7", SECRET, declined=declined), SECRET)
        assert (event.state, event.how, event.step) == (state, "reply", "confirm")
    assert {each.state for each in fake.sequence("visit-7").steps} == {"cancelled"}


def test_of_two_open_incidents_only_the_unanswered_one_escalates(site, load):
    program = load("incidents")
    first, second = "+491701250011", "+491701250012"
    program.client.put_person("first", sms=first)
    program.client.put_person("second", sms=second)
    for number in ("1", "2"):
        program.open_incident(number, "first", "second")
    site.sandbox.wait_for(2, 60, first)
    older = next(each for each in texts(site, first) if "Incident 1" in each)
    site.until_sent("shop:incident-1:first:sms")
    site.sandbox.reply(first, re.search(r"ACK \d+", older)[0].lower())
    eventually(lambda: site.client.sequence("incident-1").state == "acknowledged", "the reply")
    eventually(lambda: any("Incident 2" in each for each in texts(site, second)), "the escalation")
    assert site.client.sequence("incident-2").acknowledged is None
