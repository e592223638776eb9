"""Emails with copies, from the API to aiosmtpd and back through bounces, with real processes."""

import io
import json
import os
import re
import subprocess
import sys
from base64 import b64decode, b64encode
from contextlib import closing
from datetime import datetime
from email import message_from_bytes, policy
from importlib import import_module
from unittest.mock import patch
from uuid import uuid4

import pytest
import requests

from notify import Attachment, InvalidNotification, Schedules, load_settings
from notify.core.copies import separate_id
from notify.core.message import Envelope
from notify.errors import InvalidInput
from notify.formats.recipients import hash_recipient
from notify.stores import Stores
from notify.testing.sandbox import Answer, Sandbox
from tests.support.deployment import PROVIDERS, ROOT, Deployment
from tests.support.providers.bounces import complaint, fields, report
from tests.support.providers.finished_emails import finished, invitation, letter
from tests.support.providers.values import mail
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.waiting import eventually
from tests.support.web.api_client import LATER, Application, problem

pytestmark = [pytest.mark.broker, pytest.mark.redis]

# The first provider takes plain emails, and knows nothing of the newer fields.
EMAIL = (
    '[senders]\nallowed = ["*@shop.example", "billing@example.com"]\n'
    '[[providers]]\nname = "bird"\ntype = "python"\n'
    'class = "tests.providers.email.pigeons:Pigeon"\n'
    f'{PROVIDERS["email"]}receipts = "dsn"\n'
)
DEAD_ADDRESS = Answer(smtp_stage="rcpt", smtp_reply="550 5.1.1 No such user")
REFUSED_CONTENT = Answer(smtp_stage="dot", smtp_reply="554 5.6.0 Content rejected")
CONTENT = {"channel": "email", "subject": "Invoice", "body": "See attached"}


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    directory = tmp_path_factory.mktemp("emails")
    # The sandbox takes seconds to parse the largest email.
    options = {"providers": {"email": EMAIL}, "deadline": "30s", "real_mail_server": True}
    with (
        Sandbox() as sandbox,
        new_vhost(servers) as vhost,
        closing(Deployment(directory, sandbox, servers, vhost.url, uuid4().hex, options)) as site,
    ):
        (directory / "key").write_text("k" * 44)
        site.environ["NOTIFY_RECEIPTS_SECRET_FILE"] = f"{directory}/key"
        site.settings = load_settings(environ=site.environ)
        key = site.api_key("shop", "--sender", "*@shop.example", "--sender", "ceo@example.com")
        site.shop = Application(site.api_url, key)
        site.log = site.worker("email")
        site.archiver()
        site.api(console=True)
        with closing(Stores(site.settings)) as site.stores:
            yield site


@pytest.fixture
def people():
    """Three addresses that no other test uses."""
    return [f"{name}.{uuid4().hex[:8]}@example.com" for name in ("ada", "mary", "charles")]


def post(site, recipient, **values):
    return site.shop.call("POST", "notifications", CONTENT | {"recipient": recipient} | values)


def send(site, recipient, state="sent", **values):
    """Returns the id once the archive has the email's record."""
    response = post(site, recipient, **values)
    assert response.status_code == 202, response.text
    id = response.json()["id"]
    eventually(lambda: [each.state for each in site.stores.records.get(id)] == [state], state)
    return id


def received(site, id):
    return [each for each in site.sandbox.received() if each.id == id and each.accepted]


def message_of(item):
    return message_from_bytes(b64decode(item.raw), policy=policy.default)


def run(site, *arguments):
    ran = site.cli(*arguments)
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return ran.stdout


def states(site, id):
    status = site.shop.get(id).json()
    return [status["state"], *(each["state"] for each in status["copies"])]


def suppressed(site, addresses):
    return [each for each in addresses if site.stores.suppressions.get("email", each)]


