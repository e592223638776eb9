"""People's ids through nginx, the clients, the console and the command line."""

import json
import re
from contextlib import closing
from http.client import HTTPConnection
from urllib.parse import quote, urlsplit

import httpx
import pytest
from notify_client import Client, InvalidRequest, NotFound
from notify_client.testing import FakeClient

from notify.core.directory.person import person_key
from notify.operations.api_keys import create_key
from tests.support.deployment import ROOT
from tests.support.directory.person_ids import IDS, NOT_IDS, PADDED
from tests.support.waiting import eventually
from tests.support.web.nginx import documented_proxy
from tests.support.workflows.people_site import people_site

pytestmark = [pytest.mark.broker, pytest.mark.redis]


@pytest.fixture(scope="module")
def site(servers, tmp_path_factory):
    inbox = (ROOT / "config/channels/optional/inbox.toml").read_text()
    channels = {"inbox": f"{inbox}\n[queues.normal]\nnice = 0\n"}
    with people_site(tmp_path_factory.mktemp("ids"), servers, channels) as site:
        site.key = create_key(site.config, name="shop", scopes=["send", "read", "people"])[1]
        steps = 'steps = [{ send = ["inbox"] }]'
        site.note = site.workflow(steps, files={"inbox.txt": "{{ code }}"})
        site.deployment.api(console=True)
        site.start_worker()
        site.deployment.archiver()
        folder = tmp_path_factory.mktemp("nginx")
        with documented_proxy(folder, site.deployment.api_url) as site.proxy:
            yield site


@pytest.fixture(params=["nginx", "fake"])
def client(request, site):
    with Client(site.proxy, site.key) if request.param == "nginx" else FakeClient("shop") as made:
        yield made


def call(site, method, target, *, url=None, source="127.0.0.1"):
    """Sends the target exactly as it is, which HTTP libraries would correct. Returns the status."""
    host = urlsplit(url or site.proxy).netloc
    with closing(HTTPConnection(host, timeout=60, source_address=(source, 0))) as connection:
        connection.request(method, target, headers={"Authorization": f"Bearer {site.key}"})
        return connection.getresponse().status


@pytest.mark.slow
def test_each_id_is_a_person_of_its_own(client):
    for number, id in enumerate(IDS):
        assert client.put_person(id, quiet=f"{number % 20:02}:00-23:{number // 20:02}").id == id
        client.send("inbox", id, body=f"item {number}")
    assert len({client.person(id).quiet for id in IDS}) == len(IDS)

    for number, id in enumerate(IDS):
        items = eventually(lambda id=id: client.inbox.list(id).items or None, "an item", 60)
        assert [each.body for each in items] == [f"item {number}"]
        assert client.inbox.mark_all_read(id) == 1
        assert client.set_preferences(id, {"news": {"sms": False}}).id == id

    for id in ("u1/inbox", "u1/devices", "u1?x", "u1#x", "../u1"):
        client.erase_person(id)
        with pytest.raises(NotFound):
            client.person(id)
    assert client.person("u1").quiet and client.person("u1%2Finbox").quiet


def test_an_id_stays_encoded_under_a_prefix(site):
    with Client(f"{site.proxy}/notify", site.key) as client:
        assert client.put_person("p1/inbox").id == "p1/inbox"
    document = httpx.get(f"{site.proxy}/notify/v1/openapi.json", timeout=60).json()
    assert document["servers"][0]["url"] == "/notify"
    assert call(site, "GET", "/notify/v1/people/p1%2Finbox", source="127.0.0.2") == 403


def test_an_integer_is_the_person_with_its_digits(client):
    assert client.put_person(43, language="de").id == "43"
    assert client.person("43") == client.person(43)
    client.send("inbox", 43, body="Hello")
    eventually(lambda: client.inbox.list("43").items or None, "the item", 60)


def test_the_api_takes_an_integer_only_for_a_person(site):
    def send(channel, recipient):
        new = {"channel": channel, "recipient": recipient, "body": "Hello"}
        headers = {"Authorization": f"Bearer {site.key}"}
        return httpx.post(f"{site.proxy}/v1/notifications", json=new, headers=headers, timeout=60)

    assert send("inbox", 44).status_code == 202
    eventually(lambda: site.stores.inbox.all_items(person_key("44")) or None, "the item", 60)
    for refused in (("sms", 491701234567), ("inbox", 44.0), ("inbox", True), ("inbox", "_44 ")):
        assert send(*refused).json()["errors"][0]["pointer"] == "#/recipient"


def test_the_clients_refuse_what_is_no_id(client):
    for id in NOT_IDS:
        with pytest.raises(InvalidRequest):
            client.put_person(id)
        with pytest.raises(InvalidRequest):
            client.send("inbox", id, body="Hello")


def test_a_padded_id_is_a_recipient_but_cannot_be_stored(client):
    for id in PADDED:
        assert client.send("inbox", id.replace("u1", "pad1"), body="Hello").state == "queued"
        with pytest.raises(InvalidRequest):
            client.put_person(id)


