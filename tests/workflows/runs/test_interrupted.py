"""An interrupted evaluation is no attempt, and makes no parent unknown."""

from unittest.mock import patch

import pytest
from sqlalchemy import select

from notify import Tenants
from notify.core.kinds import PARENT_KINDS, Kind
from notify.core.lifecycle.status import Ending, StatusEvidence, may_have_arrived
from notify.delivery.results import Requeue
from notify.lookup.status import look_up
from notify.maintenance.upgrade.interrupted import correct_interrupted
from notify.stores.archive.schema import ACTIVITY, NOTIFICATIONS
from notify.stores.ledger.claims import Claimed, ClaimTerms
from notify.stores.ledger.runs import Runs
from notify.stores.redis.connection import Command
from tests.support.workflows.families_site import families_site
from tests.support.workflows.stepping import stepped_notify

pytestmark = [pytest.mark.broker, pytest.mark.redis]

EMAIL = 'steps = [{ send = ["email"] }]'


@pytest.fixture(scope="module")
def notify(tmp_path_factory, servers):
    options = {"retry_delays": [1, 60, 600], "give_up_after": "3d"}
    with (
        families_site(tmp_path_factory.mktemp("interrupted"), servers, **options) as site,
        stepped_notify(site) as notify,
    ):
        yield notify


def interrupt(notify, kind, deaths):
    """Sends to a person without an address. Returns the ids of the request and of the victim."""
    site, queues = notify.site, notify.queues
    who = site.someone("sms")
    workflow = site.workflow('digest = { wait = "1m" }\n' * (kind is Kind.DIGEST) + EMAIL)
    if kind is Kind.EVENT:
        with Tenants(site.settings) as tenants:
            tenants.put(who.id)
        notify.client().send_event(who.id, "paid", {}, id=who.run)
    elif kind is Kind.BROADCAST:
        notify.client().broadcast(workflow, {"code": "7"}, people=[who.id], id=who.run)
    else:
        notify.client().send_to(who.id, workflow, {"code": "7"}, id=who.run)
    while queues.waiting:
        due, envelope = queues.waiting.pop(0)
        queues.time = max(queues.time, due)
        if envelope.kind is kind and deaths:
            terms = ClaimTerms(lease=0, retention=600)
            claim = notify.stores.ledger.claim(envelope, "dying", terms, provider="router")
            assert isinstance(claim, Claimed)
            victim, deaths = envelope.notification.id, deaths - 1
        notify.deliver(envelope)
    notify.archive()
    return who.run, victim


def stored(notify, id):
    columns = NOTIFICATIONS.c
    (row,) = notify.stores.database.query(
        select(*columns["state", "result"]).where(columns.id == id)
    )
    return tuple(row)


CASES = [(Kind.RUN, 1), (Kind.DIGEST, 1), *((kind, 3) for kind in sorted(PARENT_KINDS))]


@pytest.mark.promise
@pytest.mark.parametrize("release", ["this", "earlier"])
@pytest.mark.parametrize(("kind", "deaths"), CASES)
def test_it_fails_and_the_person_is_missed(notify, kind, deaths, release):
    if release == "this":
        request, victim = interrupt(notify, kind, deaths)
    else:
        with patch("notify.core.lifecycle.status.PARENT_KINDS", ()):
            request, victim = interrupt(notify, kind, deaths)
        assert stored(notify, victim)[0] == "unknown"

    story = look_up(victim, notify.stores, notify.schedules)
    assert (story.state, story.may_have_arrived) == ("failed", False)
    assert story.reason == ("poison" if deaths == 3 else "unreachable")
    assert [each["outcome"] for each in story.attempts[:deaths]] == ["interrupted"] * deaths
    assert not story.letters[0]["may_have_arrived"]

    if release == "earlier":
        correct_interrupted(notify.stores.database, notify.site.settings.archive.keep_sent)
    assert stored(notify, victim)[0] == "failed"
    if kind in (Kind.RUN, Kind.DIGEST):
        assert stored(notify, request)[1] == "missed"
    unknown = select(ACTIVITY).where(ACTIVITY.c.state == "unknown", ACTIVITY.c.count != 0)
    assert not notify.stores.database.query(unknown)


