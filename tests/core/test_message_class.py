"""Which messages are required, urgent or marketing, and which suppressions stop them."""

import pytest

from notify.config.categories import Category
from notify.core.directory.message_class import MessageClass, class_in, classify, is_stopped
from notify.core.directory.suppression_causes import CauseKind
from notify.core.labels import CATEGORY_LABEL, REQUIRED_LABEL
from notify.core.notification import Notification

pytestmark = pytest.mark.unit

CATEGORIES = {
    "security": Category(title="Security", required=True, marketing=False),
    "orders": Category(title="Orders", marketing=False),
    "news": Category(title="News"),
}
REQUIRED = {REQUIRED_LABEL: "true"}
PERSONAL = "Subject: Hi\r\n\r\nHi\r\n"
MASS_MAILING = f"Precedence: bulk\r\n{PERSONAL}"
MARKETING, STOP, UNSUBSCRIBE = CauseKind.MARKETING, CauseKind.STOP, CauseKind.UNSUBSCRIBE


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, MessageClass()),
        ({"priority": "urgent"}, MessageClass(urgent=True)),
        ({"priority": "urgent", "labels": {"order": "7"}}, MessageClass(urgent=True)),
        ({"priority": "urgent", "mime": MASS_MAILING}, MessageClass()),
        ({"labels": REQUIRED}, MessageClass(required=True)),
        ({"labels": REQUIRED, "mime": MASS_MAILING}, MessageClass()),
        ({"labels": REQUIRED, "priority": "bulk"}, MessageClass()),
        ({"labels": {CATEGORY_LABEL: "security"}}, MessageClass(required=True)),
        ({"labels": {CATEGORY_LABEL: "orders"}}, MessageClass(marketing=False)),
        ({"labels": {CATEGORY_LABEL: "news"}}, MessageClass(marketing=True)),
        ({"labels": {CATEGORY_LABEL: "removed"}}, MessageClass()),
    ],
)
def test_the_class_of_an_email(fields, expected):
    email = Notification(
        channel="email", recipient="ada@example.com", **{"mime": PERSONAL} | fields
    )
    assert classify(email, CATEGORIES) == expected


@pytest.mark.parametrize(
    ("name", "optional", "expected"),
    [
        ("security", False, MessageClass(required=True)),
        ("security", True, MessageClass()),
        ("orders", False, MessageClass(marketing=False)),
        ("removed", False, MessageClass()),
    ],
)
def test_the_class_of_a_categorys_messages(name, optional, expected):
    assert class_in(CATEGORIES.get(name), urgent=False, optional=optional) == expected


@pytest.mark.parametrize(
    ("message", "scope", "kinds", "stopped"),
    [
        (MessageClass(), "all", [STOP], True),
        (MessageClass(urgent=True, required=True), "all", [STOP], True),
        (MessageClass(marketing=False), "all", [MARKETING], True),
        (MessageClass(), "optional", [UNSUBSCRIBE], True),
        (MessageClass(urgent=True), "optional", [UNSUBSCRIBE], False),
        (MessageClass(required=True), "optional", [UNSUBSCRIBE], False),
        (MessageClass(marketing=False), "optional", [UNSUBSCRIBE], True),
        (MessageClass(), "optional", [MARKETING], True),
        (MessageClass(marketing=True), "optional", [MARKETING], True),
        (MessageClass(marketing=True, urgent=True), "optional", [MARKETING], False),
        (MessageClass(marketing=False), "optional", [MARKETING, MARKETING], False),
        (MessageClass(marketing=False), "optional", [MARKETING, STOP], True),
    ],
)
def test_which_suppression_stops_which_class(message, scope, kinds, stopped):
    assert is_stopped(message, scope, kinds) is stopped
