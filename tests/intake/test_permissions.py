"""The limits and defaults of an API key, as tables. No server is needed."""

import json

import pytest

from notify import InvalidNotification, Notification, Settings
from notify.config.api_keys import ApiKey
from notify.core.directory.tenant import Tenant
from notify.core.labels import LabelRule, labels_with
from notify.core.notification import MAX_ID
from notify.core.placeholders import address_of
from notify.core.workflows.broadcasts import MAX_BROADCAST_ID
from notify.core.workflows.runs import MAX_RUN_ID
from notify.errors import NotAllowed
from notify.intake import SendRequest
from notify.intake.permissions import authorize, authorize_tenant, id_from_text

pytestmark = pytest.mark.essential

SETTINGS = Settings()
SMS = {"channel": "sms", "recipient": "+49 170 1234567", "template": "code"}
RUN = {"channel": "person", "recipient": "ada"}
EVENT = {"channel": "webhook", "recipient": address_of("acme"), "tenant": "acme"}
CALLBACK = {"channel": "webhook", "recipient": "https://billing.callback.invalid/"}


def key(**limits):
    return ApiKey(**{"name": "shop", "scopes": ["send"], "sha256": "0" * 64} | limits)


def authorized(fields, **limits):
    return authorize(SendRequest(**json.loads(json.dumps(SMS | fields))), key(**limits), SETTINGS)


@pytest.mark.parametrize(
    ("fields", "refusing", "allowing", "error"),
    [
        ({}, {"channels": ["email"]}, {"channels": ["sms"]}, "channel: .* only email"),
        ({}, {"templates": []}, {"templates": ["code"]}, "template: .* none"),
        ({"priority": "urgent"}, {}, {"priorities": ["urgent"]}, "priority: .* only normal"),
        ({"provider_template": "t"}, {"templates": ["code"]}, {}, "provider_template"),
        ({"sender": "a@example.com"}, {}, {"senders": ["a@example.com"]}, "sender: .* none"),
        (RUN | {"to": {"email": "a@example.com"}}, {}, {"scopes": ["people"]}, "scope people"),
        (EVENT, {}, {"scopes": ["endpoints"]}, "reserved"),
    ],
)
def test_a_request_needs_the_keys_permission(fields, refusing, allowing, error):
    assert authorized(fields, **allowing).id.startswith("shop:")
    with pytest.raises((NotAllowed, InvalidNotification), match=error):
        authorized(fields, **refusing)


@pytest.mark.parametrize(
    "fields",
    [
        *(CALLBACK, EVENT | CALLBACK, EVENT | {"tenant": "other"}),
        *({"labels": {name: "x"}} for name in sorted(labels_with(LabelRule.NOT_FROM_KEYS))),
    ],
)
def test_no_key_may_use_a_reserved_recipient_or_label(fields):
    with pytest.raises(InvalidNotification, match=r"reserved|set by Notify"):
        authorized(fields, scopes=["send", "endpoints"])


def test_a_request_gets_the_keys_defaults():
    request = authorized({}, priorities=["bulk", "urgent"], callback="shop")
    assert (request.priority, request.callback) == ("bulk", "shop")
    assert request.recipient == "+491701234567"
    assert authorized({}, priorities=["urgent", "normal"]).priority == "normal"


@pytest.mark.parametrize(
    ("fields", "longest"),
    [
        ({"channel": "email", "recipient": "a@example.com"}, MAX_ID),
        (RUN | {"tenant": "acme"}, MAX_RUN_ID),
        (RUN | {"broadcast": {"topics": ["t"]}}, MAX_BROADCAST_ID),
        (EVENT, MAX_BROADCAST_ID),
    ],
)
def test_an_id_leaves_room_for_the_ids_of_its_children(fields, longest):
    room = longest - len("shop:")
    assert len(authorized(fields | {"id": "x" * room}, scopes=["endpoints"]).id) == longest
    with pytest.raises(InvalidNotification, match=rf"1 to {room} |leaves {room}$"):
        authorized(fields | {"id": "x" * (room + 1)}, scopes=["endpoints"])


def test_the_id_of_an_idempotency_key_is_a_stored_format():
    assert id_from_text(key(), "7") == "shop:7"
    assert id_from_text(key(), "no id.") == "shop:k-94b47c8c428370079a6cde1babcb32cb"


def test_a_run_needs_a_stored_tenant_and_the_permission_for_its_sender():
    run = Notification(**json.loads(json.dumps(RUN)), template="code")
    tenant = Tenant(id="acme", stored=True, sender="a@example.com")
    authorize_tenant(run, tenant, key(senders=["a@example.com"]))
    authorize_tenant(run.evolve(sender="b@example.com"), tenant, key())
    authorize_tenant(Notification(channel="inbox", recipient="ada", body="Hi"), tenant, key())
    with pytest.raises(NotAllowed, match="the tenant's sender"):
        authorize_tenant(run, tenant, key())
    with pytest.raises(InvalidNotification, match="tenant"):
        authorize_tenant(run, Tenant(id="acme"), key())
