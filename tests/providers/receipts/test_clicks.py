"""Clicks: reading the vendors' events, storing the first, and reporting it once."""

import json
import re
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import permutations

import pytest
import requests
from notify_client import Client, verify_callback

from notify.core.copies import CopyRecord
from notify.core.lifecycle.receipts import CLICK_CODE, encode_receipt
from notify.core.lifecycle.record import State
from notify.formats.recipients import hash_recipient
from notify.providers.receipts.events import split_events
from notify.providers.receipts.reading import read_click, read_receipt
from notify.stores.archive import RecordFilter
from tests.providers.receipts.records import records
from tests.support.archive.dead_letters import NOW
from tests.support.archive.records import DAY, sent
from tests.support.configs import EMAIL, SMS, problems
from tests.support.deployment import PROVIDERS
from tests.support.providers.receipt_examples import MAIN, provider_named, settings, with_secrets
from tests.support.providers.receipt_values import receipt
from tests.support.waiting import eventually
from tests.support.workflows.endpoints_site import CALLBACK_SECRET
from tests.support.workflows.families_site import families_site

__all__ = ["records", "settings"]

ADA, LINK, OWN = "ada@example.com", "https://shop.example/reset/s3cret", "https://n.example/p"
AT, SENT_AT = datetime(2026, 3, 1, 9, 30, tzinfo=UTC), "2026-03-01T08:00:00.000Z"
TIME = "2026-03-01T09:30:00.000Z"
EVENTS = {
    "mailgun": {
        "event-data": {
            "event": "clicked",
            "timestamp": AT.timestamp(),
            "recipient": ADA,
            "url": LINK,
            "user-variables": {"notify-id": "shop:7", "notify-generation": "1"},
        }
    },
    "postmark": {
        "RecordType": "Click",
        "ClickLocation": "HTML",
        "OriginalLink": LINK,
        "MessageID": "p-7",
        "ReceivedAt": "2026-03-01T09:30:00.0000000Z",
        "Recipient": ADA,
    },
    "resend": {
        "type": "email.clicked",
        "created_at": TIME,
        "data": {
            "click": {"link": LINK, "timestamp": TIME},
            "created_at": SENT_AT,
            "email_id": "p-7",
            "to": [ADA],
        },
    },
    "sendgrid": {
        "event": "click",
        "email": ADA,
        "timestamp": int(AT.timestamp()),
        "sg_message_id": "p-7.filter01.0",
        "url": LINK,
        "url_offset": {"index": 0, "type": "html"},
        "notify_id": "shop:7",
    },
    "ses": {
        "eventType": "Click",
        "click": {"link": LINK, "timestamp": TIME},
        "mail": {"destination": [ADA], "messageId": "p-7", "timestamp": SENT_AT},
    },
}
click = partial(receipt, "unlisted", code=CLICK_CODE, channel="email")
email = partial(sent, channel="email", callback="shop")


@pytest.mark.parametrize("name", EVENTS)
def test_a_vendors_click_is_read_without_its_link(settings, name):
    scope, provider = provider_named(settings, name)
    spec, now = provider.receipt_spec, AT + DAY
    (event,) = split_events(EVENTS[name], spec)
    found = read_click(event, spec, scope, now, OWN)
    assert (found.is_click, found.at) == (True, AT)
    assert found.id == "shop:7" or found.provider_id == "p-7"
    assert found.recipient_key == ("" if name == "ses" else hash_recipient("email", ADA))
    queued = encode_receipt(found).body.decode()
    assert "s3cret" not in queued and ADA not in queued
    assert json.loads(queued)["state"] == "unlisted"
    assert read_receipt(event, spec, scope, now) == "ignored"
    unsubscribing = json.loads(json.dumps(event).replace(LINK, f"{OWN}/token"))
    assert read_click(unsubscribing, spec, scope, now, OWN) is None


