"""One phone: a person's ``sms`` and ``whatsapp`` are the same number. Pure.

Another number for SMS then means that the WhatsApp number is no longer the person's. The opt-in
was given for that number, so it does not move to the new one.
"""

from collections.abc import Mapping
from typing import Final

from notify.core.directory.number_forms import all_forms

FORMER_SMS: Final = "former_sms"
"""The stored field that keeps a removed ``sms`` for as long as it is the WhatsApp number."""

WHATSAPP_IF_LEFT: Final = "whatsapp-if-left"
"""Among a logged change's deletions, it stands for ``whatsapp`` if ``leaves_whatsapp`` holds.

During a restore, only the archive may have the numbers from which that follows.
"""


def shared_number(stored: Mapping[str, str]) -> str | None:
    """The current or removed number for SMS, if that is also the stored WhatsApp number."""
    sms = stored.get("sms") or stored.get(FORMER_SMS)
    is_shared = "whatsapp" in stored and sms in all_forms("whatsapp", stored["whatsapp"])
    return sms if is_shared else None


def leaves_whatsapp(stored: Mapping[str, str], sms: str | None) -> bool:
    """Whether the stored addresses have one phone, and ``sms`` is another number."""
    if not sms or not shared_number(stored):
        return False
    return sms not in all_forms("whatsapp", stored["whatsapp"])


def with_former_sms(before: Mapping[str, str], after: Mapping[str, str]) -> dict[str, str]:
    """Returns a person's fields ``after`` a change, with ``FORMER_SMS`` set or removed."""
    fields = {name: value for name, value in after.items() if name != FORMER_SMS}
    if "sms" not in fields and (shared := shared_number(before)):
        remembered = {**fields, FORMER_SMS: shared}
        return remembered if shared_number(remembered) else fields
    return fields
