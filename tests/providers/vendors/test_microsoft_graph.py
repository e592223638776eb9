"""Microsoft Graph: the login against Microsoft's msal, and the message as a MIME parser sees it."""

import json
from base64 import b64decode
from email import message_from_bytes, policy
from types import SimpleNamespace
from urllib.parse import parse_qsl

import pytest

from notify.core.fields.attachments import Attachment
from notify.core.fields.email_features import FEATURES
from notify.providers.routing import capable
from tests.support.providers.contracts import contract, settings_of
from tests.support.providers.peers import Peer, drip
from tests.support.providers.values import failure, mail, mail_settings
from tests.support.providers.vendor_api import PDF, PNG, full_email, running_vendor

NAME = "microsoft-graph"
FIXTURE = contract(NAME)


@pytest.fixture
def entra():
    with running_vendor() as running:
        running.answers(200, FIXTURE["token"]["body"])
        yield running


@pytest.fixture
def graph(vendor, entra):
    vendor.answers(202, "")
    return lambda **values: vendor.provider(NAME, **{"token_url": entra.url} | values)


def message_in(seen):
    return message_from_bytes(b64decode(seen.body, validate=True), policy=policy.default)


def test_the_login_is_that_of_msal(graph, entra, vendor):
    from msal import ConfidentialClientApplication

    values = {key: FIXTURE["values"][key] for key in ("tenant", "client_id", "sender")}
    url = settings_of(NAME, FIXTURE | {"values": values}).given["value.token_url"]
    assert url == FIXTURE["values"]["token_url"]
    authority, forms = url.removesuffix("/oauth2/v2.0/token"), []
    endpoints = {
        "authorization_endpoint": url,
        "token_endpoint": url,
        "issuer": f"{authority}/v2.0",
    }

    def respond(_, data=None, **__):
        forms.append(data)
        text = FIXTURE["token"]["body"] if data else json.dumps(endpoints)
        return SimpleNamespace(status_code=200, text=text, headers={})

    token = ConfidentialClientApplication(
        values["client_id"],
        FIXTURE["secrets"]["client_secret"],
        authority=authority,
        http_client=SimpleNamespace(get=respond, post=respond),
    ).acquire_token_for_client([f"{vendor.url}/.default"])
    graph().send(mail(), deadline=30)
    theirs = {key: text for key, text in forms[-1].items() if key != "client_info"}
    assert dict(parse_qsl(entra.seen[0].body.decode())) == theirs
    assert vendor.seen[0].headers["Authorization"] == f"Bearer {token['access_token']}"


def test_every_field_is_in_the_message(graph, vendor):
    assert settings_of(NAME, FIXTURE).carried == set(FEATURES)
    email = full_email(bcc=("Zoë <zoe@example.org>", "audit@example.org"))
    graph().send(email, deadline=30)
    graph().send(mail(unsubscribe="https://example.org/off"), deadline=30)
    full, news = map(message_in, vendor.seen)
    assert (full["Cc"], full["Bcc"]) == (", ".join(email.cc), ", ".join(email.bcc))
    assert (full["From"], full["Reply-To"]) == (email.sender, email.reply_to)
    assert {name: full[name] for name in email.headers} == email.headers
    parts = [each.get_content() for each in full.walk() if not each.is_multipart()]
    assert parts == [f"{email.body}\r\n", f"{email.html}\r\n", PNG, PDF]
    assert (news["List-Unsubscribe"], news["Bcc"]) == ("<https://example.org/off>", None)


@pytest.mark.parametrize(
    ("values", "sender", "mailbox", "reason"),
    [
        ({}, None, "notify%40example.org", "provider_denied"),
        ({}, "Shop <Notify@example.org>", "Notify%40example.org", "provider_denied"),
        ({}, "a/b@example.org", "a%2Fb%40example.org", "provider_refused"),
        ({"mailbox": "7d1f"}, "billing@example.org", "7d1f", "provider_refused"),
    ],
)
def test_which_mailbox_sends_and_who_is_blamed(graph, vendor, values, sender, mailbox, reason):
    vendor.answers(403, {"error": {"code": "ErrorAccessDenied"}})
    error = failure(graph(**values), mail(sender=sender), 30)
    assert vendor.seen[0].target == f"/v1.0/users/{mailbox}/sendMail"
    assert (error.reason, error.fails_over) == (reason, True)


@pytest.mark.parametrize(
    ("values", "sender", "status", "slows_all"),
    [
        ({}, None, 429, True),
        ({}, "billing@example.org", 429, False),
        ({}, "billing@example.org", 503, True),
        ({"mailbox": "7d1f"}, "billing@example.org", 429, True),
    ],
)
def test_a_chosen_mailbox_has_its_own_limits(graph, vendor, values, sender, status, slows_all):
    vendor.answers(status, {"error": {"code": "ErrorExceededMessageLimit"}})
    error = failure(graph(**values), mail(sender=sender), 30)
    assert (error.slow_down, error.at_provider, error.retry_after) == (slows_all, slows_all, 600)
    assert error.rate_limited


@pytest.mark.parametrize("status", [200, 400, 401, 403, 429, 500])
def test_no_token_is_an_outage_and_offers_nothing(graph, entra, status):
    entra.answers(status, {"error": "invalid_client"})
    error = failure(graph(), mail(sender="billing@example.org"), 30)
    assert (error.fault, error.offered) == ("outage", False)


def test_routing_passes_it_over_for_a_large_email(graph, vendor):
    fits, barely_not, large = (
        mail(attachments=(Attachment.from_bytes("a.pdf", bytes(size)),))
        for size in (2_190_000, 2_192_200, 2_193_000)
    )
    both = [settings_of(NAME, FIXTURE), mail_settings(25)]
    assert (capable(both, fits), capable(both, large)) == (both, both[1:])
    assert failure(graph(), barely_not, 30).reason == "unsupported"
    graph().send(fits, deadline=30)
    assert len(vendor.seen) == 1


def test_a_refused_token_is_replaced_within_the_attempt(graph, vendor, entra):
    vendor.respond = lambda _: (401 if len(entra.seen) == 1 else 202, {}, "")
    assert graph().send(mail(), deadline=30).code == "202"


@pytest.mark.parametrize(("code", "words"), [(7000222, "has expired"), (53003, "HTTP 401")])
def test_a_refused_login_is_explained(graph, vendor, entra, code, words):
    entra.answers(401, {"error": "invalid_client", "error_codes": [code]})
    error = failure(graph(), mail(), 30)
    assert (error.reason, error.code, vendor.seen) == ("provider_denied", str(code), [])
    assert words in error.detail


def test_a_login_that_never_ends_has_the_attempts_deadline(graph, vendor):
    with Peer(drip(b"HTTP/1.1 200 " + b"x" * 10_000)) as slow:
        error = failure(graph(token_url=slow.url), mail(), 0.2)
    assert (error.kind, error.reason, vendor.seen) == ("temporary", "connection_failed", [])