def return_mail(site, id, content):
    """Pipes a report to ``notify receipt mail``, and waits until it has had all its effects."""
    before = len(site.stores.records.receipts([id]).get(id, ()))
    with patch.object(sys, "stdin", io.TextIOWrapper(io.BytesIO(content))):
        assert "ignored" not in run(site, "receipt", "mail")
    eventually(lambda: len(site.stores.records.receipts([id]).get(id, ())) > before, "the receipt")
    eventually(lambda: not site.stores.records.due_receipts(1), "its effects")


def bounce(site, id, address):
    original = b64decode(received(site, id)[0].raw)
    return_mail(
        site, id, report(original, f"Reporting-MTA: dns; mx.example.com\n\n{fields(address)}")
    )


def test_curl_sends_an_email_with_every_field(site, people, tmp_path):
    ada, mary, charles = people
    invoice = bytes(range(256)) * 8192  # the default limit
    request = CONTENT | {
        "id": "curl",
        "recipient": ada,
        "recipient_name": "Ada Lovelace",
        "sender": "Café <orders@shop.example>",
        "reply_to": "help@example.com",
        "cc": f"Mary <{mary}>",
        "bcc": [charles],
        "headers": {"X-Order": 7},
        "attachments": [{"filename": "7.pdf", "content": b64encode(invoice).decode()}],
    }
    (tmp_path / "body").write_text(json.dumps(request))
    curl = ["curl", "--silent", "--fail-with-body", "--json", f"@{tmp_path}/body"]
    curl += ["--oauth2-bearer", site.shop.key, f"{site.api_url}/v1/notifications"]
    assert [json.loads(subprocess.check_output(curl))["duplicate"] for _ in "12"] == [False, True]

    assert site.until_sent("shop:curl").provider == "mails"
    items = received(site, "shop:curl")
    assert [each.recipient for each in items] == people
    message = message_of(items[0])
    assert [message[name] for name in ("From", "To", "Cc", "Bcc", "Reply-To", "X-Order")] == [
        *("Café <orders@shop.example>", f"Ada Lovelace <{ada}>", f"Mary <{mary}>", None),
        *("help@example.com", "7"),
    ]
    assert [each.get_content() for each in message.iter_attachments()] == [invoice]
    other = site.shop.call("POST", "notifications", request | {"bcc": []})
    assert problem(other)[1] == "id-reused"


def test_the_request_of_the_guide_works(site):
    guide = (ROOT / "ops/guides/email.md").read_text(encoding="utf-8")
    (script,) = re.findall(r"^```sh\n(.*?)^```", guide, flags=re.M | re.S)
    script = script.replace("http://127.0.0.1:8460", site.api_url)
    subprocess.run(["sh", "-ec", script], env=os.environ | {"KEY": site.shop.key}, check=True)
    site.until_sent("shop:invoice-7")
    (attached,) = message_of(received(site, "shop:invoice-7")[1]).iter_attachments()
    assert (attached.get_content_type(), attached.get_content()) == ("application/pdf", b"%PDF-1.7")


def test_a_generated_client_sends_copies_and_attachments(site, people, tmp_path, monkeypatch):
    (tmp_path / "config.json").write_text('{"post_hooks": []}')
    generate = [sys.executable, "-m", "openapi_python_client", "generate", "--fail-on-warning"]
    options = [f"--path={ROOT}/ops/openapi.json", "--meta=none", "--config=config.json"]
    subprocess.run([*generate, *options, "--output-path=made"], cwd=tmp_path, check=True)
    monkeypatch.syspath_prepend(tmp_path)
    models = import_module("made.models")
    sending, getting = (
        import_module(f"made.api.notifications.{each}_notification") for each in ("send", "get")
    )
    email = models.NewNotification(
        channel=models.Channel.EMAIL,
        recipient=people[0],
        subject="Invoice",
        body="See attached",
        cc=[people[1]],
        attachments=[models.NewAttachment(filename="7.txt", content="Nw==")],
    )
    with import_module("made").AuthenticatedClient(site.api_url, token=site.shop.key) as client:
        id = sending.sync(client=client, body=email).id
        (copy,) = eventually(lambda: getting.sync(id, client=client).copies, "the copy's state")
    assert (copy.kind, copy.recipient, copy.state) == ("cc", "m***@example.com", "sent")
    assert next(message_of(received(site, id)[0]).iter_attachments()).get_content() == "7"


