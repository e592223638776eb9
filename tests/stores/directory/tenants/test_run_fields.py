"""What a run passes on to its messages, a person's name and properties, and their own clock."""

import json
from base64 import b64decode
from datetime import UTC, datetime, timedelta

import pytest
from notify_client import Attachment, InvalidRequest

from notify import InvalidNotification, Notification, Schedules
from notify.config.zone_rules import load_zone
from notify.core.directory.changes import person_subject
from notify.core.directory.person import person_key
from notify.operations.change_log import history
from tests.support.directory.tenants_site import EMAIL_ONLY, SMS_ONLY, cli, emails
from tests.support.waiting import eventually
from tests.support.web.api_client import NEXT_YEAR, problem
from tests.support.workflows.people_site import Someone
from tests.support.workflows.waiting_places import DIGEST, make_due

pytestmark = [pytest.mark.broker, pytest.mark.redis]

INVOICE = Attachment("7.pdf", b"%PDF\x00\xff")


def run_of(who, workflow, **fields):
    values = {"channel": "person", "recipient": who.id, "template": workflow, "id": who.run}
    return values | {"variables": {"code": "7"}} | fields


def test_a_run_gives_each_message_the_fields_of_its_channel(site):
    workflow = site.workflow(
        'steps = [{ send = ["email", "push", "sms"] }]', files={"push.txt": "{{ code }}"}
    )
    who = site.someone()
    token = f"token-0123456789abcdef-{who.id}"
    site.people.add_device(who.id, f"android:{token}")
    site.light.send_to(
        *(who.id, workflow, {"code": "7"}),
        id=who.run,
        sender="Shop <shop@example.com>",
        reply_to="help@example.com",
        recipient_name="Zoë",
        headers={"X-Order": "7"},
        attachments=[INVOICE],
        collapse_key="order-7",
    )
    (mail,) = emails(site, who)
    assert (mail["From"], mail["Reply-To"]) == ("Shop <shop@example.com>", "help@example.com")
    assert (mail["To"], mail["X-Order"]) == (f"Zoë <{who.email}>", "7")
    assert [each.get_content() for each in mail.iter_attachments()] == [INVOICE.content]
    assert "/p/" in mail["List-Unsubscribe"]
    assert b"order-7" in b64decode(
        eventually(lambda: site.accepted(f"android:{token}"), "the push")[0].raw
    )
    site.until_state(f"shop:{who.run}:sms", "sent")


@pytest.mark.parametrize(
    ("steps", "fields", "key", "status", "said"),
    [
        (EMAIL_ONLY, {"cc": ["bo@example.com"]}, "shop", 422, "unsubscribe link"),
        (EMAIL_ONLY, {"bcc": ["bo@example.com"]}, "shop", 422, "unsubscribe link"),
        (f"{DIGEST}\n{EMAIL_ONLY}", {"attachments": True}, "shop", 422, "has a digest"),
        (SMS_ONLY, {"attachments": True}, "shop", 422, "sends none"),
        (EMAIL_ONLY, {"sender": "shop@example.com"}, "old", 403, "sender: the key may use none"),
        (EMAIL_ONLY, {"headers": {"X-Notify-Id": "1"}}, "shop", 422, "reserved"),
        (EMAIL_ONLY, {"collapse_key": "k" * 65}, "shop", 422, "printable ASCII"),
        (EMAIL_ONLY, {"zone": "person"}, "shop", 422, "is for send_at"),
        (EMAIL_ONLY, {"zone": "person", "send_at": "2099-01-01T09:00Z"}, "shop", 422, "offset"),
        (EMAIL_ONLY, {"zone": "person", "send_at": "2020-01-01T09:00"}, "shop", 422, "past"),
    ],
)
def test_what_cannot_work_is_refused_with_its_reason(site, steps, fields, key, status, said):
    if "attachments" in fields:
        fields = {"attachments": [{"filename": "7.txt", "content": "Nw=="}]}
    request = run_of(Someone(), site.workflow(steps), **fields)
    response = site.apps[key].call("POST", "notifications", request)
    assert problem(response)[0] == status
    assert said in response.text


