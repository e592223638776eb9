"""Long histories without faults, through the real API and providers, and with ids that collide.

``HISTORY_SEEDS=200-500`` runs those seeds instead of the usual ones, and ``HISTORY_SEEDS=217`` one.
"""

import os
from unittest.mock import patch

import pytest

from notify.operations.cancelling.by_id import cancel_id
from notify.runtime.loop import on_loop
from notify.templates import Template
from notify.testing.sandbox import Answer
from tests.simulation.comparison import Comparison
from tests.simulation.history import History
from tests.support.looping import results
from tests.support.workflows.families_site import families_site
from tests.support.workflows.stepping import stepped_notify

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.promise]

WEIGHTS = {
    History.send: 7,
    History.broadcast: 4,
    History.event: 3,
    History.edit: 3,
    History.move: 2,
    History.choose: 1,
    History.change_plan: 3,
    History.sleep: 1,
    History.follow_or_leave: 2,
    History.replace_tenant: 0.3,
    History.switch_endpoint: 1,
    History.refuse: 4,
    History.end_a_delivery: 4,
    History.cancel: 3,
    History.cancel_label: 1,
    History.withdraw: 2,
    History.replay: 1.5,
    History.replay_deliberately: 1,
    History.resend: 1.5,
    History.wait: 6,
    History.archive: 4,
    History.work: 90,
}
# When everything has ended, only dead letters and inbox items are left to act on.
AFTERWARDS = (
    History.cancel,
    History.cancel_label,
    History.withdraw,
    History.replay,
    History.resend,
)


def seeds():
    first, _, last = os.environ.get("HISTORY_SEEDS", "0-3").partition("-")
    return range(int(first), int(last or first) + 1)


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    options = {"retry_delays": [1, 60, 600, 3600], "give_up_after": "3d"}
    with families_site(tmp_path_factory.mktemp("mixed"), servers, **options) as site:
        site.deployment.api()
        yield site


@pytest.fixture
def history(site, request):
    with stepped_notify(site) as notify:
        yield History(notify, request.param)


def send_simply(history, workflow):
    del history.people[1:]
    history.tenant_share = history.collision_share = history.channels_share = 0
    history.send(workflow)


def arrived(history):
    arrivals = (each for each in history.model.arrivals if each.channel != "inbox")
    return sorted(target.id for each in arrivals for target in each.targets)


@pytest.mark.parametrize("history", seeds(), indirect=True)
def test_everything_is_sent_once_to_whom_it_is_due_or_has_a_status_that_says_why_not(history):
    for step in history.random.choices([*WEIGHTS], WEIGHTS.values(), k=350):
        step(history)
    history.finish()
    history.archive()
    for step in history.random.choices(AFTERWARDS, k=5):
        step(history)
    history.finish()
    history.archive()

    assert arrived(history)
    if problems := Comparison(history).problems():
        pytest.fail("\n".join([*problems, "", "The history:", *history.log]), pytrace=False)


@pytest.mark.parametrize("history", [1000000], indirect=True)
def test_a_worker_counts_a_template_that_it_cannot_read(history):
    name = f"plain{history.seed}"
    send_simply(history, name)
    (history.site.config / "templates" / name / "text.txt").write_text("{{")
    history.finish()
    registry = history.notify.metrics.registry
    assert registry.get_sample_value("notify_unreadable_templates_total", {"template": name}) > 0
    assert (arrived(history), history.model.problems) == ([*history.model.requests], [])


@pytest.mark.parametrize("history", [1000001], indirect=True)
def test_a_digest_is_not_rendered_on_the_event_loop(history, loop):
    render, on_the_loop = Template.render, []
    for _ in range(2):
        send_simply(history, f"digest{history.seed}")

    def watched(*arguments, **options):
        on_the_loop.append(on_loop())
        return render(*arguments, **options)

    with patch.object(Template, "render", watched):
        results(loop, history.finish)
    assert (arrived(history), history.model.problems) == ([*history.model.requests], [])
    assert set(on_the_loop) == {False}


