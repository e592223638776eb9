"""The requests of the channel whatsapp, compared with those of pywa and of Twilio's SDK."""

import json
from urllib.parse import parse_qsl

import pytest

from notify.core.notification import Notification
from notify.core.outcomes import CannotSend
from notify.errors import InvalidNotification
from notify.providers import build_provider
from notify.providers.http.content import check_fits
from tests.support.providers.contracts import composer_of, contract, settings_of

ADA, META, TWILIO = "+491701234567", "whatsapp-cloud", "twilio-whatsapp"
ENGLISH, GERMAN = (f"HX{digit * 32}" for digit in "01")
TEMPLATES = {
    META: {
        "login": {"id": "code", "authentication": True, "languages": ["en_US", "de", "pt_BR"]},
        "shipped": {"id": "shipped", "variables": ["name", "order"], "header": "order"},
    },
    TWILIO: {
        "login": {"authentication": True, "languages": {"en": ENGLISH, "de": GERMAN}},
        "shipped": {"id": ENGLISH, "variables": ["name", "order"]},
    },
}


def message(template=None, variables=None, language=None, **more):
    own = {
        "provider_template": template,
        "provider_variables": variables,
        "provider_language": language,
    }
    return Notification(channel="whatsapp", recipient=ADA, id="shop:7", **own, **more)


def request(name, notification):
    return composer_of(name, templates=TEMPLATES[name])[0].compose(notification).body


def provider(name, vendor):
    fixture = contract(name)
    values = fixture["values"] | {"api": vendor.url}
    return build_provider(settings_of(name, fixture, values=values, templates=TEMPLATES[name]))


def test_pywa_sends_the_same_text_and_template(vendor):
    from pywa import WhatsApp
    from pywa.types.templates import BodyText, TemplateLanguage

    contacts = [{"input": ADA, "wa_id": ADA[1:]}]
    vendor.answers(200, {"contacts": contacts, "messages": [{"id": "wamid.1"}]})
    fixture, ours = contract(META), provider(META, vendor)
    sdk = WhatsApp(phone_id=fixture["values"]["phone_number_id"], token=fixture["secrets"]["token"])
    assert fixture["request"]["url"].startswith(str(sdk.api._session.base_url))
    sdk.api._session.base_url = vendor.url

    ours.send(message(body="Größe {id}"), deadline=30)
    sdk.send_message(ADA, "Größe {id}", tracker="shop:7")
    mine, theirs = (each.json for each in vendor.both("Authorization"))
    assert theirs["text"].pop("preview_url") is False
    assert mine == theirs

    ours.send(message("ready", {"name": "Ada"}, "de-DE"), deadline=30)
    params = [BodyText.params(name="Ada")]
    sdk.send_template(ADA, "ready", TemplateLanguage.GERMAN, params, tracker="shop:7")
    mine, theirs = (each.json for each in vendor.both("Authorization"))
    theirs["template"]["components"][0]["type"] = "body"  # pywa writes it in capitals
    assert mine == theirs


@pytest.mark.parametrize(
    ("sent", "fields"),
    [
        (message(body="Größe & 5 €"), {"body": "Größe & 5 €"}),
        (
            message("login", {"code": "0552", "minutes": 5}, "de-AT", body="For others"),
            {"content_sid": GERMAN, "content_variables": '{"1":"0552"}'},
        ),
        (
            message("shipped", {"order": 7, "name": "Ada\nL."}),
            {"content_sid": ENGLISH, "content_variables": '{"1":"Ada L.","2":"7"}'},
        ),
    ],
)
def test_twilios_sdk_sends_the_same_form(vendor, sent, fields):
    from twilio.rest import Client

    vendor.answers(201, {"sid": "SM1", "status": "queued"})
    fixture = contract(TWILIO)
    assert provider(TWILIO, vendor).send(sent, deadline=30).provider_id == "SM1"
    sdk = Client(fixture["values"]["account"], fixture["secrets"]["auth_token"])
    sdk.api.base_url = vendor.url
    sender = f"whatsapp:{fixture['values']['sender']}"
    sdk.messages.create(to=f"whatsapp:{ADA}", from_=sender, **fields)
    ours, theirs = (dict(parse_qsl(each.body.decode())) for each in vendor.both("Authorization"))
    assert ours == theirs


