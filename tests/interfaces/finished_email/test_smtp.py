"""Submission by SMTP with smtplib: the login, the envelope, repeats, From and the replies."""

import json
import re
import shutil
import smtplib
import socket
from base64 import b64encode
from concurrent.futures import ThreadPoolExecutor
from threading import Barrier
from uuid import uuid4

import pytest

from notify.intake.finished import FinishedEmail, requests_of
from tests.interfaces.finished_email.site import (
    DEFERRED,
    HOST,
    UNKNOWN,
    address,
    as_bytes,
    mail,
    reply_to,
    with_image,
)
from tests.support.providers.peers import make_certificate
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.xdist_group("finished email")]


def id_in(reply):
    assert reply.startswith("250 2.0.0 OK: queued as "), reply
    return reply.split()[5]


@pytest.mark.promise
def test_nothing_is_relayed_without_a_key(site):
    with smtplib.SMTP(HOST, site.ports["smtp"], timeout=60) as plain:
        plain.ehlo()
        assert not plain.has_extn("auth")
        assert plain.docmd("AUTH", "LOGIN")[0] == 538
        assert plain.mail("a@example.com")[0] == 530
    with site.connected(None) as client:
        assert client.mail("a@example.com")[0] == 530
        assert client.rcpt(address())[0] == 503
        assert client.docmd("DATA")[0] == 503


@pytest.mark.parametrize(
    ("name", "cause"),
    [("reader", "lacks the scope send"), ("expired", "has expired"), (None, "is no API key")],
)
def test_a_refused_login_names_its_cause_and_the_third_ends_the_connection(site, name, cause):
    with site.connected(None) as client:
        client.user, client.password = "anybody", site.keys.get(name, "secret")
        for mechanism in ("PLAIN", "LOGIN", "PLAIN"):
            with pytest.raises(smtplib.SMTPAuthenticationError, match=cause):
                client.auth(mechanism, getattr(client, f"auth_{mechanism.lower()}"))
        assert client.getreply()[0] == 421
    assert cause in site.api.text()


def test_a_key_as_the_user_name_is_named_as_the_mistake(site):
    with (
        site.connected(None) as client,
        pytest.raises(smtplib.SMTPAuthenticationError, match="not the user name"),
    ):
        client.login(site.keys["shop"], "secret")
    assert site.keys["shop"] not in site.api.text()


@pytest.mark.parametrize("greeting", ["ehlo a", "helo a", "noop"])
def test_keywords_in_any_case_and_dsn_parameters_are_accepted(site, greeting):
    def encoded(text):
        return b64encode(text.encode()).decode()

    everybody = ada, bob, eve, joe = [address() for _ in range(4)]
    conversation = {
        greeting: 250,
        f"AUTH login {encoded('notify')}": 334,  # as .NET writes it
        encoded(site.keys["shop"]): 235,
        "mail from: <Shop <a@b>> ret=hdrs Envid=a+2Bb auth=<> body=8bitmime size=9 smtputf8": 250,
        f"rcpt to:<{ada}> notify=SUCCESS,FAILURE ORCPT=rfc822;{'a' * 490}@example.org": 250,
        f"Rcpt To: {bob} NOTIFY=NEVER": 250,
        f'RCPT TO:<"Doe, Eve" <{eve}>>': 250,
        f"RCPT TO:<{joe}.>": 250,
        f"RCPT TO:<{address()}, <{address()}>>": 501,
        f"RCPT TO:<{address()}> UNKNOWN=1": 555,
        "RCPT TO:<": 553,
        "data": 354,
        "Subject: Hi\r\n\r\nHello\r\n.": 250,
    }
    with smtplib.SMTP(HOST, site.ports["smtp"], timeout=60) as client:
        client.starttls(context=site.tls)
        for line, code in conversation.items():
            client.send(f"{line}\r\n")
            assert client.getreply()[0] == code, line
    assert all(site.arrived(each)["Subject"] == "Hi" for each in everybody)


def test_a_revoked_key_stops_on_an_open_connection(site):
    key = site.deployment.api_key("brief")
    site.keys["brief"] = key
    eventually(lambda: site.post(mail(), address(), name="brief").ok, "the new key")
    with site.connected("brief") as client:
        assert id_in(reply_to(client, mail(), address())).startswith("brief:smtp-")
        client.mail("root"), client.rcpt(address())
        assert not site.deployment.cli("api-key", "revoke", key.split("_")[2]).returncode
        eventually(lambda: site.post(mail(), address(), name="brief").status_code == 401, "401")
        assert client.data(as_bytes(mail()))[0] == 530
        assert client.mail("root")[0] == 530