@pytest.mark.parametrize(
    ("values", "status", "detail"),
    [
        ({"sender": "billing@example.com"}, 403, "the key may use only"),
        ({"sender": "ceo@example.com"}, 422, "is not listed in senders.allowed"),
        ({"cc": ["nobody"]}, 422, "entry 1: must be one address"),
        ({"cc": [7] * 5000}, 422, "at most 49 addresses"),
        ({"cc": ["a@example.com"], "unsubscribe": "https://example.com/"}, 422, "unsubscribe"),
        ({"headers": {"X-SMTPAPI": "{}"}}, 422, "is reserved"),
        ({"attachments": [{"filename": "a", "content": "?"}]}, 422, "must be base64"),
        (
            {"attachments": [{"filename": "a", "content": "AAAA" * 700_000}]},
            422,
            "limit is 2097152",
        ),
        (
            {"attachments": [{"filename": "a", "content": "AAAA" * 300_000}], "send_at": LATER},
            422,
            "a scheduled email may have 1048576 bytes",
        ),
    ],
)
def test_the_api_names_what_it_refuses(site, values, status, detail):
    response = post(site, "ada@example.com", **values)
    assert problem(response)[0] == status
    assert detail in response.text


def test_the_providers_own_address_counts_as_no_sender(site, people):
    sender = "Your bank <notify@example.com>"
    headers = {"X-Order": "7"}  # which only the SMTP provider carries
    id = send(site, people[0], sender=sender, headers=headers)
    assert message_of(received(site, id)[0])["From"] == "notify@example.com"
    same = CONTENT | {"id": id, "recipient": people[0], "headers": headers}
    repeats = {"notifications": [same | {"sender": sender}, same]}
    results = site.shop.call("POST", "notifications/batch", repeats).json()["results"]
    assert [each["duplicate"] for each in results] == [True, True]
    assert post(site, people[0], sender=sender, send_at=LATER).json()["state"] == "scheduled"


def test_a_worker_checks_the_sender_too(site):
    email = mail(sender="ceo@example.com")
    site.publish_raw(Envelope(notification=email))
    (row,) = eventually(lambda: site.store.get(email.id), "the dead letter")
    assert row.letter.detail.startswith("sender: is not listed")
    assert received(site, email.id) == []


def test_a_plain_email_still_goes_to_the_first_provider(site):
    assert site.until_sent(send(site, "ada@example.com")).provider == "bird"


def test_suppressed_and_refused_copies_are_left_out_and_shown(site, people):
    ada, mary, charles = people
    run(site, "suppression", "add", "email", mary.upper())
    site.sandbox.script(charles, DEAD_ADDRESS)
    id = send(site, ada, cc=[mary, "books@example.com"], bcc=[charles])

    items = received(site, id)
    assert [each.recipient for each in items] == [ada, "books@example.com"]
    assert message_of(items[0])["Cc"] == "books@example.com"
    assert suppressed(site, people) == [mary, charles]
    assert states(site, id) == ["sent", "left_out", "sent", "left_out"]
    text, as_json = run(site, "status", id), run(site, "status", id, "--json")
    assert "cc m***@example.com: left out (suppressed)" in text
    assert "bcc c***@example.com: left out (recipient_refused, 550)" in text
    assert json.loads(as_json)["copies"] == site.shop.get(id).json()["copies"]
    assert "recipient_key" not in as_json
    assert [each for each in people if each in text + as_json + site.log.text()] == []


def separate_ids(site, id):
    return [each["id"] for each in site.shop.get(id).json()["copies"]]