def test_a_cancelled_run_names_what_its_interrupted_evaluation_has_sent(notify):
    site, waiting, ledger = notify.site, notify.queues.waiting, notify.stores.ledger
    who = site.someone()
    notify.client().send_to(who.id, site.workflow(EMAIL), {"code": "7"}, id=who.run)
    _, run = waiting.pop()
    with (
        patch.object(type(ledger), "record_closed", side_effect=SystemExit),
        pytest.raises(SystemExit),
    ):
        notify.deliver(run)
    assert notify.deliver(waiting.pop()[1])[0] == "sent"
    end_lease(ledger, who.run)
    site.deployment.cli("cancel", who.run, "--yes")
    notify.deliver(run)
    notify.deliver(waiting.pop()[1])
    notify.archive()
    assert stored(notify, who.run) == ("cancelled", "reached")


def end_lease(ledger, id):
    partition = ledger.partitions.of(id)
    ledger.partitions.execute(partition.own(Command("HSET", partition.key(id), "l", 1)))


def test_a_poison_run_whose_message_has_arrived_has_reached_the_person(notify):
    site, waiting, ledger = notify.site, notify.queues.waiting, notify.stores.ledger
    who = site.someone()
    notify.client().send_to(who.id, site.workflow(EMAIL), {"code": "7"}, id=who.run)
    for _ in range(3):
        _, run = waiting.pop()
        with (
            patch.object(type(ledger), "record_closed", side_effect=SystemExit),
            pytest.raises(SystemExit),
        ):
            notify.deliver(run)
        notify.deliver(waiting.pop()[1])
        end_lease(ledger, who.run)
        notify.deliver(run)
    notify.archive()
    story = look_up(who.run, notify.stores, notify.schedules)
    assert (story.reason, story.result) == ("poison", "reached")
    assert stored(notify, who.run) == ("failed", "reached")


@pytest.mark.parametrize("evaluations", [0, 1], ids=["waits", "has ended"])
def test_an_evaluation_that_outlasts_its_claim_takes_no_step(notify, evaluations):
    site, waiting, ledger = notify.site, notify.queues.waiting, notify.stores.ledger
    who, fix = site.someone(), Runs.fix
    notify.client().send_to(who.id, site.workflow(EMAIL), {"code": "7"}, id=who.run)
    _, run = waiting.pop()

    def after_a_freeze(*arguments, **options):
        end_lease(ledger, who.run)
        with patch.object(Runs, "fix", fix):
            notify.deliver(run)
            for _ in range(evaluations):
                assert notify.deliver(waiting.pop()[1])[0] == "routed"
        waiting.clear()
        return fix(*arguments, **options)

    with patch.object(Runs, "fix", after_a_freeze), pytest.raises(Requeue):
        notify.deliver(run)
    assert (waiting, ledger.runs.get(who.run).steps) == ([], ())


@pytest.mark.parametrize("kind", Kind)
@pytest.mark.parametrize("cause", ["worker_died", "ledger_lost"])
def test_only_a_loss_leaves_a_parent_in_doubt(kind, cause):
    attempts = [{"generation": 1, "provider": "router", "outcome": "unknown", "reason": cause}]
    endings = [(1, each) for each in ("expired", "cancelled", "poison", "unknown_outcome")]
    for generation, reason in (*endings, (2, "cancelled")):
        letter = Ending(generation=generation, reason=reason, attempts=attempts, kind=kind)
        in_doubt = kind not in PARENT_KINDS or cause == "ledger_lost"
        assert may_have_arrived(StatusEvidence(letter=letter)) is in_doubt