@pytest.mark.promise
def test_one_addresss_trouble_stops_nobody_else(site):
    suppressed, unknown, later, good, hidden = everybody = [address() for _ in range(5)]
    site.deployment.cli("suppression", "add", "email", suppressed)
    site.sandbox.script(unknown, then=UNKNOWN)
    site.sandbox.script(later, DEFERRED)
    name = uuid4().hex
    message = mail(To=", ".join(everybody[:3]), Cc=good, Bcc=hidden, X_Notify_Id=name)
    id_in(site.submit(message, *everybody))
    for each in (later, good, hidden):
        arrived = site.arrived(each)
        assert (arrived["To"], arrived["Cc"], arrived["Bcc"]) == (message["To"], good, None)
        assert arrived["Message-ID"] == message["Message-ID"]

    def states():
        found = site.deployment.cli("find", f"submission={name}", "--json").stdout
        return sorted(each["state"] for each in json.loads(found)["notifications"])

    eventually(lambda: states() == ["failed"] * 2 + ["sent"] * 3, "five records")
    assert [len(site.arrivals(each)) for each in everybody] == [0, 0, 1, 1, 1]


@pytest.mark.essential
@pytest.mark.promise
def test_a_repeat_adds_no_copy_but_equal_bytes_alone_prove_nothing(site):
    ada, bob, cron = address(), address(), address()
    message, nightly = mail(), mail("The backup failed", dated=False)
    first = id_in(site.submit(message, ada))
    relayed = b"Received: by relay; now\r\n" + as_bytes(message)
    assert site.submit(relayed, ada) == f"250 2.0.0 OK: queued as {first} (a repeat)"
    id_in(site.submit(relayed, bob, ada))
    message.set_content("Another text under the same Message-ID")
    id_in(site.submit(message, bob))
    assert id_in(site.submit(nightly, cron)) != id_in(site.submit(nightly, cron))
    site.settle()
    assert [len(site.arrivals(each)) for each in (ada, bob, cron)] == [1, 2, 2]


def test_each_of_many_concurrent_emails_gets_its_own_reply(site):
    ada, bob, name, twice = address(), address(), f"order {uuid4()}", as_bytes(mail())
    id_in(site.submit(mail(X_Notify_Id=name), ada))
    others = [(mail("A line\n" * lines), address()) for lines in (1, 1, 1, 5000)]
    emails = [(mail("Other", X_Notify_Id=name), ada), (twice, bob), (twice, bob), *others]
    together = Barrier(len(emails), timeout=60)

    def submit(email):
        with site.connected() as client:
            together.wait()
            return reply_to(client, *email)

    with ThreadPoolExecutor(len(emails)) as pool:
        refused, *accepted = pool.map(submit, emails)
    assert refused.startswith("554 5.6.0 This X-Notify-Id was used for another message")
    assert len({*map(id_in, accepted)}) == len(others) + 1
    for _, recipient in emails:
        site.arrived(recipient)
    site.settle()
    assert {len(site.arrivals(recipient)) for _, recipient in emails} == {1}


def test_a_repeat_of_a_failed_email_sends_nothing_and_names_its_state(site):
    ada, bob, message = address(), address(), mail()
    site.sandbox.script(ada, UNKNOWN)
    id = id_in(site.submit(message, ada))
    site.deployment.until_settled(id)
    assert site.submit(message, ada).endswith(f"{id} (a repeat, not sent again; state: failed)")
    partly = "(a repeat for 1 of 2 recipients, not sent again; state: 1 failed)"
    assert site.submit(message, ada, bob).endswith(partly)
    eventually(lambda: "state: 1 failed, 1 sent)" in site.submit(message, ada, bob), "both states")
    site.settle()
    assert [len(site.arrivals(each)) for each in (ada, bob)] == [0, 1]


def test_cancelling_the_id_of_the_reply_covers_every_recipient(site):
    name, login = uuid4().hex, site.application("login")
    id = id_in(site.submit(mail(X_Notify_Id=name), *(address() for _ in range(3)), name="login"))
    other = id_in(site.submit(mail("Other", X_Notify_Id=name), address(), name="login"))
    assert "covers every recipient" in site.deployment.cli("cancel", id, "--yes").stdout
    ids = [id, *site.deployment.ledger.further_recipients(id), other]
    assert [login.state(each) for each in ids] == ["cancelled"] * 3 + ["queued"]