def test_a_deferred_copy_is_retried_alone(site, people):
    ada, mary, charles = people
    site.sandbox.script(mary, *[Answer(smtp_stage="rcpt", smtp_reply="451 4.3.0 Try later")] * 2)
    id = send(site, ada, cc=[f"Mary <{mary}>"], bcc=[charles])

    own_id, none = separate_ids(site, id)
    assert (states(site, id), none) == (["sent", "separate", "sent"], None)
    site.until_sent(own_id)
    assert [each.recipient for each in received(site, id)] == [ada, charles]
    (item,) = received(site, own_id)
    assert (item.recipient, message_of(item)["To"]) == (mary, f"Mary <{mary}>")
    assert site.shop.get(own_id).json()["id"] == own_id
    assert f"cc m***@example.com: sent separately as {own_id}" in run(site, "status", id)
    page = requests.get(f"{site.console_url}/notifications/{id}", timeout=60).text
    assert f">{own_id}</a>" in page


@pytest.mark.parametrize("by", ["id", "batch", "batch with ids"])
def test_cancelling_an_email_stops_its_separate_copy(site, people, tmp_path, by):
    ada, mary, _ = people
    site.sandbox.script(mary, *[Answer(smtp_stage="rcpt", smtp_reply="451 4.3.0 Try later")] * 99)
    name, own_id = uuid4().hex, uuid4().hex if by == "batch with ids" else ""
    (file := tmp_path / "rows.csv").write_text(
        "id,channel,recipient,cc,subject,body,header.X-Order\n"  # only SMTP carries a header
        f"{own_id},email,{ada},{mary},Invoice,Wrong,7\n"
    )
    run(site, "send", "--file", str(file), "--name", name, "--yes")
    site.until_sent(id := own_id or f"{name}:2")
    site.cli("cancel", *([id] if by == "id" else ["--batch", name]), "--yes")

    copy_id = separate_id(id, hash_recipient("email", mary))
    (row,) = eventually(lambda: site.store.get(copy_id), "the copy's dead letter")
    assert row.letter.reason == "cancelled"


@pytest.mark.parametrize("obstacle", ["suppressed", "refused"])
def test_the_copies_of_a_dead_address_get_the_email_once(site, people, obstacle):
    ada, mary, charles = people
    if obstacle == "suppressed":
        run(site, "suppression", "add", "email", ada)
    else:
        site.sandbox.script(ada, DEAD_ADDRESS)
    run(site, "suppression", "add", "email", charles)
    headers = {"X-Order": "7"}  # which only the SMTP provider carries
    id = send(site, ada, "failed", cc=[mary], bcc=[charles], headers=headers)

    to_mary, to_charles = separate_ids(site, id)
    site.until_sent(to_mary)
    (row,) = eventually(lambda: site.store.get(to_charles), "the suppressed copy's dead letter")
    assert (states(site, id), row.letter.reason) == (["failed", *["separate"] * 2], "suppressed")
    assert mary not in run(site, "dead", "show", id)
    assert mary in run(site, "dead", "show", id, "--reveal")

    run(site, "dead", "replay", id, "--new-recipient", f"new.{ada}", "--yes")
    site.until_sent(id)
    got = [each.recipient for own in (id, to_mary, to_charles) for each in received(site, own)]
    assert got == [f"new.{ada}", mary]


def test_no_copy_goes_separately_if_the_email_itself_is_refused(site, people):
    site.sandbox.script(people[0], REFUSED_CONTENT)
    id = send(site, people[0], "failed", cc=[people[1]])
    assert (states(site, id), separate_ids(site, id)) == (["failed", "failed"], [None])