@pytest.mark.broker
@pytest.mark.redis
def test_from_the_vendor_to_the_application_only_if_the_provider_reports_clicks(tmp_path, servers):
    quiet = PROVIDERS["email"] + 'receipts = "postmark"\n'
    with families_site(tmp_path, servers, ["shop"]) as made:
        site = made.deployment
        site.environ["NOTIFY_RECEIPTS_URL"] = f"{site.api_url}/receipts"
        callbacks, channel = made.config / "callbacks.toml", made.config / "channels/email.toml"
        callbacks.write_text(callbacks.read_text().replace('"sent"', '"clicked"'))
        others = channel.read_text().partition("[[providers]]")[0]
        second = re.sub(r'name = ".*"', 'name = "quiet"', quiet, count=1)
        channel.write_text(f"{others}{quiet}report_clicks = true\n{second}")
        made.reload()
        made.start_worker(), site.archiver(), site.api(console=True)
        client, name = (
            Client(site.api_url, made.shop.key),
            made.settings.channel("email").providers[0].name,
        )
        id = client.send("email", ADA, subject="Hi", body=LINK, callback="shop").id
        made.until_archived(id, "sent")

        def post(provider, link, at):
            url = site.cli("providers", "receipts", provider).stdout.split()[0]
            event = EVENTS["postmark"] | {"OriginalLink": link, "Metadata": {"notify-id": id}}
            assert requests.post(url, json=event | {"ReceivedAt": at}, timeout=60).ok

        post("quiet", LINK, SENT_AT)
        post(name, client.links("ada").preferences_url, SENT_AT)
        post(name, LINK, TIME)
        post(name, LINK, "2026-03-02T00:00:00Z")
        (hook,) = eventually(
            lambda: [e for e in made.accepted(None) if e.channel == "webhook"], "the callback"
        )
        event = verify_callback(hook.body.encode(), hook.headers, CALLBACK_SECRET)
        assert (json.loads(hook.body)["type"], event.id, event.at) == (
            "notification.clicked",
            id,
            AT,
        )
        status = client.status(id)
        assert (status.state, status.clicked_at, status.receipt) == ("sent", AT, None)
        assert [(e.id, e.clicked_at) for e in client.notifications(clicked=True)] == [(id, AT)]
        printed = site.cli("status", id).stdout
        assert printed.count("receipt from") == printed.count(f"receipt from {name}: clicked") == 1
        assert "callback to shop: clicked" in printed
        page = requests.get(f"{site.console_url}/notifications/{id}", timeout=60).text
        assert "Clicked" in page and "s3cret" not in page + printed
        assert site.cli("callback", "test", "shop", "--state", "clicked").returncode == 0


def test_no_other_event_passes_for_a_click(settings):
    scope, provider = provider_named(settings, "sendgrid")
    for word in ("open", "delivered", CLICK_CODE):
        arguments = EVENTS["sendgrid"] | {"event": word}, provider.receipt_spec, scope, AT
        assert read_click(*arguments, None) is None
        assert not getattr(read_receipt(*arguments), "is_click", False)


def test_a_click_changes_no_state_and_is_reported_once_in_any_order(records):
    for number, order in enumerate(permutations(range(3))):
        id = f"n-{number}"
        steps = [
            partial(records.add, [email(id)]),
            partial(records.add_receipts, [click(20, id=id)]),
            partial(records.add_receipts, [receipt(id=id, channel="email")]),
        ]
        assert [steps[n]() for n in order * 2] == [1, 1, 1, 0, 0, 0]
        records.add_receipts([click(30, id=id), click(40, id=None, provider_id=f"p-{id}")])
        (record,) = records.get(id)
        assert (record.state, record.clicked_at) == ("delivered", NOW + timedelta(seconds=20))
        assert record.changed_at == NOW + timedelta(seconds=10)
        assert sorted(e.state for e in records.callbacks(id)) == ["clicked", "delivered", "sent"]
    assert not records.due_receipts(10)


def test_a_click_survives_a_record_that_comes_later(records):
    records.add([email(state=State.UNKNOWN, sent_at=None)])
    records.add_receipts([click()])
    assert records.get("n-1")[0].state == "unknown"
    records.add([email()])
    assert [(each.state, bool(each.clicked_at)) for each in records.get("n-1")] == [("sent", True)]


def test_lists_filter_by_clicks_and_polling_sees_them(records):
    records.add([email(f"shop:{n}", labels={"team": "a"}) for n in range(3)])
    cursor = records.find(RecordFilter(changed_after="0")).next
    records.add_receipts([click(id="shop:1")])

    def found(**wanted):
        return sorted(each.id[-1] for each in records.find(RecordFilter(**wanted)).records)

    assert found(changed_after=cursor) == ["1"]
    for more in ({}, {"application": "shop"}, {"labels": {"team": "a"}}, {"changed_after": "0"}):
        assert (found(clicked=True, **more), found(clicked=False, **more)) == (["1"], ["0", "2"])


def test_the_click_of_a_copys_reader_does_not_count(records):
    key = hash_recipient("email", ADA)
    records.add([email(copies=(CopyRecord(kind="cc", recipient="a***", recipient_key=key),))])
    records.add_receipts([click(recipient_key=key), click()])
    assert records.get("n-1")[0].clicked_at is None


def test_a_click_on_a_forgotten_email_raises_no_warning(records):
    records.add_receipts([click(), replace(receipt(), id="other")])
    strays, _ = records.sweep_receipts(stray_before=NOW + DAY, delete_before=NOW, limit=10)
    assert [each.channel for each in strays] == ["sms"]


@pytest.mark.parametrize(
    ("channel", "provider", "problem"),
    [
        ("sms", SMS, "needs receipts that have clicks"),
        ("email", f'{EMAIL}receipts = "dsn"\n', "needs receipts that have clicks"),
        ("email", f'{EMAIL}receipts = "postmark"\nclick_tracking = false\n', "cannot be combined"),
    ],
)
def test_clicks_that_cannot_come_are_refused(tmp_path, channel, provider, problem):
    provider = provider.replace("[[providers]]\n", "[[providers]]\nreport_clicks = true\n")
    files = {"notify.toml": MAIN, f"channels/{channel}.toml": provider}
    assert f"report_clicks: {problem}" in str(problems(with_secrets(tmp_path), files))
