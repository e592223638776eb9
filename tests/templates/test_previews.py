"""Previews without a server, a tenant's trusted values, and a provider's template."""

import json

import pytest

from notify import InvalidNotification, Templates
from notify.intake import SendRequest, build
from tests.support.intake.folders import declared, load, problems, write

DIGEST = {
    "template.toml": declared(n="integer"),
    "workflow.toml": 'category = "news"\ndigest = { wait = "1m", max_items = 2 }\n'
    'steps = [{ send = ["sms"] }]',
    "sms.txt": "{{ person.name }}/{{ tenant.name }}/{{ n }}/{{ count }}/{{ items|length }}",
    "de/sms.txt": "Hallo {{ person.properties.title }}",
}
APPROVED = {
    "template.toml": declared(code="line"),
    "sms.json": '{"provider_template": "login", "provider_variables": [{{ code }}]}',
}


@pytest.mark.parametrize(
    ("given", "text"),
    [
        ({}, "Ada Lovelace/Acme/7/1/1"),
        ({"person": {}, "tenant": {}}, "//7/1/1"),
        ({"person": {"name": "Bo", "email": "b@a.de"}, "tenant": {"name": "B"}}, "Bo/B/7/1/1"),
        ({"person": {"language": "de", "properties": {"title": "Dr"}}}, "Hallo Dr"),
        ({"items": [{"n": 1}, {}, {"n": 9}]}, "Ada Lovelace/Acme/9/3/2"),
    ],
)
def test_a_preview_uses_what_is_given_and_otherwise_samples(tmp_path, given, text):
    assert load(tmp_path, DIGEST).preview("sms", {"n": 7}, **given).body == text


@pytest.mark.parametrize(
    ("given", "field"),
    [
        ({"person": "u1"}, "person"),
        ({"person": {"nme": "Bo"}}, "person"),
        ({"person": {"zone": "Mars"}}, "person.zone"),
        ({"tenant": {"color": "red;x:y"}}, "tenant.color"),
        ({"items": [{"n": "x"}, {}]}, "variables.n"),
    ],
)
def test_a_preview_names_a_wrong_value(tmp_path, given, field):
    with pytest.raises(InvalidNotification) as raised:
        load(tmp_path, DIGEST).preview("sms", **given)
    assert raised.value.field == field


def test_only_trusted_values_keep_their_links_and_all_are_escaped(tmp_path):
    trust = 'trusted = ["tenant.name", "tenant.properties.site"]'
    files = DIGEST | {
        "template.toml": declared(settings=trust, n="integer"),
        "subject.txt": "{{ tenant.name }} {{ tenant.properties.other }}",
        "html.html": '{% if tenant.properties.site %}<a href="{{ tenant.properties.site }}">'
        "{{ tenant.name }}</a>{% endif %}.",
    }
    assert problems(tmp_path, files) == []
    template = load(tmp_path, files)
    tenant = {"name": "<Monday.com>", "properties": {"site": "https://a.de/?a&b", "other": "b.de"}}
    email = template.preview("email", tenant=tenant)
    assert email.subject == "<Monday.com> b. de"
    assert email.html == '<a href="https://a.de/?a&amp;b">&lt;Monday.com&gt;</a>.'
    with pytest.raises(InvalidNotification, match="a link needs"):
        template.preview("email", tenant={"properties": {"site": "javascript:x()"}})


def test_each_language_has_its_own_template_at_the_provider(tmp_path):
    chinese = {"provider_template": "SMS_7", "provider_language": "zh_CN"}
    files = APPROVED | {"sms.txt": "Code {{ code }}", "zh/sms.json": json.dumps(chinese)}
    templates = Templates(write(tmp_path, files))

    def built(**more):
        given = {"channel": "sms", "recipient": "+491701234567", "variables": {"code": "a.de"}}
        return build(SendRequest(template="one", **given, **more), templates).to_dict()

    expected = {"provider_template": "login", "provider_variables": {"1": "a. de"}}
    assert built().items() >= (expected | {"body": "Code a. de"}).items()
    assert built(language="zh").items() >= chinese.items()
    with pytest.raises(InvalidNotification, match="provider_template: comes from the template"):
        built(provider_template="other")


@pytest.mark.parametrize(
    ("files", "problem"),
    [
        (APPROVED | {"de/sms.txt": "Hallo"}, "one/de: sms.json is missing"),
        (APPROVED | {"sms.json": '{"template": {{ code }}}'}, "with only provider_template,"),
        (APPROVED | {"sms.json": '{"provider_variables": [{{ code }}]}'}, "template: is missing"),
        (DIGEST | {"template.toml": declared(settings='trusted = ["name"]')}, "trusted: can list"),
        (
            DIGEST | {"workflow.toml": DIGEST["workflow.toml"].replace("2", "2, unread = true")},
            "digest.unread: needs inbox in always",
        ),
    ],
)
def test_the_check_names_a_mistake(tmp_path, files, problem):
    (found,) = problems(tmp_path, files)
    assert problem in found


LISTING = DIGEST | {
    "template.toml": declared(note="text"),
    "workflow.toml": DIGEST["workflow.toml"].replace("= 2", "= 50"),
    "sms.txt": "{{ count }}:{% for item in items %}{{ item.note }}{% endfor %}",
}


def test_the_variables_that_items_share_are_checked_once(tmp_path, monkeypatch):
    template, checked = load(tmp_path, LISTING), []
    monkeypatch.setattr("notify.templates.variables.contains_link", checked.append)
    content = template.preview("sms", {"note": "a"}, items=[*[{}] * 49, {"note": "b"}])
    assert (content.body, checked.count("a")) == (f"50:{'a' * 49}b", 1)
    with pytest.raises(InvalidNotification, match=r"variables\.note"):
        template.preview("sms", {}, items=[{}, {"note": "b"}])
    with pytest.raises(InvalidNotification, match=r"variables\.other"):
        template.preview("sms", {"other": 1}, items=[{"note": "unchecked"}])
    assert "unchecked" not in checked