@pytest.mark.parametrize("form", ["{}@example.com", '"{}"@example.com'])
def test_an_old_japanese_address_is_sent_in_quotes(site, form):
    taro, hana = f"taro..{uuid4().hex}", f"hana{uuid4().hex}."
    id = send(site, form.format(taro), cc=[f"Hana <{form.format(hana)}>"])
    items = received(site, id)
    # aiosmtpd reports the envelope's addresses without their quotes.
    assert [each.recipient for each in items] == [f"{each}@example.com" for each in (taro, hana)]
    assert f'To: "{taro}"@example.com'.encode() in b64decode(items[0].raw)
    bounce(site, id, f'"{taro}"@example.com')
    assert suppressed(site, [f"{taro}@example.com"]) == [f"{taro}@example.com"]


def test_the_console_masks_copies_until_they_are_revealed(site, people):
    site.sandbox.script(people[0], REFUSED_CONTENT)
    id = send(site, people[0], "failed", cc=[f"Mary <{people[1]}>", people[2]])
    url = f"{site.console_url}/notifications/{id}"
    page = requests.get(url, timeout=60).text
    assert "cc m***@example.com: failed" in page
    assert people[1] not in page
    reveal = f"{url}/letters/{site.store.get(id)[0].seq}/reveal"
    page = requests.post(reveal, headers={"Origin": site.console_url}, timeout=60).text
    assert f"Mary &lt;{people[1]}&gt;, {people[2]}" in page


@pytest.mark.parametrize(("stage", "count"), [("rcpt", 1), ("dot", 0)])
def test_a_refusal_suppresses_the_recipient_only_if_it_is_theirs(site, people, stage, count):
    site.sandbox.script(people[0], Answer(smtp_stage=stage, smtp_reply=DEAD_ADDRESS.smtp_reply))
    send(site, people[0], "failed", cc=[people[1]])
    assert suppressed(site, people) == people[:count]


def test_a_bounce_affects_only_the_address_that_it_names(site, people):
    ada, mary, charles = people
    id = send(site, ada, cc=[mary], bcc=[charles])
    bounce(site, id, "forwarded@example.org")
    assert (states(site, id), suppressed(site, people)) == (["sent"] * 3, [])
    bounce(site, id, charles)
    assert states(site, id) == ["sent", "sent", "undelivered"]
    assert (suppressed(site, people), site.shop.get(id).json()["receipt"]) == ([charles], None)
    assert "receipt from mails for bcc c***@example.com: undelivered" in run(site, "status", id)
    bounce(site, id, ada)
    assert states(site, id) == ["undelivered", "sent", "undelivered"]
    assert suppressed(site, [*people, "forwarded@example.org"]) == [ada, charles]


def test_a_complaint_affects_only_the_address_that_it_names(site, people):
    id = send(site, people[0], cc=people[1:])
    original = b64decode(received(site, id)[0].raw)
    return_mail(site, id, complaint(original))
    assert suppressed(site, people) == []
    return_mail(site, id, complaint(original, more=f"Original-Rcpt-To: <{people[1]}>\n"))
    assert (states(site, id), suppressed(site, people)) == (["sent"] * 3, [people[1]])


def test_the_bounce_of_a_forward_does_not_suppress_the_only_recipient(site, people):
    id = send(site, people[0], reply_to="help@example.com")
    bounce(site, id, people[1])
    assert (states(site, id), suppressed(site, people)) == (["undelivered"], [])


