"""Decides when a change of a person's SMS number also removes their WhatsApp number.

If a person's ``sms`` and ``whatsapp`` addresses are the same number, they have one phone. A new
number for SMS then means that the old number is no longer theirs, so it is removed for WhatsApp
too. It is not replaced by the new number, because the person opted in to WhatsApp only for the old.
"""

from collections.abc import Mapping
from typing import Final

from notify.core.directory.number_forms import all_forms

FORMER_SMS: Final = "former_sms"
"""The stored field that remembers a removed ``sms`` number for as long as it is the WhatsApp
number. A new SMS number that is set later can then still be recognized as a change of phone.
"""

WHATSAPP_IF_LEFT: Final = "whatsapp-if-left"
"""A marker among the deleted fields of a logged change: "delete ``whatsapp`` if ``leaves_whatsapp``
is true". The decision is left to the replay of the log, because while Redis is being restored, only
the SQL archive may have the person's earlier numbers.
"""


def shared_number(stored: Mapping[str, str]) -> str | None:
    """The current or removed number for SMS, if that is also the stored WhatsApp number."""
    sms = stored.get("sms") or stored.get(FORMER_SMS)
    is_shared = "whatsapp" in stored and sms in all_forms("whatsapp", stored["whatsapp"])
    return sms if is_shared else None


def leaves_whatsapp(stored: Mapping[str, str], sms: str | None) -> bool:
    """Whether setting this ``sms`` number gives up a phone that is also stored for WhatsApp."""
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
