"""A run that goes to the inbox and to all of a person's devices, and waits until it is read."""

import pytest

from notify import Inbox
from notify.core.family import message_ids
from notify.testing.sandbox.push import example_device
from tests.support.deployment import ROOT
from tests.support.waiting import eventually
from tests.support.workflows.people_site import events, people_site

pytestmark = [pytest.mark.broker, pytest.mark.redis]

WORKFLOW = """
always = ["inbox"]
steps = [{ send = ["push"], until = "read", wait = "1h" }, { send = ["sms"] }]
"""
FILES = {"title.txt": "Code", "push.txt": "{{ code }}", "inbox.txt": "{{ code }}"}


def test_every_device_gets_the_push_and_reading_the_item_ends_the_run(tmp_path, servers):
    push = (ROOT / "config/channels/optional/push.toml").read_text()
    channels = {"push": f"{push}\n[queues.normal]\nnice = 0\n", "inbox": ""}
    with people_site(tmp_path, servers, channels) as site, Inbox(site.settings) as inbox:
        who = site.someone("sms")
        for provider in ("android", "web"):
            site.people.add_device(who.id, example_device(provider))
        site.send(who, site.workflow(WORKFLOW, files=FILES))
        site.start_worker()
        site.deployment.archiver()

        item, *pushes = message_ids(site.until_state(who.run, "waiting").attempts)
        assert (item, len(set(pushes))) == (f"{who.run}:inbox", 2)
        for id in pushes:
            assert id.startswith(f"{who.run}:push-")
            site.until_state(id, "sent")
        eventually(lambda: inbox.unread_count(who.id), "the item")
        inbox.mark_read(who.id, [item])

        assert events(site.until_archived(who.run, "routed"))[-1] == ("reached", "read")
        assert site.ledger.record(f"{who.run}:sms") is None
