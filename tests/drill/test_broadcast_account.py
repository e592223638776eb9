"""The account of the drill ``broadcast`` finds each kind of fault in made-up evidence."""

from types import SimpleNamespace

import pytest

from notify.testing.drill.broadcast_run import take_broadcast_account
from notify.testing.drill.people_account import PeopleEvidence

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
    account = take_broadcast_account(dict([RIGHT]), {"bo@example.com"}, "c", evidence)
    assert next(iter(account.wrong), None) == problem
