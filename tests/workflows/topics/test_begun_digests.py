"""A digest that has begun, when one of its broadcasts is cancelled or its topic is left."""

import pytest

from notify.testing.sandbox import Answer
from tests.support.waiting import eventually
from tests.support.workflows.digests import FILES, listed
from tests.support.workflows.people_site import sms_then_email
from tests.support.workflows.waiting_places import make_due
from tests.workflows.topics.broadcasts import run_of

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.promise]

WAYS = {"id": "cancelled", "label": "cancelled", "topic": "left_topic"}


class Case:
    """A digest of three broadcasts, which shows the newest two. Its SMS waits for a retry."""

    def __init__(self, site, workflow):
        self.site, self.who = site, site.someone()
        site.sandbox.script(self.who.sms, then=Answer(status=500))
        self.items = [self._broadcast(workflow, number) for number in (1, 2, 3)]

    def _broadcast(self, workflow, number):
        name = f"{self.who.id}-{number}"
        self.site.light.topics.add(name, self.who.id)
        sent = self.site.light.broadcast(
            workflow, {"number": number}, id=name, topics=[name], labels={"doc": name}
        )
        return run_of(sent.id, self.who.id)

    def close(self):
        for item in self.items:
            self.site.until_state(item, "routed")
        self.digest = self.site.stores.digests.membership(self.items[0]).digest.id
        self.sms = f"{self.digest}:sms"
        make_due(self.site, self.digest)

    def remove(self, way, *numbers):
        self.site.until_state(self.sms, "waiting")
        for name in (f"{self.who.id}-{number}" for number in numbers):
            if way == "id":
                self.site.light.cancel_broadcast(name)
            elif way == "label":
                self.site.light.cancel_labelled("doc", name)
            else:
                self.site.light.topics.remove(name, self.who.id)


@pytest.fixture(scope="module")
def cases(site):
    """They wait for their digests together."""
    rule = 'digest = { wait = "1h", max_items = 2 }'
    workflow = site.workflow(f"{rule}\n{sms_then_email('delivered')}", files=FILES)
    made = [Case(site, workflow) for _ in range(2 * len(WAYS))]
    for each in made:
        each.close()
    return iter(made)


@pytest.mark.parametrize("way", WAYS)
def test_a_rendered_message_is_sent_unchanged_and_the_next_step_lacks_the_item(site, cases, way):
    case = next(cases)
    case.remove(way, 3)
    site.sandbox.script(case.who.sms, Answer(receipts="none"))
    site.until_state(case.sms, "sent")
    site.stores.runs.remember_receipts([(case.digest, case.sms, False)])

    assert eventually(lambda: listed(site, case.who), "the email", 60) == [[1, 2]]
    assert [each.body for each in site.accepted(case.who.sms)] == ["3 of 3"]
    assert site.accepted(case.who.email)[0].subject == "2 up to 2 in a"
    assert site.light.status(case.items[2]).state == "routed"


@pytest.mark.parametrize("way", WAYS)
def test_without_any_item_the_message_is_dropped_and_no_step_follows(site, cases, way):
    case = next(cases)
    case.remove(way, 1, 2, 3)

    assert site.until_archived(case.sms, "skipped").reason == WAYS[way]
    site.until_state(case.digest, "routed")
    assert site.ledger.run_messages(case.digest) == [case.sms]
    assert site.accepted(case.who.sms) == site.accepted(case.who.email) == []
