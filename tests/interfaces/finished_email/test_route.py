"""``POST /v1/emails``: its ids, repeats, cancellations, rates and consent."""

from base64 import encodebytes
from uuid import uuid4

import pytest

from notify import Client
from notify.errors import InvalidNotification
from tests.interfaces.finished_email.site import DEFERRED, address, as_bytes, mail, with_image
from tests.support.waiting import eventually
from tests.support.web.api_client import problem

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.xdist_group("finished email")]


def with_file(text="Hello"):
    """Each call has another Message-ID, and other boundaries."""
    message = mail(text)
    message.add_attachment(b"%PDF", "application", "pdf", filename="invoices/7.pdf")
    return message


@pytest.mark.essential
@pytest.mark.promise
def test_each_recipient_gets_one_copy_of_an_email_that_is_rebuilt(site):
    id, ada, bob = uuid4().hex, address(), address()
    first = site.post(with_file(), ada, bob, ada.upper(), id=id)
    ids = [f"shop:{id}", f"shop:{id}:2"]
    assert first.json() == {"id": ids[0], "ids": ids, "state": "queued", "duplicate": False}
    assert first.headers["Location"] == f"/v1/notifications/shop:{id}"
    early = site.post(with_file(), ada, bob, id=id)
    site.arrived(ada), site.arrived(bob)
    late = site.post(with_file(), ada, bob, id=id)
    assert [(each.status_code, each.json()["ids"]) for each in (early, late)] == [(200, ids)] * 2
    site.settle()
    assert [len(site.arrivals(each)) for each in (ada, bob)] == [1, 1]


@pytest.mark.promise
def test_a_conflict_of_any_id_publishes_nothing_and_keeps_no_id(site):
    id, ada, bob, eve = uuid4().hex, address(), address(), address()
    assert site.application().send(f"{id}:3").status_code == 202
    assert problem(site.post(mail(), ada, bob, eve, id=id)) == (422, "id-reused")
    assert site.post(mail("Other"), ada, id=id).status_code == 202
    for message, recipients in ((mail(), (ada, bob)), (mail("Other"), (bob, ada))):
        assert problem(site.post(message, *recipients, id=id)) == (422, "id-reused")
    site.settle()
    assert [len(site.arrivals(each)) for each in (ada, bob, eve)] == [1, 0, 0]


@pytest.mark.parametrize("priority", ["normal", "urgent"], ids=["sent", "queued"])
def test_an_email_that_was_sent_with_copies_is_a_duplicate_for_all(site, priority):
    id, ada, bob = uuid4().hex, address(), address()
    fields = {"channel": "email", "recipient": ada, "cc": [bob], "subject": "Hi"}
    assert site.application().send(id, **fields, priority=priority).status_code == 202
    if priority == "normal":
        site.deployment.until_sent(f"shop:{id}")
    answer = site.post(mail(), ada, bob, id=id)
    assert (answer.status_code, answer.json()["ids"]) == (200, [f"shop:{id}"])
    assert site.application().get(f"{id}:2").status_code == 404
    assert problem(site.post(mail(), bob, ada, id=id)) == (422, "id-reused")


def test_new_content_ids_make_no_new_email_but_a_new_image_does(site):
    id, ada = uuid4().hex, address()
    answers = [site.post(with_image(f"{uuid4()}@symfony"), ada, id=id) for _ in range(2)]
    assert [each.status_code for each in answers] == [202, 200]
    assert problem(site.post(with_image("a@b", b"GIF"), ada, id=id)) == (422, "id-reused")
    site.settle()
    assert len(site.arrivals(ada)) == 1


def test_an_email_with_an_image_that_has_the_hash_of_0_8_is_still_a_repeat(site):
    id, ada = f"shop:{uuid4().hex}", address()
    with Client(site.deployment.settings) as client:
        client.send_email(with_image("logo"), [ada], id=id)
    site.deployment.until_sent(id)
    assert site.post(with_image("logo"), ada, id=id).status_code == 200


