"""Finds a person's usable addresses on a channel, or the reason why there are none. No I/O.

A workflow tries several channels to reach one person. The router, which executes workflows, calls
this for each channel before it chooses one. A channel is unusable if the person has no address for
it, or if it is switched off for the workflow's category (such as "newsletter") in the preferences
of the person or of their tenant (a customer organization). A single address is unusable if it is
suppressed, as after a bounce or a STOP, or if no valid message can be built for it.
"""

from collections.abc import Mapping

from notify.config.categories import Category, effective_choice, unknown_category_text
from notify.core.directory.message_class import class_in
from notify.core.directory.person import Person
from notify.core.directory.preferences import opted_out_text
from notify.core.directory.tenant import Tenant
from notify.core.workflows.history import Cause
from notify.stores.directory.suppressions import Suppression
from notify.workflows.routing import Reach


def reach_on(
    channel: str,
    person: Person,
    name: str,
    category: Category | None,
    *,
    tenant: Tenant | None,
    optional: bool,
    urgent: bool,
    suppressions: Mapping[tuple[str, str], Suppression | None],
    invalid: Mapping[tuple[str, str], str],
) -> Reach:
    """Returns how a notification of the category ``name`` can reach the person on one channel.

    ``category`` is None if it was removed from the configuration. People cannot switch off a
    required category, but ``optional`` makes it count as an ordinary one. ``suppressions`` and
    ``invalid`` are keyed by channel and recipient; ``invalid`` says why a message cannot be built.

    The result has the usable addresses. If there are none, it has the obstacle as a ``Cause``, and
    a text that explains it. If several addresses are unusable, the last one's obstacle is given.
    """
    recipients = person.recipients(channel)
    choice = effective_choice(category, name, channel, person, tenant, optional=optional)
    if not choice.enabled:
        # ``choice.at`` is when the person made the choice, and None if they made none. A removed
        # category is sent only to people who have switched it on, so for anybody without a choice
        # it is an error. ``UNKNOWN_CATEGORY`` is the cause to report if this error makes the whole
        # workflow fail.
        if category is None and choice.at is None:
            return Reach((), Cause.INVALID, unknown_category_text(name), Cause.UNKNOWN_CATEGORY)
        # Both causes mean an opt-out. ``SWITCHED_OFF`` adds that the person has no address for this
        # channel anyway.
        obstacle = Cause.OPTED_OUT if recipients else Cause.SWITCHED_OFF
        return Reach((), obstacle, opted_out_text(name, choice.at, choice.tenant))
    # An empty ``Reach`` means "no address".
    usable, blocked = [], Reach()
    # A suppression may spare some messages, depending on whether they are urgent, required or
    # marketing. ``message`` has these properties.
    message = class_in(category, urgent=urgent, optional=optional)
    for recipient in recipients:
        suppression = suppressions.get((channel, recipient))
        if suppression and suppression.stops(message):
            # A STOP or a complaint (``protected``), or a suppression of only some messages, is the
            # person's own choice, unlike a bounce. If it stops a required message, from which
            # nobody can opt out, the address counts as ``BLOCKED``.
            if suppression.protected or suppression.scope != "all":
                cause = Cause.BLOCKED if message.required else Cause.OPTED_OUT
                blocked = Reach((), cause, f"opted out of {channel}")
            else:
                blocked = Reach((), Cause.SUPPRESSED, "the address is suppressed")
        elif problem := invalid.get((channel, recipient)):
            blocked = Reach((), Cause.INVALID, problem)
        else:
            usable.append(recipient)
    return Reach(usable) if usable else blocked
