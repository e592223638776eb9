"""What all profiles for email have in common: nothing is dropped, and nothing is sent twice."""

from base64 import b64decode, b64encode
from email import message_from_bytes, policy
from email.header import decode_header, make_header
from hashlib import sha256
from pathlib import Path

import pytest

from notify.config import AttachmentSettings
from notify.config.profiles import shipped, shipped_names
from notify.core.fields.attachments import Attachment
from notify.core.fields.email_features import FEATURES
from notify.errors import ConfigError
from notify.providers import build_provider
from tests.support.configs import SMS, load
from tests.support.providers.contracts import contract, described, settings_of
from tests.support.providers.values import ADDRESS, failure, mail
from tests.support.providers.vendor_api import PDF, RECEIPTS_TO, Vendor, full_email

APIS = sorted(name for name in shipped_names() if shipped(name).composes_email)
ACCEPTED = {"message": "Queued. Thank you."}


def sent(vendor: Vendor) -> bytes:
    """The last request's body, with the MIME message decoded if SES's is in it."""
    seen = vendor.seen[-1]
    is_ses = seen.target.endswith("outbound-emails")
    return seen.body + (b64decode(seen.json["Content"]["Raw"]["Data"]) if is_ses else b"")


def test_only_an_api_with_an_idempotency_key_resends() -> None:
    resends = {name: settings_of(name, contract(name)).may_resend for name in APIS}
    assert resends == dict.fromkeys(
        ("mailgun-api", "microsoft-graph", "postmark-api", "sendgrid-api", "ses-api"), False
    ) | {"resend-api": True}


@pytest.mark.parametrize("name", [name for name in APIS if shipped(name).token is None])
def test_the_providers_defaults_a_file_and_an_unsubscribe_link_are_sent(
    vendor: Vendor, tmp_path: Path, name: str
) -> None:
    assert settings_of(name, contract(name)).carried | {"mime"} == set(FEATURES)
    (tmp_path / "a.pdf").write_bytes(PDF)
    digest = sha256(PDF).hexdigest()
    file = Attachment(
        folder="f", file="a.pdf", sha256=digest, size=len(PDF), type="application/pdf"
    )
    files = AttachmentSettings(folders={"f": tmp_path})
    values = {
        "sender_name": "Shop",
        "reply_to": "help@example.org",
        "unsubscribe_mailto": "off@example.org",
    }
    provider = vendor.provider(name, files, **values)
    vendor.answers(200, ACCEPTED)
    email = mail(
        body=None, html="<p>Hi</p>", unsubscribe="https://example.org/off", attachments=(file,)
    )
    provider.send(email, deadline=30)
    expected = [*values.values(), "<p>Hi</p>", "<https://example.org/off>", "=One-Click", "a.pdf"]
    assert [each for each in expected if each.encode() not in sent(vendor)] == []
    assert b64encode(PDF) in sent(vendor) and b"text/plain" not in sent(vendor)

    (tmp_path / "a.pdf").write_bytes(PDF[::-1])
    assert "changed since it was published" in failure(provider, email).detail
    assert len(vendor.seen) == 1


def test_an_api_gets_a_long_thread_shortened(vendor: Vendor) -> None:
    ids = [f"<{number:03}@example.org>" for number in range(400)]
    vendor.answers(202, "")
    vendor.provider("sendgrid-api").send(mail(headers={"References": " ".join(ids)}), deadline=30)
    assert vendor.seen[0].json["headers"]["References"].split() == [ids[0], *ids[-49:]]


def test_a_display_name_cannot_add_an_address(vendor: Vendor) -> None:
    vendor.answers(200, {})
    for name in ('x" <eve@example.com>, "y', "Zoë, <eve@example.com>"):
        vendor.provider("postmark-api").send(mail(recipient_name=name), deadline=30)
        line = vendor.seen[-1].json["To"]
        (to,) = message_from_bytes(f"To: {line}\n\n".encode(), policy=policy.default)[
            "To"
        ].addresses
        assert to.addr_spec == ADDRESS
        assert name in (to.display_name, str(make_header(decode_header(line))).rpartition(" <")[0])


def test_what_a_vendor_cannot_carry_is_passed_on_without_a_request(vendor: Vendor) -> None:
    large = mail(attachments=(Attachment.from_bytes("a.pdf", bytes(7_600_000)),))
    mistyped = mail(attachments=(Attachment.from_bytes("a.txt", PDF, type="application/pdf"),))
    for name, email, cause in (
        ("postmark-api", large, "takes 10000000"),
        ("resend-api", mistyped, "type differs"),
    ):
        error = failure(vendor.provider(name), email)
        assert error.reason == "unsupported" and cause in error.detail
    assert vendor.seen == []


def test_an_own_profile_carries_only_what_its_request_uses(vendor: Vendor) -> None:
    request = {
        "url": vendor.url,
        "json": {"f": "{from.line}", "t": "{to.address}", "c": "{cc.list}", "b": "{body}"},
    }
    profile = type(shipped("ses-api"))(
        name="own",
        title="Own",
        source="https://own.example/",
        channels=["email"],
        values={"sender": {"about": "The sender"}},
        request=request,
    )
    provider = build_provider(described(profile, values={"sender": "n@example.org"}))
    detail = failure(provider, full_email()).detail
    assert detail == "cannot carry attachment_content, bcc, headers, recipient_name, reply_to"


