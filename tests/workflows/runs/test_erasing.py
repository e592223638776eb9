"""Erasing a person while their runs, messages, digests and inbox items are under way."""

import json
from datetime import UTC, datetime, timedelta

import pytest

from notify.core.directory.person import person_key
from tests.support.directory.store_contents import everything
from tests.support.waiting import eventually
from tests.support.workflows.people_site import Someone, people_site, sms_then_email

pytestmark = [pytest.mark.broker, pytest.mark.redis]

ONLY_SMS = 'steps = [{ send = ["sms"] }]'
INBOX = {"inbox.txt": "Code {{ code }}"}
SECRET = "open-sesame"


@pytest.fixture
def site(tmp_path, servers):
    with people_site(tmp_path, servers, {"inbox": ""}) as site:
        yield site


@pytest.mark.promise
@pytest.mark.slow
def test_nothing_from_before_an_erasure_is_sent_or_stored_after_it(site):
    who, inline, now = site.someone(), Someone(), datetime.now(UTC)
    key, stores, deployment = person_key(who.id), site.stores, site.deployment
    quiet = f"{now - timedelta(hours=1):%H:%M}-{now + timedelta(hours=2):%H:%M}"
    plain = site.workflow(ONLY_SMS)
    stepped = site.workflow(f'always = ["inbox"]\n{sms_then_email()}', files=INBOX)
    digested = site.workflow(f'digest = {{ wait = "1h" }}\n{ONLY_SMS}')

    def send(id, workflow, **fields):
        site.client.send_to(who.id, workflow, {"code": SECRET}, id=id, **fields)

    def privacy(*arguments):
        ran = deployment.cli("privacy", *arguments, f"person:{who.id}")
        assert ran.returncode == 0, ran.stderr
        return ran.stdout

    # Without workers for SMS and for urgent runs, each run stops at another stage.
    router = deployment.worker("person")
    deployment.worker("inbox")
    deployment.archiver()
    send("held", plain, to={"quiet": quiet})
    send("stepped", stepped, to={"sms": inline.sms})
    send("item", digested)
    send("queued", plain, to={"sms": inline.sms}, priority="urgent")
    for id in ("held", "stepped"):
        site.until_state(id, "waiting")
    site.until_archived("stepped:inbox", "sent")
    site.until_archived("item", "routed")
    eventually(lambda: stores.inbox.all_items(key), "the inbox item")
    [digest] = stores.digests.of_person(key)

    exported = json.loads(privacy("show", "--reveal"))
    assert {"held", "stepped", "item"} <= {each["id"] for each in exported["records"]}
    assert [each["body"] for each in exported["inbox_items"]] == [f"Code {SECRET}"]
    assert [each["variables"] for each in exported["digest_items"]] == [{"code": SECRET}]
    assert inline.sms in [each["recipient"] for each in exported["run_messages"]]

    # A run that ends during the erasure is erased too, and leaves no record to wait for.
    assert router.stop() == 0
    privacy("erase", "--yes")

    secrets = SECRET, who.sms, who.email, inline.sms
    assert [each for each in secrets if each in everything(stores)] == []
    # Storing the person again must not revive anything.
    site.people.put(who.id, sms=Someone().sms)
    deployment.worker("person")
    deployment.worker("sms")
    site.start_worker("urgent")
    for id in ("held", "stepped", "stepped:sms", "queued", digest.id):
        assert site.until_archived(id, "skipped").reason == "erased"
    assert [each for each in secrets if each in everything(stores)] == []
    assert site.sandbox.received() == []
    assert stores.inbox.all_items(key) == []

    site.send(who, plain)
    site.until_state(f"{who.run}:sms", "sent")