def test_cancelling_the_id_covers_every_recipient_and_no_other_id(site):
    id, shop, everybody = uuid4().hex, site.application(), [address() for _ in range(3)]
    assert site.post(mail(), *everybody, id=id, priority="urgent").status_code == 202
    assert shop.send(f"{id}:4", priority="urgent").status_code == 202
    assert shop.cancel(id).status_code == 204
    states = [shop.state(each) for each in (id, f"{id}:2", f"{id}:3", f"{id}:4")]
    assert states == ["cancelled"] * 3 + ["queued"]
    repeat = site.post(mail(), *everybody, id=id, priority="urgent").json()
    assert (repeat["state"], repeat["duplicate"]) == ("cancelled", True)


def test_cancelling_stops_a_recipient_who_waits_after_the_first_got_it(site):
    id, shop, ada, later = uuid4().hex, site.application(), address(), address()
    site.sandbox.script(later, then=DEFERRED)
    assert site.post(mail(), ada, later, id=id).status_code == 202
    site.deployment.until_sent(f"shop:{id}")
    eventually(lambda: shop.state(f"{id}:2") == "waiting", "the retry")
    # It is too late only for the moment in which an attempt is under way.
    eventually(lambda: shop.cancel(id).status_code == 204, "the cancellation")
    eventually(lambda: site.deployment.store.get(f"shop:{id}:2"), "the dead letter")
    assert [shop.state(id), shop.state(f"{id}:2")] == ["sent", "cancelled"]
    assert problem(shop.cancel(id)) == (409, "too-late")


def test_a_rate_admits_all_recipients_or_none_and_repeats_are_free(site):
    id, everybody = uuid4().hex, [address() for _ in range(301)]
    refused = site.post(mail(), *everybody, name="slow")
    assert "at most 300 addresses, because the key's rate is 6/h" in refused.json()["detail"]
    assert "at most 50 addresses" in site.submit(mail(), *everybody[:51], name="slow")
    assert site.post(mail(), *everybody[:8], name="slow", id=id).status_code == 202
    # Over SMTP, each recipient costs a token.
    assert site.submit(mail(), *everybody[:7], name="slow").startswith("250")
    assert site.post(mail(), *everybody[:8], name="slow", id=id).status_code == 200
    owing = site.post(mail(), everybody[8], name="slow")
    assert problem(owing) == (429, "too-fast")
    assert 1200 < int(owing.headers["Retry-After"]) <= 1800
    assert site.submit(mail(), everybody[8], name="slow").startswith("451 4.7.1 The rate is 6/h")


def test_an_email_costs_one_token_for_up_to_50_recipients(site):
    everybody = [address() for _ in range(51)]
    for count in (50, 51, 20, *[1] * 6):
        answer = site.post(mail(), *everybody[:count], name="team")
        assert (answer.status_code, len(answer.json()["ids"])) == (202, count)
    assert problem(site.post(mail(), address(), name="team")) == (429, "too-fast")


