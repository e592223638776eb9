"""Works out on which channels a person can be reached, and why not on the others. Pure."""

from collections.abc import Mapping

from notify.config.categories import Category
from notify.core.person import Person
from notify.core.preferences import opted_out_text
from notify.ledger.consent.suppressions import Suppression
from notify.workflows.routing import Obstacle, Reach


def reach_on(
    channel: str,
    person: Person,
    name: str,
    category: Category,
    *,
    priority: str,
    suppressions: Mapping[tuple[str, str], Suppression | None],
    invalid: Mapping[tuple[str, str], str],
) -> Reach:
    """How a notification of the category ``name`` can reach the person on one channel.

    Both mappings are by channel and recipient. ``invalid`` says why a message cannot be built.
    """
    recipients, preference = person.recipients(channel), person.preference(name, channel)
    if not category.allows(channel, preference.enabled if preference else None):
        obstacle = Obstacle.OPTED_OUT if recipients else Obstacle.SWITCHED_OFF
        return Reach((), obstacle, opted_out_text(name, preference.at if preference else None))
    usable, blocked = [], Reach()
    for recipient in recipients:
        suppression = suppressions.get((channel, recipient))
        if suppression and suppression.stops(priority, required=category.required):
            if suppression.protected or suppression.scope != "all":
                blocked = Reach((), Obstacle.OPTED_OUT, f"opted out of {channel}")
            else:
                blocked = Reach((), Obstacle.SUPPRESSED, "the address is suppressed")
        elif problem := invalid.get((channel, recipient)):
            blocked = Reach((), Obstacle.INVALID, problem)
        else:
            usable.append(recipient)
    return Reach(usable) if usable else blocked
