"""Makes one story of a message's first and second try. Pure."""

from dataclasses import replace

from notify.core.lifecycle.record import State
from notify.core.lifecycle.second_tries import SECOND
from notify.lookup.story import Story


def without_stopped_try(story: Story) -> Story:
    """Returns the story of the first try, if the second is cancelled and waits for its next claim.

    A worker then ends it in the same way.
    """
    first = story.first_try
    if not (first and story.ledger and story.cancellation) or story.may_have_arrived:
        return story
    ledger = replace(
        story.ledger, state=State.SENT, generation=first.generation, step=None, unpublished=False
    )
    return replace(
        story,
        state=first.state,
        may_have_arrived=first.state is State.DELIVERED,
        generation=first.generation,
        record=first,
        ledger=ledger,
        cancellation=None,
    )


def remark_on_tries(story: Story) -> str:
    """Returns what a headline adds about a second try, beginning with a semicolon, or ""."""
    if first := story.first_try:
        if first.state is State.DELIVERED:
            return "; its first try arrived after all"
        return f"; this is its second try, after {first.provider} did not deliver it"
    if story.state is not State.UNDELIVERED or story.generation > SECOND:
        return ""
    if story.has_second_try:
        return "; its second try was not sent"
    return "; a second try through another provider may follow" if story.awaits_second_try else ""
