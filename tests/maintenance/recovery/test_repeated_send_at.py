"""An application hears of its lost ``send_at``s, and repeats them over HTTP."""

import json
import time
from datetime import UTC, datetime, timedelta

import pytest

from notify.operations.api_keys import create_key
from notify.schedules.files import copy_path
from notify.testing.sandbox import Answer
from tests.maintenance.recovery.losing_site import Losses
from tests.support.waiting import eventually
from tests.support.web.api_client import Application
from tests.support.workflows.families_site import SCOPES, families_site

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.promise, pytest.mark.slow]
EMAIL = 'steps = [{ send = ["email"] }]'


@pytest.fixture
def site(tmp_path, servers):
    with families_site(tmp_path, servers, ["app"]) as site:
        path = site.config / "callbacks.toml"
        path.write_text(path.read_text().replace('["sent"]', '["sent", "failed"]'))
        _, key = create_key(site.config, name="desk", scopes=SCOPES, callback="app")
        site.shop = Application(site.deployment.api_url, key)
        site.deployment.api()
        site.archiver, site.losses = site.deployment.archiver(), Losses(site)
        yield site


def lose_redis(site):
    site.losses.restore({})
    return {id: done for id, done in site.losses.recover("--yes").items() if id.startswith("desk:")}


def test_each_kind_is_reported_and_arrives_once_after_its_repeat(site):
    people = {id: site.someone() for id in ("plain", "refused", "run", "broadcast", "ahead")}
    at = datetime.now(UTC) + timedelta(seconds=15)
    run = {"template": site.workflow(EMAIL), "variables": {"code": "7"}}
    text = {"channel": "sms", "body": "Hello"}
    requests = {
        "plain": text | {"recipient": people["plain"].sms},
        "refused": text | {"recipient": people["refused"].sms},
        "run": run | {"channel": "person", "recipient": people["run"].id},
        "broadcast": run | {"people": [people["broadcast"].id]},
        "ahead": text
        | {"recipient": people["ahead"].sms, "send_at": f"{at.year + 2}-01-01T09:00:00Z"},
    }

    def post(id, **changes):
        body = {"id": id, "send_at": at.isoformat(), "callback": "app"} | requests[id] | changes
        return site.shop.call("POST", "broadcasts" if id == "broadcast" else "notifications", body)

    def callbacks(id):
        events = (json.loads(each.body)["data"] for each in site.sandbox.received("/hook/app"))
        return [(e["sequence"], e["state"], e["reason"]) for e in events if e["id"] == f"desk:{id}"]

    for response in map(post, requests):
        assert response.json().get("state") == "scheduled", response.text
    site.sandbox.script(people["refused"].sms, then=Answer(status=400))

    assert lose_redis(site) == {f"desk:{id}": "end_lost" for id in requests}

    site.start_worker()
    site.deployment.start("beat")
    for id in requests:
        assert (site.shop.state(id), site.shop.get(id).json()["reason"]) == ("failed", "lost")
        assert [e[1:] for e in eventually(lambda id=id: callbacks(id), id)] == [("failed", "lost")]
    for other in (
        {"body": "Other"},
        {"send_at": None},
        {"send_at": f"{at.year + 1}-12-31T09:00:00Z"},
    ):
        assert post("ahead", **other).json()["type"] == "/problems/id-reused"
    assert [post("ahead").json()["state"] for _ in range(2)] == ["scheduled"] * 2
    assert post("ahead", send_at=None).json()["type"] == "/problems/id-reused"
    assert site.shop.get("ahead").json()["reason"] is None

    time.sleep(max(0, at.timestamp() - time.time()))
    for id in ("plain", "refused", "run", "broadcast") * 2:
        assert post(id).json()["duplicate"]
    site.until_archived("desk:plain", "sent")
    for id in ("run", "broadcast"):
        eventually(lambda id=id: site.accepted(people[id].email), id)
        site.until_archived(f"desk:{id}", "routed")
    for id, state in {"plain": "sent", "refused": "failed"}.items():
        lost, last = eventually(lambda id=id: callbacks(id)[1:] and callbacks(id), id)
        assert last[0] > lost[0] and last[1] == state and last[2] != "lost"
    site.losses.drain("person", "email", "sms")
    assert [len(site.accepted(e.sms) + site.accepted(e.email)) for e in people.values()] == [
        *(1, 0, 1, 1, 0)
    ]


@pytest.mark.parametrize("command", [("recover",), ("schedule", "apply", "--copy")])
def test_the_copy_has_the_version_of_a_workflow_that_was_edited_since(site, command):
    who, workflow = site.someone(), site.workflow(EMAIL)
    run = {"channel": "person", "recipient": who.id, "template": workflow}
    at = datetime.now(UTC) + timedelta(seconds=8)
    for id in ("one", "two"):
        body = run | {"id": id, "send_at": at.isoformat(), "variables": {"code": "7"}}
        assert site.shop.call("POST", "notifications", body).ok
    assert site.deployment.cli("schedule", "export").returncode == 0
    with (site.config / f"templates/{workflow}/template.toml").open("a") as file:
        file.write('\n[variables.new]\ntype = "line"\nsample = "a"\n')
    lines = [*map(json.loads, copy_path(site.settings).read_text().splitlines())]
    # Earlier releases skip every line with the key "copy".
    assert ["copy" in each for each in lines] == [True, True, False, False]
    site.losses.restore({}, marked=False)

    assert site.deployment.cli(*command, "--yes").returncode == 0

    site.start_worker()
    site.deployment.start("beat")
    eventually(lambda: len(site.accepted(who.email)) == 2, "both emails", 60)