def test_cancelling_stops_those_who_wait_after_the_first_got_it(site):
    shop, ada, later = site.application(), address(), address()
    site.sandbox.script(later, then=DEFERRED)
    id = id_in(site.submit(mail(), ada, later))
    site.deployment.until_sent(id)
    eventually(lambda: shop.cancel(id).status_code == 204, "the cancellation")
    [further] = site.deployment.ledger.further_recipients(id)
    eventually(lambda: site.deployment.store.get(further), "the dead letter")
    assert [shop.state(id), shop.state(further)] == ["sent", "cancelled"]


def test_an_id_of_the_program_outlasts_new_content_ids(site):
    ada, name, replies = address(), uuid4().hex, []
    for _ in range(2):
        message = with_image(f"{uuid4()}@symfony")
        message["X-Notify-Id"] = name
        replies.append(site.submit(message, ada))
    assert replies[1] == f"{replies[0]} (a repeat)"
    site.settle()
    assert len(site.arrivals(ada)) == 1


def test_an_email_that_is_known_by_its_bytes_keeps_the_hash_that_0_8_compares(site):
    ada, content = address(), as_bytes(with_image("logo"))
    id = id_in(site.submit(content, ada, name="login"))
    email = FinishedEmail(content=content, recipients=[ada])
    [request] = requests_of(email, site.deployment.settings, keeps_from=False)
    assert site.deployment.ledger.admission(id).request_hash == request.mime_hash


def test_an_id_of_the_program_outlasts_a_rebuild_and_refuses_other_content(site):
    ada, bob, name = address(), address(), f"order {uuid4()}"
    assert len({id_in(site.submit(mail(X_Notify_Id=name), ada)) for _ in range(2)}) == 1
    refused = site.submit(mail("Other", X_Notify_Id=name), bob, ada)
    assert refused.startswith("554 5.6.0 This X-Notify-Id was used for another message")
    site.settle()
    assert [len(site.arrivals(each)) for each in (ada, bob)] == [1, 0]
    assert "X-Notify-Id" not in site.arrived(ada)


@pytest.mark.parametrize(
    ("name", "sender", "shown", "reply_address"),
    [
        ("shop", "root", "notify@example.com", None),
        ("branded", "Cron <root@web1>", "notify@example.com", None),
        ("shop", "Jörg <j@other.example>", "notify@example.com", "Jörg <j@other.example>"),
        ("branded", "Jörg <j@shop.example>", "Jörg <j@shop.example>", None),
        ("branded", "notify@example.com", "notify@example.com", None),
        ("tracker", "Alice <notify@example.com>", "Alice <notify@example.com>", None),
        ("branded", "Alice <notify@example.com>", "notify@example.com", None),
        ("shop", "Alice <notify@example.com>", "notify@example.com", None),
    ],
)
def test_the_key_decides_what_becomes_of_from(site, name, sender, shown, reply_address):
    id_in(site.submit(mail(sender=sender), ada := address(), name=name))
    arrived = site.arrived(ada)
    assert (arrived.get_all("From"), arrived["Reply-To"]) == ([shown], reply_address)


def test_the_key_or_a_header_sets_the_priority(site):
    for name, headers in (("login", {}), ("shop", {"X_Notify_Priority": "Urgent"})):
        id = id_in(site.submit(mail(**headers), address(), name=name))
        assert site.application(name).get(id).json()["priority"] == "urgent"


