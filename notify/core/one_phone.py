"""One phone: a person's ``sms`` and ``whatsapp`` are the same number. Pure.

Another number for SMS then means that the WhatsApp number is no longer the person's. The opt-in
was given for that number, so it does not move to the new one.
"""

from collections.abc import Mapping
from typing import Final

from notify.core.number_forms import all_forms

WHATSAPP_IF_LEFT: Final = "whatsapp-if-left"
"""Among a logged change's deletions, it stands for ``whatsapp`` if ``leaves_whatsapp`` holds.

During a restore, only the archive may have the numbers from which that follows.
"""


def leaves_whatsapp(stored: Mapping[str, str], sms: str | None) -> bool:
    """Whether the stored addresses have one phone, and ``sms`` is another number."""
    if not sms or "whatsapp" not in stored:
        return False
    phone = all_forms("whatsapp", stored["whatsapp"])
    return stored.get("sms") in phone and sms not in phone
