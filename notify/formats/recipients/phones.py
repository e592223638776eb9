"""Looks phone numbers up in their countries' numbering plans.

``phonenumbers`` is imported on first use, because workers do not need the numbering plans and
should not spend memory on them.
"""

import re
from dataclasses import dataclass
from functools import cache, lru_cache
from importlib import import_module
from typing import TYPE_CHECKING, Final

from notify.core.directory.number_forms import other_forms
from notify.core.fields.recipient_syntax import NUMBER_LIKE, phone_digits
from notify.errors import InvalidNotification

if TYPE_CHECKING:
    from phonenumbers import PhoneNumber

_CODE_NEEDED: Final = (
    "must be a phone number with its country code, like +491701234567:"
    " no default region is configured"
)
_SHORT: Final = "is too short for a phone number; short codes cannot be reached"
_LONG: Final = "is too long for a phone number"
_PLUS_MISSING: Final = "; if it begins with a country code, write it with +"
# E.164 allows 15 digits with the country code; below 7 there is nothing to send to.
_DIGITS: Final = range(7, 16)
# Mexico's former form is left to ``_read``.
_PLAIN: Final = re.compile(r"\+(?!521)[1-9][0-9]{6,14}")
_SHORT_CODE: Final = 6
# By the names in phonenumbers' ValidationResult.
_IMPOSSIBLE: Final = {
    "IS_POSSIBLE_LOCAL_ONLY": "must have its area code",
    "INVALID_COUNTRY_CODE": "has a country code that does not exist",
    "TOO_SHORT": _SHORT,
    "TOO_LONG": "is too long for a phone number of its country",
    "INVALID_LENGTH": "has a length that no number of its country has",
}
# By the names in phonenumbers' PhoneNumberType.
_KINDS: Final = {
    "FIXED_LINE": "fixed line",
    "MOBILE": "mobile",
    "FIXED_LINE_OR_MOBILE": "fixed line or mobile",
    "TOLL_FREE": "toll free",
    "PREMIUM_RATE": "premium rate",
    "SHARED_COST": "shared cost",
    "VOIP": "voice over IP",
    "PERSONAL_NUMBER": "personal number",
    "PAGER": "pager",
    "UAN": "company number",
    "VOICEMAIL": "voicemail",
}
_MOBILE: Final = ("mobile", "fixed line or mobile")
_RECEIVE_TEXTS: Final = (*_MOBILE, "personal number", "pager", "voice over IP")


@dataclass(frozen=True, kw_only=True, slots=True)
class Phone:
    """A possible phone number.

    ``number`` is in E.164. ``region`` is its ISO 3166 code, empty if it is unknown or the number
    belongs to no country. ``kind`` is the type of line.
    """

    number: str
    region: str
    kind: str

    @property
    def valid(self) -> bool:
        """Whether the number is in a range that is known to be assigned."""
        return self.kind != "unknown"

    @property
    def warning(self) -> str:
        """A reason why a text may not arrive, or ""."""
        if not self.valid:
            return "is not in a known range of its numbering plan"
        receives_texts = self.kind in _RECEIVE_TEXTS
        return "" if receives_texts else f"is not a mobile number ({self.kind}): SMS may not arrive"


def normalise_phone(text: str, region: str | None = None) -> Phone:
    """Like ``in_e164``, with the number's country and type of line, which take time to find."""
    from phonenumbers import region_code_for_number

    number, parsed = _read(text, region)
    code = region_code_for_number(parsed) or ""
    return Phone(number=number, region=code if code.isalpha() else "", kind=_kind(parsed))


def in_e164(text: str, region: str | None = None) -> str:
    """Reads a number as people write it; one without a country code is in ``region``.

    The number must be possible but need not be valid, because networks open new ranges before
    the metadata knows them. Raises ``InvalidNotification`` for field ``recipient``, without quoting
    the number.
    """
    return text if _split_plain(text) else _read(text, region)[0]


def has_country_code(digits: str) -> bool:
    """Whether these digits are a valid number if a plus is put before them."""
    return _kind_with_plus(digits) != "unknown"


def _read(text: str, region: str | None) -> tuple[str, "PhoneNumber"]:
    if parts := _split_plain(text):
        from phonenumbers import PhoneNumber

        return text, PhoneNumber(int(parts[0]), int(parts[1]))
    digits = phone_digits(text)
    if digits.startswith("+521"):  # Mexico's plan has dropped the 1, but replies still have it.
        digits = next(iter(other_forms("sms", digits)), digits)
    return _look_up(digits, None if digits.startswith("+") else region)


def _split_plain(text: str) -> tuple[str, str] | None:
    """Returns the calling code and the rest of a possible number that parsing would not change.

    Most numbers are such, and parsing one takes as long as rendering its message.
    """
    if _PLAIN.fullmatch(text) and (plan := _plan_for(text[1:4], len(text) - 1)):
        code, national_prefix = plan
        rest = text[1 + len(code) :]
        if not national_prefix.match(rest):
            return code, rest
    return None


