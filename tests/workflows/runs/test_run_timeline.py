"""How a run's timeline words what became of a message."""

from dataclasses import replace

import pytest

from notify.core.family import message_ids
from notify.core.lifecycle.record import State
from notify.lookup.run_timeline import run_timeline
from notify.lookup.story import Story

LATE = "not delivered within 5m"


def event(kind, detail, code):
    return {"outcome": "event", "reason": kind, "detail": detail, "code": code, "generation": 1}


@pytest.mark.parametrize(
    ("state", "verdict", "text"),
    [
        (None, None, "queued; no worker has recorded it yet"),
        (State.SENT, ("fallback", LATE), f"sent; {LATE}"),
        (State.SENT, ("fallback", "not read within 10m"), "sent; not read within 10m"),
        (State.SENT, ("reached", "read"), "sent; read"),
        (State.DELIVERED, ("reached", "delivered"), "delivered"),
        (
            State.DELIVERED,
            ("fallback", LATE),
            f"delivered; {LATE}, so the workflow had already moved on",
        ),
        (State.FAILED, ("fallback", "failed"), "failed"),
    ],
)
def test_the_end_of_a_step_is_told_with_its_own_messages(state, verdict, text):
    history = [event("message", "push", "r:push-1"), event("message", "push", "r:push-12")]
    history += [event(*verdict, "r:push-0,r:push-12")] if verdict else []
    run = Story(id="r", history=tuple(history))
    messages = tuple(Story(id=id, state=state) for id in message_ids(run.history))
    other, message = run_timeline(replace(run, messages=messages), stores=None)
    assert (message.id, message.state, message.text) == ("r:push-12", state, text)
    assert other.text == (state or text)