@pytest.mark.parametrize(
    ("fields", "status", "cause"),
    [
        ({"mime": "Subject: Hi"}, 422, "mime: must be the message's bytes in base64"),
        ({"mime": 7}, 422, "mime: must be the message's bytes in base64"),
        ({"mime": ""}, 422, "mime: is empty"),
        ({"recipients": []}, 422, "recipients: must be a list of one or more"),
        ({"recipients": ["ada@example.com", "root"]}, 422, "recipients: entry 2: "),
        ({"recipients": ["a@example.com"] * 1001}, 422, "at most 1000 addresses"),
        ({"id": ""}, 422, "id: must not be empty"),
        ({"id": "a b"}, 422, "id: must be 1 to"),
        ({"id": "a" * 123}, 422, "id: is too long to number its recipients"),
        ({"expires_at": "2020-01-01T00:00:00Z"}, 422, "expires_at: is in the past"),
        ({"send_at": "2040-01-01T00:00:00Z"}, 422, "send_at"),
        ({"priority": "bulk"}, 403, "priority: the key may use only"),
        ({"labels": {"batch": "b"}}, 422, "batch is set by Notify"),
        ({"labels": {"notify.required_always": "true"}}, 422, "is set by Notify"),
        ({"mime": encodebytes(b"x" * (10 * 2**20 + 1)).decode()}, 413, "more than 10485760 bytes"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_bad_request_is_refused_with_its_cause(site, fields, status, cause):
    answer = site.post(mail(), address(), address(), **fields)
    assert problem(answer)[0] == status
    assert cause in answer.json()["detail"]


def test_a_key_whose_email_is_always_required_can_resume_its_schedule(site):
    planner = site.application("planner")
    email = {"channel": "email", "recipient": address(), "subject": "Report", "body": "Text"}
    assert planner.call("PUT", "schedules/report", email | {"cron": "0 8 * * *"}).ok
    for action in ("pause", "resume"):
        answer = planner.call("POST", f"schedules/report/{action}")
        assert answer.ok, answer.text


def test_no_other_route_takes_the_field(site):
    answer = site.application().send(channel="email", recipient=address(), mime="A: b\r\n\r\n")
    assert problem(answer) == (422, "invalid")


@pytest.mark.promise
@pytest.mark.parametrize(
    ("name", "headers", "labels", "arrives"),
    [
        ("shop", {}, {}, False),
        ("shop", {}, {"notify.required": "true"}, True),
        ("accounts", {}, {}, True),
        ("accounts", {"List_Unsubscribe": "<mailto:stop@shop.example>"}, {}, False),
        ("accounts", {"X_Notify_Category": "news"}, {}, False),
        (
            "tracker",
            {"List_Id": "<a.example>", "List_Unsubscribe": "<https://a.example>"},
            {},
            True,
        ),
        ("tracker", {"List_Unsubscribe_Post": "List-Unsubscribe=One-Click"}, {}, False),
        ("tracker", {"List_Id": "<a.example>", "Precedence": "bulk"}, {}, False),
    ],
)
def test_an_unsubscribe_spares_only_required_email(site, name, headers, labels, arrives):
    ada = address()
    assert not site.deployment.cli(
        "suppression", "add", "email", ada, "--scope=optional"
    ).returncode
    id = site.post(mail(sender="root", **headers), ada, name=name, labels=labels).json()["id"]
    site.deployment.until_settled(id)
    assert len(site.arrivals(ada)) == arrives


def test_a_key_makes_ordinary_email_required_too_but_reaches_no_dead_address(site):
    accounts, ada, gone = site.application("accounts"), address(), address()
    site.deployment.cli("suppression", "add", "email", ada, "--scope=optional")
    site.deployment.cli("suppression", "add", "email", gone)
    for each in (ada, gone):
        id = accounts.send(channel="email", recipient=each, subject="Reset").json()["id"]
        site.deployment.until_settled(id)
    assert [len(site.arrivals(each)) for each in (ada, gone)] == [1, 0]


def test_the_python_client_sends_to_all_or_to_nobody(site):
    id, ada, bob = uuid4().hex, address(), address()
    with Client(site.deployment.settings) as client:
        with pytest.raises(InvalidNotification, match="recipients: entry 2"):
            client.send_email(mail("Never"), [ada, "root"])
        with pytest.raises(InvalidNotification, match="mime: must be bytes"):
            client.send_email("Subject: Hi", [ada])
        for message in (with_file(), as_bytes(with_file())):
            assert client.send_email(message, [ada, bob], id=id) == id
    site.deployment.until_sent(f"{id}:2")
    site.settle()
    assert [len(site.arrivals(each)) for each in (ada, bob)] == [1, 1]
    assert not site.deployment.store.get(id)