def test_erasing_a_person_removes_their_copies_and_keeps_the_emails(site, people):
    ada, mary, charles = people
    copies = {"cc": [f"Mary Shelley <{mary}>"], "bcc": [charles]}
    sent = send(site, ada, **copies)
    bounce(site, sent, mary)
    run(site, "suppression", "remove", "email", mary)
    site.sandbox.script(ada, REFUSED_CONTENT)
    dead = send(site, ada, "failed", **copies)
    later = post(site, ada, send_at=LATER, **copies).json()["id"]
    assert mary not in run(site, "schedule", "show", later, "--json")

    found = json.loads(run(site, "privacy", "show", mary, "--json"))
    assert (found["copies"], len(found["copied_letters"]), found["mentions"]) == (2, 1, [])
    assert found["schedules"] == [later]
    exported = run(site, "privacy", "show", mary, "--reveal")
    assert [each["state"] for each in json.loads(exported)["copy_records"]] == [
        "undelivered",
        "failed",
    ]
    assert ada not in exported and charles not in exported
    assert charles not in run(site, "privacy", "show", ada, "--reveal")

    run(site, "privacy", "erase", mary, "--yes")

    found = json.loads(run(site, "privacy", "show", mary, "--json"))
    assert (found["copies"], found["copied_letters"], found["schedules"]) == (0, [], [])
    with site.store.reading() as connection:
        dump = "".join(connection.connection.dbapi_connection.iterdump())
    # The erasure's mark keeps the hash for 90 days, so that it outlasts a loss of Redis.
    dump = dump.replace(f"erasure-mark:{hash_recipient('email', mary)}", "")
    assert [each for each in (mary, "Shelley", hash_recipient("email", mary)) if each in dump] == []
    assert [each["recipient"] for each in site.shop.get(sent).json()["copies"]] == [
        "erased",
        "c***@example.com",
    ]
    run(site, "dead", "replay", dead, "--yes")
    run(site, "schedule", "fire", later, "--planned", LATER, "--early")
    for id in (dead, later):
        site.until_sent(id)
        assert [each.recipient for each in received(site, id)] == [ada, charles]


def submit(site, message, recipient, state="sent"):
    email = finished(message, id=uuid4().hex, recipient=recipient)
    site.publish_raw(Envelope(notification=email))
    eventually(lambda: [e.state for e in site.stores.records.get(email.id)] == [state], state)
    return email.id


def invitation_to(ada, mary, charles):
    message = invitation()
    message.replace_header("To", f"{ada}, Mary Shelley <{mary}>")
    message.replace_header("Cc", charles)
    return message


def test_a_finished_email_goes_to_the_first_provider_that_loses_nothing(site, people):
    assert site.until_sent(submit(site, letter(), people[0])).provider == "bird"
    id = submit(site, invitation_to(*people), people[0])
    assert site.until_sent(id).provider == "mails"
    (item,) = received(site, id)
    assert (item.recipient, message_of(item)["Cc"]) == (people[0], people[2])


def test_a_finished_emails_bounce_can_suppress_only_its_recipient(site, people):
    ada, mary, charles = people
    id = submit(site, invitation_to(*people), ada)
    bounce(site, id, mary)
    bounce(site, id, charles)
    assert suppressed(site, people) == []
    bounce(site, id, ada)
    assert suppressed(site, people) == [ada]
    hidden = f"hidden.{ada}"
    original = b64decode(received(site, id := submit(site, invitation_to(*people), hidden))[0].raw)
    return_mail(site, id, complaint(original, more=f"Original-Rcpt-To: <{mary}>\n"))
    assert suppressed(site, [mary, charles, hidden]) == [hidden]


def test_a_finished_dead_letter_is_revealed_and_replayed_to_somebody_else(site, people, tmp_path):
    site.sandbox.script(people[0], DEAD_ADDRESS)
    id = submit(site, invitation_to(*people), people[0], "failed")
    url = f"{site.console_url}/notifications/{id}"
    reveal = f"{url}/letters/{site.store.get(id)[0].seq}/reveal"
    page = requests.post(reveal, headers={"Origin": site.console_url}, timeout=60).text
    private = ["Grüße", "Shelley", people[2], "text/calendar"]
    shown = run(site, "dead", "show", id, "--reveal")
    assert [each for each in private if each in shown and each not in page] == private
    export = "dead", "export", "--id", id, "--output"
    run(site, *export, f"{tmp_path}/revealed", "--format", "csv", "--reveal")
    assert "Grüße" in (tmp_path / "revealed").read_text(encoding="utf-8")
    run(site, *export, f"{tmp_path}/masked")
    masked = run(site, "dead", "show", id, "--json") + site.log.text()
    masked += (tmp_path / "masked").read_text(encoding="utf-8")
    assert [each for each in private if each in masked + requests.get(url, timeout=60).text] == []

    for option in ("--new-subject", "--new-body"):
        refused = site.cli("dead", "replay", id, option, "Other", "--yes")
        assert "cannot be changed for a finished email" in refused.stdout + refused.stderr
    run(site, "dead", "replay", id, "--new-recipient", f"new.{people[0]}", "--yes")
    site.until_sent(id)
    (message,) = map(message_of, received(site, id))
    assert (message["To"], message["Cc"]) == (f"new.{people[0]}", None)