@pytest.mark.parametrize(
    ("name", "message", "reply"),
    [
        ("branded", mail(sender="ceo@other.example"), "550 5.7.1 .*--sender"),
        ("texts", mail(), "550 5.7.1 channel: the key may use only sms"),
        ("shop", mail(X_Notify_Priority="bulk"), "550 5.7.1 priority"),
        ("shop", mail(X_Notify_Priority="high"), "554 5.6.0 X-Notify-Priority: must be one of"),
        ("shop", mail(X_Notify_Template="a"), "554 5.6.0 The message has the header X-Notify-T"),
        ("shop", mail(X_Notification_Id=f"shop:smtp-{0:032}"), "554 5.4.6 .*mail loop"),
        ("shop", b"Content-Type: message/rfc822\r\n\r\n" * 5000, "554 5.6.0 .*32 levels"),
        ("shop", b"x" * (10 * 2**20 + 1), "552 5.3.4 The message has more than 10485760 bytes"),
        ("shop", b"x" * 15 * 2**20, "552 5.3.4 The message has more than 10485760 bytes"),
        ("trial", mail(), "250 2.0.0 OK: not sent, because this is a test key"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_message_that_is_not_sent_gets_the_cause_and_keeps_the_connection(
    site, name, message, reply
):
    with site.connected(name) as client:
        assert re.match(reply, reply_to(client, message, address()))
        assert client.mail("root")[0] == 250


def test_unencoded_text_outside_ascii_may_be_as_large_as_any_other(site):
    ada, text = address(), ("Привет" * 40 + "\r\n") * 21_000
    id_in(site.submit(f"Content-Type: text/plain; charset=utf-8\r\n\r\n{text}".encode(), ada))
    assert site.arrived(ada).get_content() == text


def test_too_many_recipients_are_all_refused_at_the_end(site):
    everybody = [address() for _ in range(1002)]
    with site.connected() as client:
        assert reply_to(client, mail(), *everybody).startswith("554 5.5.3 The envelope must have")
        large = reply_to(client, b"x\r\n" * 2**20, *everybody[:20])
        assert "can go to at most 16 recipients at once. Nobody got it" in large
        client.mail("<>", ["AUTH=<>"])
        assert client.rcpt("root")[0] == 553


def test_dots_and_line_endings_cannot_end_a_message_or_begin_another(site):
    ada, eve = address(), address()
    smuggled = f"\n.\nMAIL FROM:<a>\r.\rRCPT TO:<{eve}>\r\n..\r\n..dot\r\nend.\r\n"
    with site.connected() as client:
        client.mail("root"), client.rcpt(ada), client.docmd("DATA")
        client.send(f"Subject: Dots\r\n\r\n{'x' * 40_000}{smuggled}.\r\n")
        assert client.getreply()[0] == 250
        assert client.noop()[0] == 250
    lines = site.arrived(ada).get_content().splitlines()
    assert lines[0] == "x" * 40_000
    assert lines[1:] == ["", "MAIL FROM:<a>", ".", f"RCPT TO:<{eve}>", ".", ".dot", "end."]


def test_implicit_tls_and_a_renewed_certificate(site, tmp_path):
    def connects():
        try:
            with smtplib.SMTP_SSL(
                HOST, site.ports["smtps"], context=site.tls, timeout=60
            ) as client:
                return client.login("anybody", site.keys["shop"])
        except OSError:
            return None

    assert connects()
    certificate, key = make_certificate(tmp_path, days=1)
    shutil.copy(key, site.config)
    site.deployment.until_logged(site.api, "the SMTP certificate stays")
    assert connects()
    shutil.copy(certificate, site.config)
    eventually(connects, "the new certificate")
    site.deployment.until_logged(site.api, "renew the SMTP certificate")


def test_broken_handshakes_and_long_lines_cost_only_their_connection(site):
    with socket.create_connection((HOST, site.ports["smtps"]), 60) as client:
        client.sendall(b"EHLO without TLS\r\n")
        assert not client.recv(100).startswith(b"2")
    with site.connected(None) as client:
        assert client.docmd("NOOP", "x" * 3_000_000)[0] == 500
        assert client.docmd(site.keys["shop"])[0] == 500
    with smtplib.SMTP(HOST, site.ports["smtp"], timeout=60) as client:
        assert client.docmd("STARTTLS")[0] == 220
        client.sock.sendall(b"this is no handshake\r\n")
        assert not client.sock.recv(100).startswith(b"2")
        client.close()
    id_in(site.submit(mail(), address()))
    assert site.keys["shop"].upper() not in site.api.text()


@pytest.fixture
def urgent_worker(site):
    worker = site.deployment.worker("email", "urgent")
    yield
    worker.kill()


@pytest.mark.promise
@pytest.mark.usefixtures("urgent_worker")
@pytest.mark.parametrize(
    ("name", "headers", "arrives"),
    [
        ("shop", {}, True),
        ("shop", {"List_Unsubscribe": "<mailto:stop@shop.example>"}, False),
        ("shop", {"X_Notify_Category": "news"}, False),
        ("login", {"List_Id": "<a.example>"}, True),
        ("login", {"Precedence": "bulk"}, False),
        ("login", {"List_Unsubscribe_Post": "List-Unsubscribe=One-Click"}, False),
    ],
)
def test_the_headers_decide_what_an_unsubscribe_stops(site, name, headers, arrives):
    ada = address()
    site.deployment.cli("suppression", "add", "email", ada, "--scope=optional").check_returncode()
    site.deployment.until_settled(id_in(site.submit(mail(**headers), ada, name=name)))
    assert len(site.arrivals(ada)) == arrives