@pytest.mark.parametrize("sender", ["", "shop", "Shop <shop@example.org>", "a@example.org\nBcc: b"])
def test_an_unusable_sender_is_reported_at_the_start(vendor: Vendor, sender: str) -> None:
    with pytest.raises(ConfigError, match="sender"):
        vendor.provider("sendgrid-api", sender=sender)


def test_postmark_gets_no_metadata_that_it_would_refuse(vendor: Vendor) -> None:
    vendor.answers(200, {"MessageID": "m-1"})
    receipt = vendor.provider("postmark-api").send(
        mail(id="x" * 81), deadline=30, receipts_to=RECEIPTS_TO
    )
    assert (receipt.provider_id, vendor.seen[0].json["Metadata"]) == (
        "m-1",
        {"notify-generation": "2"},
    )


def test_addresses_that_postmark_leaves_out_are_reported(vendor: Vendor) -> None:
    message = (
        "Message OK, but will not deliver to these inactive addresses: {}. Inactive ones bounced."
    )
    provider = vendor.provider("postmark-api")
    vendor.answers(
        200, {"ErrorCode": 0, "Message": message.format("mary@example.com, canada@example.com")}
    )
    receipt = provider.send(full_email(), deadline=30)
    assert [(e.address, e.suppress) for e in receipt.left_out] == [("mary@example.com", False)]

    vendor.answers(200, {"ErrorCode": 0, "Message": message.format("ada@example.com")})
    error = failure(provider, full_email(), deadline=30)
    assert (error.reason, error.fails_over, error.suppress) == ("recipient_refused", False, False)
    assert "ada@" not in f"{error} {error.answer}"
    assert error.code == "copies_sent"

    both = message.format("ada@example.com, mary@example.com")
    vendor.answers(200, {"ErrorCode": 0, "Message": both})
    assert failure(provider, full_email(), deadline=30).code == "some_copies_sent"


def test_an_empty_attachment_is_not_offered_to_sendgrid(vendor: Vendor) -> None:
    email = mail(attachments=(Attachment.from_bytes("empty.csv", b""),))
    error = failure(vendor.provider("sendgrid-api"), email)
    assert (error.reason, error.detail) == ("unsupported", "cannot carry an empty attachment")
    assert vendor.seen == []


@pytest.mark.parametrize(
    ("name", "field"),
    [
        ("mailgun-api", b'name="o:tracking-clicks"\r\n\r\nno\r\n'),
        ("postmark-api", b'"TrackLinks":"None"'),
        ("sendgrid-api", b'"tracking_settings":{"click_tracking":{"enable":false,"enable_text":f'),
    ],
)
@pytest.mark.parametrize(
    ("setting", "fields", "tracks"),
    [
        (True, {}, True),
        (False, {}, False),
        (True, {"priority": "urgent"}, False),
        (True, {"labels": {"notify.secret": "true"}}, False),
    ],
)
def test_click_tracking_is_off_by_a_setting_and_for_secrets(
    vendor, name, field, setting, fields, tracks
):
    values = contract(name)["values"] | {"api": vendor.url}
    settings = settings_of(name, contract(name), values=values, click_tracking=setting)
    vendor.answers(200, ACCEPTED)
    build_provider(settings).send(mail(**fields), deadline=30)
    assert (field in sent(vendor)) is not tracks


def test_click_tracking_is_refused_where_it_would_have_no_effect() -> None:
    with pytest.raises(ValueError, match="click_tracking: the profile resend-api cannot"):
        settings_of("resend-api", contract("resend-api"), click_tracking=False)


def test_a_copy_that_ses_cannot_address_does_not_stop_the_email(vendor: Vendor) -> None:
    vendor.answers(200, {})
    receipt = vendor.provider("ses-api").send(
        mail(cc=("zoë@example.com", "a@münchen.example")), deadline=30
    )
    assert [each.address for each in receipt.left_out] == ["zoë@example.com"]
    assert vendor.seen[0].json["Destination"]["CcAddresses"] == ["a@xn--mnchen-3ya.example"]


def test_an_own_profile_keeps_its_name_when_a_built_in_one_gets_it(tmp_path: Path) -> None:
    (tmp_path / "providers").mkdir()
    own = 'title = "Own"\nsource = "https://own.example/"\nchannels = ["email"]\n'
    files = {
        "providers/mailgun-api.toml": own
        + 'request = { url = "http://127.0.0.1/", plain = "{body}" }',
        "channels/email.toml": SMS.partition("values")[0].replace("generic-http", "mailgun-api"),
    }
    (provider,) = load(tmp_path, files).channel("email").providers
    assert (provider.profile.title, provider.may_resend) == ("Own", True)


@pytest.mark.parametrize(
    ("name", "file", "declared", "expected"),
    [
        ("sendgrid-api", "a.csv", None, "text/csv"),
        ("sendgrid-api", "a.csv", "text/csv; charset=utf-8; header=present", "text/csv"),
        ("sendgrid-api", "a.ics", None, "text/calendar; method=REQUEST"),
        ("postmark-api", "a.csv", None, "text/csv; charset=utf-8"),
        ("resend-api", "a.csv", None, "text/csv; charset=utf-8"),
    ],
)
def test_a_type_has_only_the_parameters_that_the_vendor_takes(
    vendor, name, file, declared, expected
):
    content = "Zoë\nMETHOD:REQUEST\n".encode()
    vendor.answers(200, ACCEPTED)
    attached = Attachment.from_bytes(file, content, type=declared)
    vendor.provider(name).send(mail(attachments=(attached,)), deadline=30)
    assert f'"{expected}"'.encode() in sent(vendor)
    assert b64encode(content) in sent(vendor)
