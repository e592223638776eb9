"""WhatsApp's headers, buttons and login codes against pywa, and its rules for values."""

import json

import pytest

from notify.core.outcomes import CannotSend
from tests.support.cli.running import offline
from tests.support.providers.contracts import composer_of, contract
from tests.support.providers.values import sms

__all__ = ["offline"]
LINK = "https://example.com/7"
SHIPPED = {"header": "order", "buttons": ["link"]}


def template(given, language=None, **entry):
    composer, _ = composer_of("whatsapp", templates={"t": {"id": "t", **entry}})
    notification = sms(provider_template="t", provider_variables=given, provider_language=language)
    return json.loads(composer.compose(notification).body)["template"]


def assert_same(ours, *params):
    """pywa writes the types in capitals; Meta's examples do not."""
    theirs = json.loads(json.dumps([each.to_dict() for each in params]))
    for each in theirs:
        each |= {key: each[key].lower() for key in ("type", "sub_type") if key in each}
    assert ours["components"] == theirs


@pytest.fixture
def pywa():
    from pywa.types import templates

    return templates


@pytest.mark.parametrize(
    ("given", "names"),
    [
        (["0552", 5], []),
        ({"pin": "0552"}, []),
        ({"note": "", "code": "0552"}, []),
        ({"code": "DE", "pin": "0552"}, ["pin"]),
    ],
)
def test_a_login_code_fills_the_body_and_the_button(pywa, given, names):
    params = (each.params(otp="0552") for each in (pywa.AuthenticationBody, pywa.CopyCodeOTPButton))
    assert_same(template(given, authentication=True, variables=names), *params)


def test_a_plain_sms_can_be_a_login_code():
    values = contract("whatsapp")["values"] | {"template": "login"}
    entries = {"login": {"id": "t", "authentication": True}}
    composer, _ = composer_of("whatsapp", values=values, templates=entries)
    sent = json.loads(composer.compose(sms(body="0552")).body)["template"]
    assert sent == template(["0552"], authentication=True)


@pytest.mark.parametrize(
    ("given", "entry", "body"),
    [
        (["Ada", 7, "x"], {}, ["Ada"]),
        ([7, "x"], {}, []),
        (["Ada", 7, "x"], {"variables": ["who", "order"]}, ["Ada", "7"]),
        (None, {"variables": ["who", "order"]}, ["Ada", "7"]),
        (None, {"named": False}, ["Ada"]),
        (None, {}, {"who": "Ada"}),
        (None, {"variables": ["who", "link"], "named": True}, {"who": "Ada", "link": "x"}),
    ],
)
def test_values_go_to_the_header_the_body_and_the_button(pywa, given, entry, body):
    ours = template(given or {"link": "x", "order": 7, "who": "Ada"}, **SHIPPED, **entry)
    if isinstance(body, dict):
        texts = [pywa.HeaderText.params(order="7"), pywa.BodyText.params(**body)]
    else:
        texts = [pywa.HeaderText.params("7"), *([pywa.BodyText.params(*body)] if body else [])]
    assert_same(ours, *texts, pywa.URLButton.params(url_variable="x", index=0))


def test_coupons_and_quick_replies(pywa):
    coupon, reply = {"variable": "a", "type": "copy_code"}, {"variable": "b", "type": "quick_reply"}
    assert_same(
        template({"a": "TEN", "b": "yes"}, buttons=[coupon, reply | {"index": 2}]),
        pywa.CopyCodeButton.params(coupon_code="TEN", index=0),
        pywa.QuickReplyButton.params(callback_data="yes", index=2),
    )


@pytest.mark.parametrize(("kind", "more"), [("image", {}), ("document", {"filename": "7.pdf"})])
def test_a_media_header_is_a_link(kind, more):
    (header,) = template([LINK], header={"variable": "file", "type": kind, **more})["components"]
    assert header == {"type": "header", "parameters": [{"type": kind, kind: {"link": LINK} | more}]}


@pytest.mark.parametrize(
    ("given", "sent"),
    [
        ("Flat 4 \r\n\r\n12 High St\n", "Flat 4 12 High St"),
        ("\ta\tb\u2028c     d", "a b c d"),
        ("5\u00a0€,  paid", "5\u00a0€,  paid"),
    ],
)
def test_every_value_is_on_one_line(given, sent):
    components = template([given] * 3, **SHIPPED)["components"]
    assert [each["parameters"][0]["text"] for each in components] == [sent] * 3


@pytest.mark.parametrize(("given", "sent"), [("pt-BR", "pt_BR"), ("EN_us", "en_US"), ("de", "de")])
def test_a_language_is_spelled_as_meta_does(pywa, given, sent):
    assert template([], given)["language"]["code"] == pywa.TemplateLanguage(sent).value


@pytest.mark.parametrize(
    ("given", "entry", "cause"),
    [
        ({"note": " \n"}, {}, "refuses the empty variable note"),
        ([""], {"authentication": True}, "refuses the empty variable 1"),
        ([], {"authentication": True}, "needs the variable code"),
        ({"order": 7}, SHIPPED, "needs the variables order, link"),
        ([7], SHIPPED, "needs the variables order, link"),
    ],
)
def test_what_meta_would_refuse_goes_to_the_next_provider(given, entry, cause):
    with pytest.raises(CannotSend, match=cause):
        template(given, **entry)


@pytest.mark.parametrize(
    ("profile", "entry", "problem"),
    [
        ("aliyun", SHIPPED, "not used by the profile aliyun"),
        ("whatsapp", SHIPPED | {"authentication": True}, "takes only the code"),
        ("whatsapp", {"buttons": ["a", {"variable": "b", "index": 0}]}, "the same index"),
        ("whatsapp", {"header": {"variable": "a", "filename": "b"}}, "filename: needs type"),
    ],
)
def test_an_impossible_entry_is_refused(profile, entry, problem):
    with pytest.raises(ValueError, match=problem):
        composer_of(profile, templates={"t": {"id": "t", **entry}})


def test_config_check_warns_of_values_that_can_be_empty(offline, tmp_path):
    files = {
        "token": "t0ken",
        "channels/sms.toml": '[[providers]]\nname = "meta"\ntype = "profile"\n'
        'profile = "whatsapp"\nvalues = { phone_number_id = "1", language = "de" }\n'
        f'secrets.token_file = "{tmp_path}/token"',
        "templates/t/template.toml": 'description = "T"\n'
        'variables.note = { type = "line", sample = "Hi", required = false }',
        "templates/t/workflow.toml": 'category = "news"\nsteps = [{ send = ["sms"] }]',
        "templates/t/sms.json": '{"provider_template": "t", "provider_variables":'
        ' {"bare": {{ note }}, "safe": {{ note or "-" }}, "who": {{ person.name }} }}',
        "templates/t/de/sms.json": '{"provider_template": "t", "provider_variables": [{{ note }}]}',
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    ran = offline("config", "check")
    assert ran.code == 0, ran.err
    warned = [line.partition(" in sms.json can be empty") for line in ran.out.splitlines()]
    assert [start.split()[-1] for start, found, _ in warned if found] == ["bare", "who", "1"]