@pytest.mark.parametrize("id", ["org/j\u00fcrgen #1?", 45])
def test_a_run_reaches_the_person_and_their_links_work(site, id):
    site.people.put(id, language="de")
    site.client.send_to(id, site.note, {"code": "7"})
    with Client(site.proxy, site.key) as client:
        inbox = site.proxy + urlsplit(client.inbox.url(id)).path
    items = eventually(lambda: httpx.get(inbox, timeout=60).json()["items"] or None, "the item", 60)
    assert [each["body"] for each in items] == ["7"]

    link = urlsplit(site.settings.links.preferences_url(person_key(str(id)), "news")).path
    httpx.post(site.proxy + link, data={"List-Unsubscribe": "One-Click"}, timeout=60)
    assert not site.people.get(id).preference("news", "email").enabled


@pytest.mark.promise
@pytest.mark.parametrize("through", ["nginx", "directly"])
def test_a_wrongly_encoded_path_erases_nobody_else(site, through):
    url = site.proxy if through == "nginx" else site.deployment.api_url
    others = ("v1", "v1/inbox", "v1\ufffd", "v1%", "v1 x")
    for id in others:
        site.people.put(id)
    refused = ("v1?x", "v1?x/devices", "v1?x/devices?_=1", "v1#x", "v1/", "v1/inbox", "/v1")
    invalid = ("v1%FF", "v1%ED%A0%80", "v1%", "v1%20", "v1%00", "%2E", "%2E%2E", "x/../v1")
    for segment in (*refused, *invalid):
        assert 400 <= call(site, "DELETE", f"/v1/people/{segment}", url=url) < 500, segment
    assert call(site, "DELETE", "/v1/people%2Fv1", url=url) == 404
    for segment in ("v1%252Finbox", "%25761", "v1+x"):
        assert call(site, "DELETE", f"/v1/people/{segment}", url=url) == 204

    assert [site.people.get(id).id for id in others] == [*others]
    assert call(site, "GET", "/v1/people/v1%2finbox", url=url) == 200


@pytest.mark.parametrize("query", ["", "_=1", "1767225600", "0.42", "&reveal=0&to=/a", "x&y="])
def test_a_query_that_a_program_adds_is_ignored(site, query):
    url, headers = f"{site.proxy}/v1/people/q1?{query}", {"Authorization": f"Bearer {site.key}"}
    assert httpx.put(url, json={"language": "de"}, headers=headers, timeout=60).json()["id"] == "q1"
    statuses = [call(site, method, f"/v1/people/q1?{query}") for method in ("GET", "DELETE", "GET")]
    assert statuses == [200, 204, 404]


def test_an_id_does_not_open_the_api_to_other_networks(site):
    site.people.put("../../p/x")
    path = f"/v1/people/{quote('../../p/x', safe='')}"
    assert call(site, "GET", path, url=site.deployment.api_url) == 200
    assert call(site, "GET", path, source="127.0.0.2") == 404
    assert call(site, "GET", "/v1/people/u1", source="127.0.0.2") == 403


def test_no_url_of_the_console_has_the_hash_of_an_id(site):
    id, url = "org/7 <b>", site.deployment.console_url
    key = site.people.put(id, email="seven@example.com", zone="Asia/Tokyo").key
    run = site.client.send_to(id, site.note, {"code": "7"})
    site.until_archived(f"{run}:inbox", "sent")
    options = {"headers": {"Origin": url}, "timeout": 60, "follow_redirects": True}
    with httpx.Client(base_url=url, **options) as console:
        found = console.post("/", data={"text": f"person:{id}"})
        path, choice = found.url.path, {"category": "news", "channel": "*", "choice": "off"}
        linking = [
            console.post("/", data={"text": "seven@example.com"}),
            console.get(f"/notifications/{run}"),
            console.get(f"/notifications/{run}:inbox"),
            console.get(f"{path}/preference", params=choice),
            console.post(f"{path}/preference", data=choice),
        ]
        assert "Asia/Tokyo" in found.text
        assert console.get(f"/people/{key}").status_code == 404
        assert console.get(f"/people/{'A' * 22}").status_code == 404
    for page in (found, *linking):
        urls = " ".join((str(page.url), *re.findall('(?:href|action)="([^"]*)"', page.text)))
        assert path in urls and key[:8] not in urls
    assert not site.people.get(id).preference("news", "sms").enabled


def test_commands_take_any_id_after_two_hyphens(run):
    for id in IDS:
        assert run("person", "set", "--language", "de", "--", id).code == 0
        assert json.loads(run("person", "show", "--json", "--", id).out)["id"] == id
    assert run("privacy", "erase", "--yes", "person:-Nx3aB").code == 0
    assert run("person", "show", "--", "-Nx3aB").code == 1

    refused = run("person", "show", "-Nx3aB")
    assert (refused.code, "and -- before it" in refused.err) == (2, True)
    assert run("privacy", "erase", "--yes", "person:_abc ").code == 2
