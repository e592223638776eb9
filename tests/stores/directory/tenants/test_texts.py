"""A tenant's own wording, from the API and the command to the message that arrives."""

import json

import pytest
from notify_client import Client, InvalidRequest, NotFound
from notify_client.testing import FakeClient

from notify.errors import ConfigError
from notify.operations.api_keys import create_key
from notify.templates import Templates
from tests.support.web.api_client import Application, problem
from tests.support.workflows.families_site import families_site
from tests.support.workflows.people_site import sms_then_email
from tests.support.workflows.stepping import stepped_notify

DECLARATION = """description = "A visit."
[variables.start]
type = "datetime"
sample = 2027-03-01T09:00:00Z
[variables.room]
type = "line"
required = false
sample = "7"
[texts.reminder]
default = { en = "See you on {date}.", de = "Bis zum {date}." }
max_length = 1200
placeholders = { date = "start|date('medium')", room = "room", name = "person.name" }
"""
FILES = {
    "template.toml": DECLARATION,
    "workflow.toml": f'category = "news"\n{sms_then_email()}',
    "sms.txt": "{{ texts.reminder }}",
    "subject.txt": "Your visit",
    "html.html": "<p>{{ texts.reminder }}</p>",
}
START = {"start": "2027-03-05T09:00:00Z"}
DEFAULT = "See you on Mar 5, 2027."


def write(templates, **changes):
    (folder := templates / "visit").mkdir(parents=True, exist_ok=True)
    for name, text in (FILES | changes).items():
        (folder / name).write_text(text)


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    with families_site(tmp_path_factory.mktemp("texts"), servers) as site:
        write(site.config / "templates")
        keys = {
            "sender": create_key(site.config, name="sender", scopes=["send"]),
            "trial": create_key(site.config, name="trial", scopes=["tenants"], test=True),
        }
        site.keys = {n: Application(site.deployment.api_url, k) for n, (_, k) in keys.items()}
        site.stores.dead_letters.create()
        site.deployment.api()
        yield site


class Clinic:
    def __init__(self, site, notify):
        self.site, self.notify, self.who = site, notify, site.someone()
        self.id = f"c{self.who.run}"
        site.shop.call("PUT", f"tenants/{self.id}", {"name": "Clinic"}).raise_for_status()

    def call(self, method, language="en", app=None, **texts):
        path = f"tenants/{self.id}/texts/visit/{language}"
        return (app or self.site.shop).call(method, path, {"texts": texts} if texts else None)

    def start(self, variables=START, **fields):
        fields = {"tenant": self.id} | fields
        return self.notify.client().send_to(self.who.id, "visit", variables, **fields)

    def arrivals(self):
        queues, texts = self.notify.queues, []
        while due := [each for each in queues.waiting if each[0] <= queues.time]:
            queues.waiting.remove(due[0])
            texts += (text for _, text in self.notify.deliver(due[0][1])[1])
        queues.waiting.clear()
        self.notify.archive()
        return texts

    def reminds(self, *variables, **fields):
        self.start(*variables, **fields)
        return self.arrivals()[0]


@pytest.fixture
def clinic(site):
    write(site.config / "templates")
    with stepped_notify(site) as notify:
        yield Clinic(site, notify)