def test_an_erasure_reaches_the_headers_of_other_peoples_finished_email(site, people):
    ada, mary, charles = people
    site.sandbox.script(ada, REFUSED_CONTENT)
    dead = submit(site, invitation_to(*people), ada, "failed")
    queued = finished(invitation_to(*people), id=uuid4().hex, recipient=charles)
    run(site, "suppression", "add", "email", charles)
    quoting = submit(site, letter(f"Ask {mary}\n", cte="base64"), charles, "failed")
    found = json.loads(run(site, "privacy", "show", mary, "--json"))
    assert found["copied_letters"] == [site.store.get(dead)[0].seq]
    assert found["mentions"] == [site.store.get(quoting)[0].seq]

    run(site, "privacy", "erase", mary, "--yes", "--mentions")
    site.publish_raw(Envelope(notification=queued))

    def is_clean(id):
        stored = [row.letter.notification["mime"] for row in site.store.get(id)]
        return stored and mary not in stored[0] and "Shelley" not in stored[0]

    assert is_clean(dead)
    eventually(lambda: is_clean(queued.id), "the erasure in a letter that arrives later")
    run(site, "dead", "replay", dead, "--yes")
    site.until_sent(dead)
    (message,) = map(message_of, received(site, dead))
    assert (message["To"], message["Cc"]) == (ada, charles)


def test_content_can_be_scheduled_but_a_file_cannot(site):
    at, content = datetime.fromisoformat(LATER), Attachment.from_bytes("7.pdf", b"%PDF")
    file = Attachment(folder="a", file="7.pdf", sha256=content.sha256, size=4, type=content.type)
    with Schedules(site.settings) as schedules:
        email = mail(attachments=(content,))
        assert schedules.send_at(email, at) == schedules.send_at(email, at)
        with pytest.raises(InvalidInput, match="is in use"):
            schedules.send_at(email.evolve(attachments=()), at)
        with pytest.raises(InvalidNotification, match="a file cannot be scheduled"):
            schedules.send_at(mail(attachments=(file,)), at)
    assert "JVBERg" not in run(site, "schedule", "show", email.id, "--json")


@pytest.mark.parametrize("way", ["send", "schedule"])
def test_options_are_the_defaults_of_a_files_rows(site, people, tmp_path, way):
    ada, mary, charles = people
    path = tmp_path / "rows.csv"
    path.write_text(
        f"channel,recipient,subject,body,cc\nemail,{ada},A,a,\nemail,{mary},B,b,{ada}\n"
    )
    options = ["--file", str(path), "--cc", f'"Babbage, C" <{charles}>', "--header", "X-Run=7"]
    options += ["--sender", "news@shop.example"]
    if way == "send":
        run(site, "send", *options, "--yes")
    else:
        run(site, "schedule", "add", "rows", "--every", "7d", "--start", LATER, *options)
        run(site, "schedule", "fire", "rows", "--planned", LATER, "--early")

    def copies():
        items = [each for each in site.sandbox.received() if each.recipient in people]
        return len(items) == 4 and items

    items = eventually(copies, "both emails")
    assert sorted((each.subject, each.recipient) for each in items) == [
        *(("A", ada), ("A", charles), ("B", ada), ("B", mary))
    ]
    assert {(each.headers["from"], each.headers["x-run"]) for each in items} == {
        ("news@shop.example", "7")
    }
