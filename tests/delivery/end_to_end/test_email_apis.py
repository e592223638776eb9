"""Email through a vendor's HTTP API, with a mail server as the second provider."""

import json
from collections.abc import Callable, Iterator

import pytest
import requests

from notify.config import load_settings
from notify.testing.sandbox import Answer
from tests.support.deployment import PROVIDERS, Deployment
from tests.support.providers.finished_emails import finished, invitation, letter
from tests.support.providers.receipt_signing import SendGrid
from tests.support.providers.values import mail
from tests.support.providers.vendor_api import Vendor, running_vendor
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

SIGNER = SendGrid()


@pytest.fixture
def vendor() -> Iterator[Vendor]:
    with running_vendor() as running:
        yield running


@pytest.fixture
def site(deploy: Callable[..., Deployment], vendor: Vendor, tmp_path) -> Callable[..., Deployment]:
    (tmp_path / "key").write_text("k" * 44)
    (tmp_path / "public").write_text(f"{SIGNER.key}\n")

    def make(profile: str, *, api_first: bool = True, alone: bool = False) -> Deployment:
        api = (
            f'[[providers]]\nname = "api"\ntype = "profile"\nprofile = "{profile}"\n'
            f'values = {{ api = "{vendor.url}", sender = "notify@example.com" }}\n'
            f'secrets.api_key_file = "{tmp_path}/key"\n'
        )
        if profile == "sendgrid-api":
            api += f'secrets.public_key_file = "{tmp_path}/public"\n'
        both = api + PROVIDERS["email"] if api_first else PROVIDERS["email"] + api
        deployment = deploy(
            providers={"email": api if alone else both}, unknown="resend", real_mail_server=True
        )
        deployment.environ["NOTIFY_RECEIPTS_URL"] = f"{deployment.api_url}/receipts"
        deployment.environ["NOTIFY_RECEIPTS_SECRET_FILE"] = f"{tmp_path}/key"
        deployment.settings = load_settings(environ=deployment.environ)
        return deployment

    return make


def test_without_an_idempotency_key_an_unknown_outcome_waits_for_its_receipt(
    site, vendor: Vendor
) -> None:
    deployment, lost, refused = site("sendgrid-api"), mail(), mail()
    deployment.worker("email")
    deployment.archiver()
    deployment.api()
    vendor.respond = lambda _: None
    deployment.send(lost)
    assert deployment.until_settled(lost.id).state == "unknown"
    assert len(vendor.seen) == 1 and deployment.sandbox.received() == []

    url = deployment.cli("providers", "receipts", "api").stdout.strip()
    event = {"event": "delivered", "email": lost.recipient, **vendor.seen[0].json["custom_args"]}
    body = json.dumps([event]).encode()
    for signer, status in ((SendGrid(), 403), (SIGNER, 200)):
        assert (
            requests.post(url, body, headers=signer.headers(body), timeout=60).status_code == status
        )

    def state() -> str:
        return json.loads(deployment.cli("status", lost.id, "--json").stdout)["state"]

    eventually(lambda: state() == "delivered", "the receipt")

    vendor.answers(400, {"errors": [{"message": "Not like this"}]})
    deployment.send(refused)
    assert deployment.until_sent(refused.id).provider == "mails"


@pytest.mark.parametrize("api_first", [True, False])
def test_a_resend_moves_neither_from_nor_to_an_api(site, vendor: Vendor, api_first: bool) -> None:
    """The first provider loses the outcome, and is disabled before it can resend."""
    deployment, email, other = (
        site("resend-api", api_first=api_first),
        mail(),
        mail(recipient="bob@example.com"),
    )
    first, second = ("api", "mails") if api_first else ("mails", "api")
    accepted = (200, {}, '{"id": "m-1"}')
    vendor.respond = lambda seen: None if email.id in seen.headers["Idempotency-Key"] else accepted
    deployment.sandbox.script(email.recipient, then=Answer(reset="after"))
    worker = deployment.worker("email")
    deployment.send(email)
    eventually(lambda: deployment.ledger.attempts(email.id), "an unknown outcome")
    assert deployment.cli("providers", "disable", "email", first).returncode == 0
    deployment.until_logged(worker, '"outcome":"no provider"')
    deployment.send(other)
    assert deployment.until_sent(other.id).provider == second

    vendor.respond = lambda _: accepted
    deployment.sandbox.script(email.recipient, then=Answer())
    assert deployment.cli("providers", "enable", "email", first).returncode == 0
    assert deployment.until_sent(email.id).provider == first
    keys = [
        each.headers["Idempotency-Key"] for each in vendor.seen if email.id.encode() in each.body
    ]
    assert set(keys) == ({f"{email.id}/1"} if api_first else set())


def test_an_invitation_waits_for_a_mail_server_that_is_down(site, vendor: Vendor) -> None:
    deployment = site("sendgrid-api")
    whole, plain = finished(invitation(), id="invitation"), finished(letter(), id="letter")
    vendor.answers(202, "")
    later = Answer(smtp_stage="rcpt", smtp_reply="451 4.3.0 Later")
    deployment.sandbox.script(whole.recipient, later, then=Answer())
    deployment.worker("email")
    deployment.send(whole, plain)
    assert [deployment.until_sent(each.id).provider for each in (whole, plain)] == ["mails", "api"]
    assert len(vendor.seen) == 1


@pytest.mark.parametrize("order", [("resend-api", "mailgun-api"), ("mailgun-api", "resend-api")])
def test_an_invitation_is_converted_if_the_mime_provider_refuses_it(
    deploy, vendor: Vendor, tmp_path, order
) -> None:
    (tmp_path / "key").write_text("k" * 44)
    domains = {"mailgun-api": ', domain = "example.com"'}
    providers = "".join(
        f'[[providers]]\nname = "{each}"\ntype = "profile"\nprofile = "{each}"\n'
        f'values = {{ api = "{vendor.url}", sender = "a@example.com"{domains.get(each, "")} }}\n'
        f'secrets.api_key_file = "{tmp_path}/key"\n'
        for each in order
    )
    deployment = deploy(providers={"email": providers}, unknown="resend")
    # Resend's first response is lost, so the retry must be converted without asking Mailgun.
    at_resend = iter([None, (200, {}, '{"id": "m-1"}')])
    vendor.respond = lambda seen: next(at_resend) if seen.target == "/emails" else (400, {}, "{}")
    deployment.worker("email")
    deployment.send(email := finished(invitation()))
    assert deployment.until_sent(email.id).provider == "resend-api"
    assert [each.target == "/emails" for each in vendor.seen] == [False, True, True]


def test_without_a_mail_server_an_invitation_arrives_as_a_file(site, vendor: Vendor) -> None:
    deployment, email = site("sendgrid-api", alone=True), finished(invitation())
    vendor.answers(202, "")
    deployment.worker("email")
    deployment.archiver()
    deployment.send(email)
    deployment.until_sent(email.id)
    assert [each["filename"] for each in vendor.seen[0].json["attachments"]] == ["part1.ics"]
    note = "converted for api: an invitation becomes a file"
    eventually(lambda: note in deployment.cli("status", email.id).stdout, "the record")
    status = json.loads(deployment.cli("status", email.id, "--json").stdout)
    assert (status["state"], status["attempts"]) == ("sent", [])