def test_items_share_a_digest_only_if_their_fields_agree(site):
    workflow, who = site.workflow(f"{DIGEST}\n{EMAIL_ONLY}"), site.someone()
    senders = {"a": "one@example.com", "b": "one@example.com", "c": "two@example.com"}
    for name, sender in senders.items():
        site.client.send_to(who.id, workflow, {"code": name}, id=who.run + name, sender=sender)
    digests = {}
    for name in senders:
        site.until_state(who.run + name, "routed")
        digests[name] = site.stores.digests.membership(who.run + name).digest.id
    assert digests["a"] == digests["b"] != digests["c"]
    for digest in digests.values():
        make_due(site, digest)
    assert {each["From"] for each in emails(site, who, 2)} == set(senders.values())


def test_templates_get_the_name_and_properties_as_untrusted_text(site):
    text = (
        "{{ code }} {{ person.name|default('there') }} {{ person.properties.plan }}"
        "{{ person.properties.seats }}{% if person.properties.vip %}!{% endif %}"
    )
    workflow = site.workflow(SMS_ONLY, files={"sms.txt": text})
    known = site.someone(
        name="Ada at evil.com", properties={"plan": "pro", "seats": 3, "vip": True}
    )
    unknown = site.someone()
    for who in (known, unknown):
        site.send(who, workflow)
    bodies = [eventually(lambda w=w: site.accepted(w.sms), "SMS")[0].body for w in (known, unknown)]
    assert [each.strip() for each in bodies] == ["7 Ada at evil. com pro3!", "7 there"]


def test_a_template_that_declares_person_or_tenant_keeps_its_meaning(site):
    declared = "".join(
        f'[variables.{name}]\ntype = "line"\nsample = "x"\n' for name in ("person", "tenant")
    )
    files = {"template.toml": f'description = "Test"\n{declared}'}
    files |= dict.fromkeys(("sms.txt", "de/sms.txt", "text.txt"), "{{ person }} of {{ tenant }}")
    who = site.someone(name="Ada")
    site.client.send_to(
        who.id, site.workflow(SMS_ONLY, files=files), {"person": "Bo", "tenant": "X"}
    )
    assert eventually(lambda: site.accepted(who.sms), "the SMS")[0].body == "Bo of X"


def test_a_name_and_properties_are_patched_masked_exported_and_erased(site, tmp_path):
    who, light = Someone(), site.light
    light.put_person(who.id, email=who.email, name="Ada Byron", properties={"a": "=1;x", "b": 2})
    light.put_person(who.id, sms=who.sms)  # from a program that does not know the new fields
    shown = light.update_person(who.id, language="de", properties={"b": None, "c": False})
    assert (shown.name, shown.properties) == ("A***", {"a": "***", "c": "***"})
    assert (shown.email, shown.language, bool(shown.sms)) == (None, "de", True)
    assert "Byron" not in cli(site, "person", "show", who.id)
    whole = light.person(who.id, reveal=True)
    assert (whole.name, whole.properties) == ("Ada Byron", {"a": "=1;x", "c": False})

    too_many = {f"p{number}": 1 for number in range(19)}
    for fields in ({"name": shown.name}, {"properties": too_many}, {"properties": {"a": "\n"}}):
        with pytest.raises(InvalidRequest, match=next(iter(fields))):
            light.update_person(who.id, language="fr", **fields)
    assert light.person(who.id, reveal=True) == whole

    file = str(tmp_path / "people.csv")
    cli(site, "person", "export", file)
    assert light.put_person(who.id, name=None, properties={}).properties == {}
    cli(site, "person", "import", file, "--yes")
    assert light.person(who.id, reveal=True) == whole
    light.erase_person(who.id)
    left = history(site.stores, person_subject(person_key(who.id)))
    assert "Byron" not in repr([each.set for each in left])
    assert site.stores.people.get(who.id).properties == {}


