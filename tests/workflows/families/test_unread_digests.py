"""A digest with ``unread`` leaves out what the person has read in the inbox."""

import pytest

from notify import Inbox
from notify.testing.sandbox import Answer
from tests.support.waiting import eventually
from tests.support.workflows.digests import FILES, listed, send_item
from tests.support.workflows.people_site import people_site, sms_then_email
from tests.support.workflows.waiting_places import make_due

pytestmark = [pytest.mark.broker, pytest.mark.redis]
READ_BEFORE = {"some": (3, 4), "all": (1, 2, 3, 4), "mixed": (2, 3, 4), "ordinary": (1, 2, 3, 4)}


class Case:
    """A digest of four items, which shows three. Its SMS waits for a retry."""

    def __init__(self, site, unread):
        rule = f'digest = {{ wait = "1h", max_items = 3, unread = {str(unread).lower()} }}'
        text = f'always = ["inbox"]\n{rule}\n{sms_then_email("delivered")}'
        workflow = site.workflow(text, files=FILES | {"inbox.txt": "{{ number }}"})
        self.site, self.who = site, site.someone()
        site.sandbox.script(self.who.sms, then=Answer(status=500))
        self.items = {n: send_item(site, self.who, workflow, n) for n in (1, 2, 3, 4)}

    def until_joined(self):
        for item in self.items.values():
            self.site.until_state(item, "routed")
        self.digest = self.site.stores.digests.membership(self.items[1]).digest.id
        self.sms = f"{self.digest}:sms"

    def read(self, *numbers):
        with Inbox(self.site.settings) as inbox:
            eventually(lambda: len(inbox.list(self.who.id).items) == 4, "the items", 60)
            inbox.mark_read(self.who.id, [f"{self.items[each]}:inbox" for each in numbers])

    def finish(self):
        self.site.sandbox.script(self.who.sms, Answer(receipts="none"))
        self.site.until_state(self.sms, "sent")
        self.site.stores.runs.remember_receipts([(self.digest, self.sms, False)])
        (email,) = eventually(lambda: listed(self.site, self.who), "the email", 60)
        return [each.body for each in self.site.accepted(self.who.sms)], email


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    with people_site(tmp_path_factory.mktemp("site"), servers, give_up_after="1h") as site:
        (site.config / "channels/inbox.toml").write_text("")
        site.reload()
        site.deployment.declare()
        site.start_worker()
        site.deployment.archiver()
        yield site


@pytest.fixture(scope="module")
def cases(site):
    """They wait for their digests together."""
    made = {name: Case(site, name != "ordinary") for name in (*READ_BEFORE, "later", "all later")}
    for name, case in made.items():
        case.until_joined()
        case.read(*READ_BEFORE.get(name, ()))
    site.deployment.cli("cancel", made["mixed"].items[1], "--yes")
    for case in made.values():
        make_due(site, case.digest)
    return made


def test_read_items_are_neither_shown_nor_counted_and_their_status_says_so(site, cases):
    case = cases["some"]
    assert case.finish() == (["2 of 2"], [1, 2])
    shown = site.deployment.cli("status", case.items[4]).stdout
    assert "has read it in the inbox" in shown
    assert "cancelled" not in shown
    assert f"{case.digest}:email" not in shown


@pytest.mark.parametrize("name", ["all", "mixed"])
def test_nothing_is_sent_if_no_item_remains(site, cases, name):
    case = cases[name]
    site.until_archived(case.digest, "skipped")
    assert site.stores.records.get(case.digest)[0].reason == "already_read"
    assert site.sandbox.received(case.who.sms) == site.accepted(case.who.email) == []
    shown = site.deployment.cli("status", case.items[4]).stdout
    assert "has read it in the inbox" in shown


def test_without_the_key_reading_changes_nothing(cases):
    assert cases["ordinary"].finish() == (["4 of 4"], [2, 3, 4])


def test_an_item_that_is_read_later_is_left_out_of_the_next_step(site, cases):
    case = cases["later"]
    site.until_state(case.sms, "waiting")
    case.read(4)
    assert case.finish() == (["4 of 4"], [1, 2, 3])


def test_a_waiting_message_is_dropped_once_every_item_is_read(site, cases):
    case = cases["all later"]
    site.until_state(case.sms, "waiting")
    case.read(1, 2, 3, 4)
    site.until_archived(case.sms, "skipped")
    site.until_state(case.digest, "routed")
    assert site.stores.records.get(case.sms)[0].reason == "already_read"
    assert site.accepted(case.who.sms) == site.accepted(case.who.email) == []
