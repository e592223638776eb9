"""The account of the drill ``broadcast`` finds each kind of fault in made-up evidence."""

from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
from standardwebhooks import Webhook

from notify.core.directory.endpoints import new_secret
from notify_drills.broadcast_run import take_broadcast_tally
from notify_drills.events import DrillEndpoint, take_event_tally
from notify_drills.people_tally import PeopleEvidence

RIGHT = ("b:p1:email", "ada@example.com")


@pytest.mark.parametrize(
    ("emails", "problem"),
    [
        ([RIGHT], None),
        ([], "lost"),
        ([RIGHT, RIGHT], "sent again although the outcome was known"),
        ([RIGHT, ("b:p2:email", "bo@example.com")], "sent to somebody who was excluded"),
        ([RIGHT, ("c:p1:email", RIGHT[1])], "sent after the cancellation"),
        ([RIGHT, ("b:p3:email", RIGHT[1])], "sent to another person"),
    ],
)
def test_each_rule_is_checked(emails, problem):
    received = [SimpleNamespace(id=id, recipient=to, accepted=True, at=1) for id, to in emails]
    evidence = PeopleEvidence(
        runs=(), begun={}, opted_out={}, received=received, records={}, letters=(), faults=()
    )
    tally = take_broadcast_tally(dict([RIGHT]), {"bo@example.com"}, "c", evidence)
    assert next(iter(tally.wrong), None) == problem


ENDPOINT = DrillEndpoint("/hook/a", new_secret())
ELSEWHERE = "sent to another endpoint, or with another secret"


def webhook(id="e:a", to=ENDPOINT):
    signature = Webhook(to.secret).sign(id, datetime.fromtimestamp(1, UTC), "{}")
    headers = {"webhook-timestamp": "1", "webhook-signature": signature}
    return SimpleNamespace(id=id, recipient=to.path, accepted=True, body="{}", headers=headers)


@pytest.mark.parametrize(
    ("received", "problem"),
    [
        ([webhook()], None),
        ([], "deliveries lost"),
        ([webhook(), webhook()], "delivered again although the outcome was known"),
        ([webhook(), webhook("e:b")], ELSEWHERE),
        ([webhook(to=ENDPOINT._replace(path="/hook/b"))], ELSEWHERE),
        ([webhook(to=ENDPOINT._replace(secret=new_secret()))], ELSEWHERE),
    ],
)
def test_each_rule_for_events_is_checked(received, problem):
    evidence = PeopleEvidence(
        runs=(), begun={}, opted_out={}, received=received, records={}, letters=(), faults=()
    )
    assert next(iter(take_event_tally({"e:a": ENDPOINT}, evidence).wrong), None) == problem