@pytest.mark.parametrize(
    ("template", "given", "code"),
    [
        *(("login", each, "de") for each in ("de", "de-DE", "de_CH", None)),
        *(("login", "en-GB", "en_US"), ("login", "pt-PT", "pt_BR")),
        # Without a list, it is the nearest language that Meta has.
        *(("other", "de-DE", "de"), ("other", "de-at", "de_AT"), ("other", "fr_FR", "fr")),
        *(("other", "pt", "pt_BR"), ("other", "es-419", "es"), ("other", "no", "nb")),
        *(("other", "zh-Hans", "zh_CN"), ("other", "zh-Hant", "zh_TW"), ("other", "am", "am")),
    ],
)
def test_the_nearest_language_is_sent(template, given, code):
    sent = json.loads(request(META, message(template, ["1"], given)))
    assert sent["template"]["language"] == {"code": code}


def test_the_sms_profile_sends_only_metas_languages_too():
    composer, sms = composer_of("whatsapp")
    sent = json.loads(composer.compose(sms.evolve(provider_language="de-DE")).body)
    assert sent["template"]["language"] == {"code": "de"}


@pytest.mark.parametrize(
    ("names", "sent", "problem"),
    [
        ((META, TWILIO), message("login", ["1"], "fr"), "has the template in en.*, but not in fr"),
        ((META, TWILIO), message("login"), "needs .*code"),
        ((META, TWILIO), message("login", ["1" * 16]), "15 characters for a template's code"),
        ((META, TWILIO), message("shipped", {"name": "Ada"}), "needs the variables name, order"),
        ((META, TWILIO), message("shipped", ["Ada", " "]), "refuses the empty variable"),
        ((META, TWILIO), message("shipped", ["a" * 1600, "7"]), "template's body, not 1601"),
        ((META,), message("shipped", ["Ada", "7" * 61]), "60 characters for a template's header"),
        ((TWILIO,), message(GERMAN, ["1"], body="Hi"), "has no template HX"),
    ],
)
def test_what_the_vendor_would_refuse_or_fill_in_gets_no_request(names, sent, problem):
    for name in names:
        with pytest.raises(CannotSend, match=problem):
            request(name, sent)


@pytest.mark.parametrize(("name", "limit"), [(META, 4096), (TWILIO, 1600)])
def test_an_oversized_text_is_refused_when_it_is_published(name, limit):
    providers = [settings_of(name, contract(name))]
    check_fits(providers, message(body="ü" * limit))
    with pytest.raises(InvalidNotification, match=f"{limit + 1} characters; {name} takes {limit}"):
        check_fits(providers, message(body="ü" * (limit + 1)))


@pytest.mark.parametrize(
    ("name", "entry", "problem"),
    [
        (TWILIO, ENGLISH, "variables, which may be .*, or authentication is required"),
        (TWILIO, {"id": ENGLISH, "variables": [], "header": "a"}, "list all values in variables"),
        (META, {"languages": ["de"]}, "id: is required"),
        (META, {"variables": ["a"]}, "id: is required"),
        (META, {"id": "t", "languages": ["de"], "language": "fr"}, "must be one of languages"),
    ],
)
def test_an_incomplete_entry_is_an_error_in_the_configuration(name, entry, problem):
    with pytest.raises(ValueError, match=problem):
        settings_of(name, contract(name), templates={"t": entry})


@pytest.mark.parametrize("name", [META, TWILIO])
@pytest.mark.parametrize(
    ("setting", "number", "sent"),
    [
        (False, "+525512345678", "525512345678"),
        (True, "+525512345678", "5215512345678"),
        (True, "+5215512345678", "5215512345678"),
        (True, "+528001234567", "528001234567"),
        (True, "+541123456789", "541123456789"),
    ],
)
def test_a_provider_can_add_mexicos_mobile_prefix(name, setting, number, sent):
    composer = composer_of(name, mexican_mobile_prefix=setting)[0]
    body = composer.compose(message(body="Hi").evolve(recipient=number)).body.decode()
    to = json.loads(body)["to"] if name == META else dict(parse_qsl(body))["To"]
    assert to.removeprefix("whatsapp:") == f"+{sent}"