def test_a_local_time_follows_the_zone_that_the_person_has_when_it_is_due(site):
    workflow, who = site.workflow(SMS_ONLY), site.someone(zone="Asia/Tokyo")
    planned = datetime(NEXT_YEAR, 7, 1, 9)  # noqa: DTZ001
    site.light.send_to(who.id, workflow, {"code": "7"}, id="far", send_at=planned, zone="person")
    for zone in ("Asia/Tokyo", "America/New_York"):
        site.people.update(who.id, zone=zone)
        assert site.light.status("far").send_at == planned.replace(tzinfo=load_zone(zone))

    # This time has passed in Tokyo, and is hours away in New York.
    soon = datetime.now(UTC).replace(tzinfo=None)
    site.light.send_to(who.id, workflow, {"code": "7"}, id="near", send_at=soon, zone="person")
    waiting = eventually(lambda: site.light.status("near").waiting, "the run waits")
    assert (waiting["reason"], site.accepted(who.sms)) == ("send_at", [])
    site.people.update(who.id, zone="Asia/Tokyo")
    site.until_state("shop:near:sms", "sent")


def test_python_and_the_command_line_take_a_local_time_too(site):
    workflow, who = site.workflow(SMS_ONLY), site.someone(zone="Europe/Berlin")
    planned = datetime(NEXT_YEAR, 7, 1, 9)  # noqa: DTZ001
    expected = planned.replace(tzinfo=UTC) - timedelta(hours=2)
    run = site.client.render(workflow, {"code": "7"}, channel="person", recipient=who.id)
    with Schedules(site.settings) as schedules:
        assert schedules.scheduled(schedules.send_at(run, planned, zone="person"))["at"] == expected
    options = ("--template", workflow, "--var", "code=7", "--at", str(planned), "--zone", "person")
    printed = json.loads(cli(site, "send", "person", who.id, *options, "--json"))
    assert datetime.fromisoformat(printed["at"]) == expected
    with pytest.raises(InvalidNotification, match="local_time"):
        Notification(channel="sms", recipient=who.sms, body="x", local_time=str(planned))


def test_an_application_can_build_its_own_settings_page(site):
    who = site.someone("email", language="de-AT")
    offers = {each.name: each for each in site.light.categories(language="de")}["offers"]
    assert (offers.title, offers.description) == ("Angebote", "What is cheap.")
    assert not any(offers.channels.values())
    site.light.set_preferences(who.id, {"offers": {"email": True}})
    found = {each.name: each for each in site.light.preferences(who.id)}
    assert found["offers"].title == "Angebote"
    assert [vars(found["offers"].channels[each]) for each in ("email", "sms")] == [
        {"enabled": True, "source": "person", "reachable": True},
        {"enabled": False, "source": "default", "reachable": False},
    ]
    assert found["account"].channels["email"].source == "required"
    assert problem(site.apps["shop"].call("GET", "categories?language=?")) == (422, "invalid")


def test_every_accepted_property_name_renders(site):
    names = ["self", "items", "values", "class", "none", "if", "mro", "format", "gi_frame"]
    text = "{{ code }}" + "".join(f"{{{{ person.properties.{name} }}}}" for name in names)
    text += (
        "{{ person.properties.off or person.properties.zero or '!' }}{{ person.properties.off }}"
    )
    who = site.someone(properties=dict.fromkeys(names, "x") | {"off": False, "zero": 0})
    site.send(who, site.workflow(SMS_ONLY, files={"sms.txt": text}))
    assert eventually(lambda: site.accepted(who.sms), "the SMS")[0].body == "7xxxxxxxxx!false"


def test_a_refused_id_or_topic_is_told_the_whole_rule(site):
    fields = {"template": site.workflow(SMS_ONLY), "variables": {"code": "7"}}
    for id, topic, said in (
        ("x" * 77, "a", "prefix 'shop:'"),
        ("x", "_a", "letter or digit first"),
    ):
        body = fields | {"id": id, "topics": [topic]}
        assert said in site.apps["shop"].call("POST", "broadcasts", body).json()["detail"]
