"""What each kind of provider does with an email's fields. Nothing may be dropped silently."""

import pytest

from notify import Attachment
from notify.config.profiles import Profile
from notify.config.providers import ProfileProvider, PythonProvider
from notify.core.outcomes import CannotSend, Reason, TemporaryFailure
from notify.providers import build_provider
from notify.providers.capabilities import cannot_send
from notify.providers.routing import capable
from notify.testing.sandbox import Answer
from tests.providers.email.fields import EACH_FIELD
from tests.support.providers.mail_peers import mail_server
from tests.support.providers.peers import Peer
from tests.support.providers.values import ADDRESS, failure, mail, mail_settings

FILE = Attachment(folder="a", file="b.txt", sha256="0" * 64, size=1, type="text/plain")
LINK = "https://example.com/u/7"
SMTP = mail_settings(25)
MARY, CHARLES = "mary@example.com", "charles@example.com"


def own_profile(text="{body}", **settings):
    request = {"url": "https://example.com/", "json": {"to": "{recipient}", "text": text}}
    values = {"name": "own", "title": "Own", "source": "https://example.com/", "request": request}
    profile = Profile.model_validate(values | {"channels": ["email"]})
    return ProfileProvider(type="profile", name="own", profile=profile, **settings)


def own_class(name):
    values = {"type": "python", "name": "bird", "class": f"tests.providers.email.pigeons:{name}"}
    return PythonProvider.model_validate(values)


@pytest.mark.parametrize("own", [own_profile(), own_class("Pigeon")], ids=["profile", "class"])
@pytest.mark.parametrize("field", EACH_FIELD)
def test_a_users_provider_passes_on_or_refuses_what_it_does_not_know(own, field):
    email = mail(**{field: EACH_FIELD[field]})
    assert capable([own, SMTP], mail()) == [own, SMTP]
    assert capable([own, SMTP], email) == [SMTP]
    with pytest.raises(CannotSend, match=f"{own.name}: cannot carry {field.removesuffix('s')}"):
        capable([own], email)


@pytest.mark.parametrize(
    ("own", "fields", "carries"),
    [
        (own_profile(), {"attachments": (FILE,)}, False),
        (own_profile(), {"unsubscribe": LINK}, False),
        (own_profile(ignores=["unsubscribe"]), {"unsubscribe": LINK}, True),
        (own_profile(), {"body": None, "html": "<p>Hi"}, False),
        (own_profile(), {"html": "<p>Hi"}, True),
        (own_profile("{html}"), {}, False),
        (own_class("Pigeon"), {"attachments": (FILE,), "unsubscribe": LINK}, True),
        (own_class("Flock"), {"cc": [MARY]}, True),
        (own_class("Flock"), {"unsubscribe": LINK}, False),
        (mail_settings(25, senders=["*@example.org"]), {"sender": "a@example.org"}, True),
        (mail_settings(25, senders=["*@example.org"]), {"sender": "a@example.com"}, False),
        (mail_settings(25, senders=[]), {"cc": [MARY]}, True),
    ],
)
def test_what_a_provider_carries(own, fields, carries):
    assert (cannot_send(own, mail(**fields)) is None) == carries


def test_a_wrong_declaration_is_a_configuration_error():
    with pytest.raises(ValueError, match="email_features must be a tuple of some of"):
        own_class("Cuckoo")
    with pytest.raises(ValueError, match="ignores"):
        own_profile(ignores=["bcc"])


def send(sandbox, email):
    return build_provider(mail_settings(sandbox.smtp_port)).send(email, deadline=30)


def accepted(sandbox):
    return [each.recipient for each in sandbox.received() if each.accepted]


@pytest.mark.parametrize(
    ("reply", "reason", "suppress"),
    [
        ("550 5.1.1 No such user", Reason.RECIPIENT_REFUSED, True),
        ("452 4.2.2 Mailbox full", Reason.RECIPIENT_UNAVAILABLE, False),
    ],
)
def test_a_refused_copy_is_left_out_of_the_one_transaction(sandbox, reply, reason, suppress):
    sandbox.script(MARY, Answer(smtp_stage="rcpt", smtp_reply=reply))
    (left_out,) = send(sandbox, mail(cc=[MARY], bcc=[CHARLES, ADDRESS])).left_out
    assert (left_out.address, left_out.reason, left_out.suppress) == (MARY, reason, suppress)
    assert accepted(sandbox) == [ADDRESS, CHARLES]


@pytest.mark.parametrize(("stage", "about_recipient"), [("rcpt", True), ("dot", False)])
def test_copies_get_nothing_if_the_email_is_refused(sandbox, stage, about_recipient):
    sandbox.script(ADDRESS, Answer(smtp_stage=stage, smtp_reply="550 5.1.1 No such user"))
    refused = failure(build_provider(mail_settings(sandbox.smtp_port)), mail(cc=[MARY]), 30)
    assert (refused.about_recipient, accepted(sandbox)) == (about_recipient, [])


def test_a_server_that_closes_at_a_copy_has_taken_nothing(sandbox):
    sandbox.script(MARY, Answer(smtp_stage="rcpt", smtp_reply=f"421 4.3.2 Closing, {MARY}"))
    refused = failure(build_provider(mail_settings(sandbox.smtp_port)), mail(cc=[MARY]), 30)
    assert isinstance(refused, TemporaryFailure)
    assert (MARY in refused.answer, accepted(sandbox)) == (False, [])


def test_a_copy_outside_ascii_needs_a_server_with_smtputf8(sandbox):
    email, heard = mail(cc=["zoë@example.com", MARY]), []
    assert send(sandbox, email).left_out == ()
    assert "zoë@example.com" in accepted(sandbox)
    with Peer(mail_server(heard=heard)) as peer:
        receipt = build_provider(mail_settings(peer.port)).send(email, deadline=30)
    assert [each.address for each in receipt.left_out] == ["zoë@example.com"]
    assert b"".join(heard).isascii()
    assert f"Cc: {MARY}\r\n".encode() in heard
