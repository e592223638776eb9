"""Checks that the status, the dead letters and the callbacks tell one story of both tries."""

from notify.core.family import parent_id
from notify.core.lifecycle.record import Result, State
from tests.simulation.second_tries import is_eligible

_FIRST_FAILURE = State.UNDELIVERED, 1


def check_story(id, story, excuses):
    """Checks what is reported of a message, whether it has had a second try or not."""
    world = excuses.world
    model, observer = world.model, world.observer
    events = observer.callbacks[id]
    flags = {e.get("second_try") for e in events if (e["state"], e["generation"]) == _FIRST_FAILURE}
    if id not in observer.second_tries:
        is_possible = is_eligible(model.published[id], world)
        model.expect(is_possible or True not in flags, "its callback announces a second try", id)
        return
    model.expect(flags <= {True}, "its callback does not announce its second try", id)
    seconds = [each for each in observer.deliveries[id] if each.generation >= 2]
    receipts = model.receipts[id]
    is_sent = any(each.status == 200 for each in seconds)
    if State.DELIVERED in receipts.values():
        world.demand("a delivery of either try prevails", story.state is State.DELIVERED, id)
    elif is_sent:
        model.expect(story.generation >= 2, "its status lacks its second try", id)
    elif not any(map(excuses.causes_doubt, seconds)):
        is_unchanged = (story.state, story.generation) == _FIRST_FAILURE
        is_silent = not story.letters and all(each["generation"] == 1 for each in events)
        world.demand("an unsent second try changes nothing", is_unchanged and is_silent, id)
    if is_sent and (id, 2) not in model.denied and not excuses.is_in_doubt(id):
        _check_result(id, world)


def _check_result(id, world):
    """A run whose message a second try has rescued was never reported as missed."""
    run = parent_id(id, world.model.published[id].labels)
    results = {each.get("result") for each in world.observer.callbacks[run]} - {None}
    if results and run not in world.model.replayed:
        world.demand("a rescued run is not missed", Result.MISSED not in results, run)