@pytest.mark.broker
@pytest.mark.redis
class TestOnASite:
    def test_a_waiting_run_gets_the_newest_text_of_its_own_tenant(self, clinic):
        assert clinic.reminds() == DEFAULT
        clinic.start()
        saved = clinic.call("PUT", reminder="{date} at Dr. <b>Li</b>, see Booking.com").json()
        assert saved["previews"]["sms"]["body"] == "Mar 1, 2027 at Dr. <b>Li</b>, see Booking. com"
        assert saved["previews"]["sms"]["segments"] == 1
        assert "&lt;b&gt;Li&lt;/b&gt;" in saved["previews"]["email"]["html"]
        assert clinic.arrivals()[0] == "Mar 5, 2027 at Dr. <b>Li</b>, see Booking. com"
        assert clinic.call("GET").json()["texts"] == saved["texts"]
        other = Clinic(clinic.site, clinic.notify)
        assert (other.reminds(), clinic.reminds(tenant=None)) == (DEFAULT, DEFAULT)
        assert [clinic.call(each).status_code for each in ("DELETE", "DELETE", "GET")] == [
            204,
            204,
            404,
        ]
        assert clinic.reminds() == DEFAULT

    def test_the_rendered_language_chooses_the_text(self, clinic):
        clinic.call("PUT", "en", reminder="Soon: {date}")
        assert clinic.reminds(language="de") == "Bis zum 05.03.2027."
        assert clinic.reminds(language="fr") == "Soon: Mar 5, 2027"  # which is rendered in English
        clinic.call("PUT", "DE", reminder="Bald: {date}")
        assert clinic.reminds(language="de-AT") == "Bald: 05.03.2027"
        assert clinic.reminds() == "Soon: Mar 5, 2027"
        refused = clinic.call("PUT", "fr", reminder="Bientôt")
        assert "visit is written only in de, en" in refused.text

    @pytest.mark.parametrize(
        ("texts", "cause"),
        [
            ({"reminder": "On {day}"}, "unknown placeholder {day}; known: {date}, {room}, {name}"),
            ({"reminder": "{{ start }}"}, "braces only around a placeholder"),
            ({"reminder": "{% if 1 %}"}, "braces only around a placeholder"),
            ({"reminder": "a" * 1201}, "at most 1200"),
            ({"reminder": "a" * 1200}, "cannot be sent by sms"),
            ({"reminder": " "}, "not empty"),
            ({"reminder": "a\x00"}, "control characters"),
            ({"reminder": "See https://evil.example"}, "must not contain a link"),
            ({"greeting": "Hello"}, "may have only reminder"),
        ],
    )
    def test_a_text_that_could_not_be_sent_is_refused(self, clinic, texts, cause):
        response = clinic.call("PUT", **texts)
        assert (problem(response)[0], cause in response.text) == (422, True), response.text
        assert clinic.call("GET").status_code == 404

    @pytest.mark.parametrize("edit", [(', room = "room"', ""), ("1200", "22"), None])
    def test_a_text_that_no_longer_fits_gives_way_to_the_default(self, clinic, edit):
        clinic.call("PUT", reminder="Please come to the room {room}").raise_for_status()
        assert clinic.reminds(START | {"room": "9"}) == "Please come to the room 9"
        if edit:
            files = {"template.toml": DECLARATION.replace(*edit), "subject.txt": "{{ room or 0 }}"}
            write(clinic.site.config / "templates", **files)
        id = clinic.start(START | {"room": "9"} if edit else START)
        assert clinic.arrivals()[0] == DEFAULT
        note = "sms has the default for reminder: the tenant's text does not fit"
        assert note in clinic.site.deployment.cli("status", id).stdout

    def test_a_preview_shows_a_stored_tenant_only_with_its_scope(self, clinic):
        clinic.call("PUT", reminder="Ours")
        asked = "POST", "templates/visit/preview"
        request = {"channel": "sms", "sample": True, "tenant": clinic.id}
        assert clinic.site.shop.call(*asked, request).json()["body"] == "Ours"
        assert clinic.site.keys["sender"].call(*asked, request).status_code == 403
        unknown = clinic.site.shop.call(*asked, request | {"tenant": "nobody"})
        assert "there is no tenant nobody" in unknown.text
        listed = clinic.site.shop.call("GET", "templates").json()["templates"]
        (text,) = (each["texts"]["reminder"] for each in listed if each["name"] == "visit")
        assert (text["max_length"], text["placeholders"]) == (1200, ["date", "room", "name"])

    def test_a_test_key_stores_nothing_and_a_deleted_tenant_keeps_nothing(self, clinic):
        assert clinic.call("PUT", app=clinic.site.keys["trial"], reminder="Trial").ok
        assert clinic.call("GET").status_code == 404
        clinic.call("PUT", reminder="Ours")
        clinic.site.shop.call("DELETE", f"tenants/{clinic.id}")
        assert clinic.call("PUT", reminder="Ours").status_code == 404
        clinic.site.shop.call("PUT", f"tenants/{clinic.id}", {})
        assert clinic.call("GET").status_code == 404

    def test_texts_are_restored_after_a_loss_of_redis(self, clinic):
        clinic.call("PUT", reminder="Ours")
        clinic.notify.archive()
        redis, prefix = clinic.site.stores.redis.client, clinic.site.settings.redis.prefix
        redis.delete(*redis.keys(f"{prefix}:*"))
        for _ in range(3):
            clinic.notify.archive()
        assert clinic.call("GET").json()["texts"] == {"reminder": "Ours"}

    @pytest.mark.parametrize("is_fake", [False, True])
    def test_the_light_client_and_its_fake_agree(self, clinic, is_fake, tmp_path):
        deployment = clinic.site.deployment
        (exported := tmp_path / "site.json").write_text(deployment.cli("config", "export").stdout)
        real = Client(deployment.api_url, clinic.site.shop.key)
        with FakeClient(site=exported) if is_fake else real as client:
            tenants, which = client.tenants, (clinic.id, "visit", "en")
            tenants.put(clinic.id)
            saved = tenants.set_texts(*which, {"reminder": "On {date}"})
            assert is_fake or saved.previews["sms"].body == "On Mar 1, 2027"
            for bad in ({"reminder": "{day}"}, {"reminder": "a" * 1201}, {"other": "a"}, {}):
                with pytest.raises(InvalidRequest, match="texts"):
                    tenants.set_texts(*which, bad)
            assert tenants.texts(*which).texts == saved.texts == {"reminder": "On {date}"}
            plain = {"template": "visit", "variables": START, "tenant": clinic.id}
            with pytest.raises(InvalidRequest, match="only a run gets"):
                client.send("sms", clinic.who.sms, **plain)
            tenants.delete_texts(*which)
            with pytest.raises(NotFound):
                tenants.texts(*which)

    def test_the_command_sets_shows_previews_and_deletes(self, clinic):
        cli, which = clinic.site.deployment.cli, (clinic.id, "visit", "en")
        done = cli("tenant", "text", "set", *which, "--text", "reminder=A=B on {date}")
        assert "A=B on Mar 1, 2027" in done.stdout, done.stderr
        shown = cli("tenant", "text", "show", *which, "--json")
        assert json.loads(shown.stdout) == {"texts": {"reminder": "A=B on {date}"}}
        assert (
            "A=B on" in cli("template", "render", "visit", "--sample", "--tenant", clinic.id).stdout
        )
        assert cli("tenant", "text", "delete", *which).returncode == 0
        assert cli("tenant", "text", "show", *which).returncode != 0


@pytest.mark.unit
@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ('visit."', 'visit."\nsecret = true', "texts: cannot be used in a secret template"),
        ("en = ", "fr = ", "texts.reminder.default: needs the template's own language, en"),
        ("zum {date}", "zum {day}", "default: has the unknown placeholder {day}"),
        ('"room",', '"rooms",', "placeholders.room: variable 'rooms' is not declared"),
        ("|date(", "|day(", "placeholders.date: unknown filter 'day'"),
        (
            "[texts.reminder]",
            '[texts.other]\ndefault = "a"\n[texts.reminder]',
            "other: is not used",
        ),
    ],
)
def test_a_mistake_in_the_declaration_is_named(tmp_path, old, new, expected):
    write(tmp_path, **{"template.toml": DECLARATION.replace(old, new)})
    with pytest.raises(ConfigError) as raised:
        Templates(tmp_path).get("visit")
    assert expected in str(raised.value)
