"""Two extra rules for workflows that can reach a person both by SMS and by WhatsApp. No I/O.

If the request gives another SMS number than the stored one, the WhatsApp message is not sent to the
stored number. If the person has opted out of marketing on WhatsApp, a marketing workflow does not
fall back to SMS. The router applies these rules after it has worked out each channel's reach (its
usable recipients) separately, for a run: one workflow sent to one person.
"""

from collections.abc import Mapping
from typing import Final

from notify.core.workflows.history import Cause
from notify.workflows.evaluation import Evaluation
from notify.workflows.routing import Reach

_OTHER_PHONE: Final = Reach((), Cause.NO_ADDRESS, "to.sms is another number than the stored one")
_NO_MARKETING: Final = Reach((), Cause.OPTED_OUT, "opted out of marketing on whatsapp")


def phone_obstacles(evaluation: Evaluation, reach: Mapping[str, Reach]) -> dict[str, Reach]:
    """Returns new entries of ``reach`` for the channels, if any, that these rules block."""
    found = {}
    if evaluation.has_other_phone and reach["whatsapp"].recipients and evaluation.may_use(["sms"]):
        found["whatsapp"] = _OTHER_PHONE
    if reach["sms"].recipients and sms_follows_marketing(evaluation):
        number = evaluation.person.addresses.get("whatsapp", "")
        suppression = evaluation.suppressions.get(("whatsapp", number))
        if suppression and suppression.refuses_marketing:
            found["sms"] = _NO_MARKETING
    return found


def sms_follows_marketing(evaluation: Evaluation) -> bool:
    """Whether the run is marketing, and its SMS is in a later step than its WhatsApp message."""
    category = evaluation.category
    is_spared = category is not None and (
        not evaluation.is_demoted if category.required else not category.marketing
    )
    if is_spared or evaluation.run.is_urgent:
        return False
    steps = {name: n for n, step in enumerate(evaluation.workflow.steps) for name in step.send}
    steps |= dict.fromkeys(evaluation.workflow.always, -1)
    is_later = "whatsapp" in steps and steps["whatsapp"] < steps.get("sms", -1)
    return is_later and evaluation.may_use(["whatsapp"])