@pytest.mark.parametrize(
    ("history", "steps", "is_sent"),
    [
        (1000002, ["cancel", "replay"], True),
        (1000003, ["cancel", "replay", "cancel"], False),
        (1000004, ["cancel", "leave", "replay"], False),
        (1000005, ["cancel", "cancel", "replay_deliberately"], True),
    ],
    indirect=["history"],
)
def test_a_replay_for_one_item_of_a_digest_does_not_overrule_anothers_cancellation(
    history, steps, is_sent
):
    site, person = history.site, history.people[0]
    workflow = site.workflow('digest = { wait = "1m" }\nsteps = [{ send = ["sms"] }]')
    ids = [f"shop:{workflow}-{number}" for number in range(2)]
    history.topics.change(workflow, add=[person.id])
    history.notify.client().send_to(person.id, workflow, {"code": "1"}, id=ids[0])
    history.notify.client().broadcast(workflow, {"code": "2"}, id=ids[1], topics=[workflow])
    site.sandbox.script(person.sms, Answer(status=400))
    history.finish()
    history.archive()
    for step in steps:
        if step == "cancel":
            assert site.deployment.cli("cancel", ids.pop(0), "--yes").returncode == 0
        elif step == "leave":
            history.topics.change(workflow, remove=[person.id])
        else:
            getattr(history, step)()
    assert history.model.replayed
    history.finish()
    assert len(history.model.arrivals) == is_sent


@pytest.mark.parametrize("history", [1000008], indirect=True)
def test_a_failure_after_the_replay_of_a_cancelled_digest_needs_attention(history):
    site, person = history.site, history.people[0]
    workflow = site.workflow('digest = { wait = "1m" }\nsteps = [{ send = ["sms"] }]')
    fields = {"id": f"shop:{workflow}", "labels": {"notify.application": "shop", "of": workflow}}
    item = history.notify.client().send_to(person.id, workflow, {"code": "1"}, **fields)
    for _ in ("item", "digest"):
        history.work()
    digest = site.stores.digests.membership(item).digest.id
    assert site.shop.cancel(digest).ok
    history.finish()
    history.archive()
    assert site.shop.call("DELETE", f"notifications?label=of={workflow}").ok
    history.replay_deliberately()
    history.work()
    site.sandbox.script(person.sms, then=Answer(status=400))
    history.finish()
    history.archive()
    assert [each["id"] for each in site.shop.get(digest).json()["attention"]] == [f"{digest}:sms"]


def split_a_digest(history):
    """Returns a digest that has just been split."""
    name, digests = f"digest{history.seed}", history.notify.stores.digests
    del history.people[1:]
    history.tenant_share, history.collision_share, history.channels_share = 1, 0, 0
    for variables in (("code", "who"), ("code", "where")):
        history.write(name, variables)
        history.send(name)
    for _ in range(100):
        history.queues.time = min(due for due, _ in history.queues.waiting)
        history.work()
        joined = filter(None, map(digests.membership, history.model.requests))
        if split := [each.digest for each in joined if each.digest.parts]:
            return split[0]
    pytest.fail("no digest was split")


@pytest.mark.parametrize("history", [1000006], indirect=True)
def test_both_parts_of_a_digest_end_if_its_tenant_is_deleted_right_after_the_split(history):
    split_a_digest(history)
    history.replace_tenant()
    history.finish()
    history.archive()
    assert (arrived(history), Comparison(history).problems()) == ([], [])


@pytest.mark.parametrize("history", [1000007], indirect=True)
def test_cancelling_a_digest_right_after_its_split_cancels_the_items_of_its_part(history):
    digest, stores = split_a_digest(history), history.notify.stores
    (item,) = stores.digests.contents(digest.parts[0])
    cancel_id(digest.id, stores.ledger, stores.settings, by="test")
    history.finish()
    assert (arrived(history), stores.ledger.record(item.id).state) == ([], "cancelled")