@cache
def _plan_for(start: str, length: int) -> tuple[str, re.Pattern[str]] | None:
    """Returns the calling code with which these digits begin, and what parsing may remove after
    it. Returns None unless that code has numbers of this length."""
    import phonenumbers

    phonenumbers.enable_pattern_cache()
    for code in (start[:1], start[:2], start):
        if regions := phonenumbers.COUNTRY_CODE_TO_REGION_CODE.get(number := int(code)):
            plan = phonenumbers.PhoneMetadata.metadata_for_region_or_calling_code(
                number, regions[0]
            )
            sample = phonenumbers.PhoneNumber(number, int("1" * (length - len(code))))
            result = phonenumbers.is_possible_number_with_reason(sample)
            if plan and result == phonenumbers.ValidationResult.IS_POSSIBLE:
                return code, re.compile(f"0|{plan.national_prefix_for_parsing or 0}")
    return None


@lru_cache(maxsize=1024)
def _look_up(digits: str, region: str | None) -> tuple[str, "PhoneNumber"]:
    """Looks up a number, with or without a leading +, in the numbering plans."""
    import phonenumbers
    from phonenumbers import NumberParseException, ValidationResult

    def parse(text: str, region: str | None) -> tuple[phonenumbers.PhoneNumber, str]:
        try:
            parsed = phonenumbers.parse(text, region)
        except NumberParseException as error:
            problem = {
                error.INVALID_COUNTRY_CODE: _IMPOSSIBLE["INVALID_COUNTRY_CODE"],
                error.TOO_SHORT_AFTER_IDD: _SHORT,
                error.TOO_SHORT_NSN: _SHORT,
                error.TOO_LONG: _LONG,
            }.get(error.error_type, NUMBER_LIKE)
        else:
            return parsed, phonenumbers.format_number(parsed, phonenumbers.PhoneNumberFormat.E164)
        needs_region = region is None and "+" not in text and text != ""
        raise _invalid(_CODE_NEEDED if needs_region else problem)

    # Without this, numbers of many countries take 20 times longer: Python caches 512 patterns.
    phonenumbers.enable_pattern_cache()
    parsed, number = parse(digits, region)
    national = "+" not in digits
    if national and len(digits) <= _SHORT_CODE and _kind(parsed) == "unknown":
        raise _invalid(_SHORT)
    # Spreadsheets drop the plus, and the remaining digits may also be a number of this region.
    kind_with_plus = _kind_with_plus(digits) if national and f"+{digits}" != number else "unknown"
    result = phonenumbers.is_possible_number_with_reason(parsed)
    if result != ValidationResult.IS_POSSIBLE:
        problem = _IMPOSSIBLE.get(ValidationResult.to_string(result), NUMBER_LIKE)
        raise _invalid(problem if kind_with_plus == "unknown" else f"{problem}{_PLUS_MISSING}")
    if len(number) - 1 not in _DIGITS:
        raise _invalid(_SHORT if len(number) <= _DIGITS.start else _LONG)
    if kind_with_plus != "unknown" and (
        digits.startswith(str(parsed.country_code))
        or (kind := _kind(parsed)) == "unknown"
        or (kind_with_plus in _MOBILE and kind not in _MOBILE)
    ):
        raise _invalid("can be read in two ways: write it with + and its country code")
    # The next program that reads the number would drop a surplus prefix (+49 00 170).
    if digits != number and parse(number, None)[1] != number:
        raise _invalid("has a national dialling prefix after its country code")
    return number, parsed


def _kind(number: "PhoneNumber") -> str:
    from phonenumbers import PhoneNumberType, number_type

    return _KINDS.get(PhoneNumberType.to_string(number_type(number)), "unknown")


def _kind_with_plus(digits: str) -> str:
    """The type of line if the digits begin with a country code."""
    import phonenumbers

    try:
        return _kind(phonenumbers.parse(f"+{digits}"))
    except phonenumbers.NumberParseException:
        return "unknown"


def _invalid(problem: str) -> InvalidNotification:
    return InvalidNotification("recipient", problem)


def load_numbering_plans() -> None:
    """Imports ``phonenumbers`` now, and not when the first number is read."""
    import_module("phonenumbers")


def is_region(code: str) -> bool:
    """Whether ``code`` is a country or territory of ISO 3166 (two letters) with numbers."""
    import phonenumbers

    return code in phonenumbers.SUPPORTED_REGIONS


def national_digits(number: str) -> str:
    """The digits of a number in E.164 as it is dialled within its country."""
    import phonenumbers

    parsed = phonenumbers.parse(number)
    written = phonenumbers.format_number(parsed, phonenumbers.PhoneNumberFormat.NATIONAL)
    return "".join(filter(str.isdigit, written))


def country_of(number: str) -> str:
    """The ISO 3166 code of a number in E.164, or else its calling code, such as "+882".

    Countries that share a calling code, as those of +1 do, are told apart by the next digits.
    """
    import phonenumbers

    phonenumbers.enable_pattern_cache()
    try:
        parsed = phonenumbers.parse(number)
    except phonenumbers.NumberParseException:
        return "unknown"
    region = phonenumbers.region_code_for_number(parsed) or ""
    return region if region.isalpha() else f"+{parsed.country_code}"


def main_country(calling_code: str) -> str:
    """The ISO 3166 code of the largest country with a code such as "+44", or else that code."""
    import phonenumbers

    digits = calling_code.removeprefix("+")
    regions = phonenumbers.COUNTRY_CODE_TO_REGION_CODE.get(int(digits) if digits.isdecimal() else 0)
    return regions[0] if regions and regions[0].isalpha() else calling_code
