"""The syntax of the recipients that ``Notification`` accepts: numbers, addresses, URLs and ids.

These checks need only the standard library. To read a recipient that a person has written, use
``notify.formats.recipients``, which also knows the numbering plans.
"""

import re
import unicodedata
from typing import Any, Final
from urllib.parse import urlsplit

from notify.core.fields.segments import character_name
from notify.errors import InvalidNotification

INVISIBLE: Final = "".join(
    chr(code)
    for first, last in (
        *((0x00, 0x20), (0x7F, 0xA0), (0xAD, 0xAD), (0x34F, 0x34F), (0x61C, 0x61C)),
        *((0x115F, 0x1160), (0x1680, 0x1680), (0x17B4, 0x17B5), (0x180B, 0x180F)),
        *((0x2000, 0x200F), (0x2028, 0x202F), (0x205F, 0x206F), (0x2800, 0x2800)),
        *((0x3000, 0x3000), (0x3164, 0x3164), (0xFE00, 0xFE0F), (0xFEFF, 0xFEFF)),
        *((0xFFA0, 0xFFA0), (0xFFF9, 0xFFFB), (0xE0000, 0xE007F)),
    )
    for code in range(first, last + 1)
)
"""White space and other invisible characters, which come along with copy and paste."""
_INVISIBLE_SIGN: Final = re.compile(f"[{re.escape(INVISIBLE.replace(' ', ''))}]")
_JOINERS: Final = "\u200c\u200d"


def trim(text: str) -> str:
    """Removes white space and other invisible characters from both ends."""
    return text.strip(INVISIBLE)


def _invisible_problem(text: str, joiners_from: int = 0) -> str | None:
    """Names the first invisible character in an address or URL, and its position.

    The zero-width joiner and non-joiner, which some scripts need, are allowed from index
    ``joiners_from`` on.
    """
    for found in _INVISIBLE_SIGN.finditer(text):
        if found[0] not in _JOINERS or found.start() < joiners_from:
            position = f"after character {found.start()}: {character_name(found[0])}"
            return f"has an invisible character {position}"
    return None


# Phone numbers

_E164: Final = re.compile(r"\+[1-9][0-9]{6,14}")
NUMBER_LIKE: Final = "must be a phone number like +491701234567"
_MAX_NUMBER: Final = 64
_DASHES: Final = "\u2212\u30fc\uff70"
_QUOTES: Final = dict.fromkeys("\u2018\u2019\u00b4`", "'") | dict.fromkeys(
    "\u201c\u201d\u201e", '"'
)
# The text after this character is displayed backwards, so a person sees another number.
_RIGHT_TO_LEFT_OVERRIDE: Final = "\u202e"
# Programs wrap a number to keep it text: '+49170, ="+49170", "+49170", tel:+49170.
_WRAPPED: Final = re.compile(r"""=?["' ]*(?:tel:)?(.*?)["' ]*""", re.IGNORECASE)
_SIGNS: Final = re.compile(r"\(?\+?[0-9 ().\-/]*")
_EXTENSION: Final = re.compile(
    r"[0-9][\s.()]*[;,]?\s*(?:[#;,x]|ext)[^0-9+]*[0-9]{1,6}[\s)]*$", re.IGNORECASE
)
_IN_BRACKETS: Final = re.compile(r".*[0-9][^0-9()]*\([0-9]{1,4}\)")
_ROUNDED: Final = re.compile(r"[+-]?[0-9]+(?:[.,][0-9]+)?E[+-]?[0-9]+", re.IGNORECASE)
# A spreadsheet's number formats: 1701234506.0, 1,701,234,506.00, 1 701 234 506,0.
_NUMBER: Final = re.compile(
    r"(\+?[0-9]{4,}|\+?[1-9][0-9]{0,2}(?:([.,'])[0-9]{3})(?:\2[0-9]{3})+"
    r"|[1-9][0-9]{0,2}(?: [0-9]{3}){2,}(?=,))(?:(?!\2)[.,]0+)?"
)
# Very few digits, or only zeros, after a single full stop are decimals and not a digit group.
_DECIMALS: Final = re.compile(r"[^.]+\.(?:[0-9]{1,2}|0+)|.*\.[0-9]|\+?[0-9]{10,}\.[0-9]+")
_NATIONAL_ZERO: Final = re.compile(r"\( *0 *\)")
# In Italy, San Marino and the Vatican the zero belongs to the number, also from abroad.
_WITH_ZERO: Final = ("39", "378", "379")


def phone_problem(recipient: str) -> str | None:
    """Returns the validation error for a phone number, or None."""
    return None if _E164.fullmatch(recipient) else NUMBER_LIKE


def phone_digits(text: str) -> str:
    """Extracts the digits, and a leading +, from a number as people and spreadsheets write it.

    We must dial the number that a person sees. If any digit may not belong to that number, this
    raises ``InvalidNotification`` for field ``recipient``, without quoting the number.
    """
    if _E164.fullmatch(text):
        return text
    if len(text) > _MAX_NUMBER:
        raise _invalid("is too long for a phone number")
    plain = "".join(map(_to_ascii, text)).strip()
    if wrapped := _WRAPPED.fullmatch(plain):
        plain = wrapped[1]
    if _ROUNDED.fullmatch(plain):
        raise _invalid(
            "has lost digits: a spreadsheet took it for a number; format its column as text and"
            " enter the number again"
        )
    if number := _NUMBER.fullmatch(plain):
        plain = re.sub("[,.' ]", "", number[1])
    if not _SIGNS.fullmatch(plain) or _IN_BRACKETS.fullmatch(plain):
        if _EXTENSION.search(plain) or _IN_BRACKETS.fullmatch(plain):
            raise _invalid("must not have an extension: SMS cannot be sent to one")
        if any(map(str.isalpha, plain)):
            raise _invalid("must not have letters: write the digits")
        raise _invalid(NUMBER_LIKE)
    if _DECIMALS.fullmatch(plain):
        raise _invalid("has decimal places: format its column as text, not as a number")
    plain = _without_national_zero(plain)
    if _may_be_two(plain):
        raise _invalid("may be two phone numbers: write one, without / in it")
    digits = "".join(filter(str.isdigit, plain))
    return f"+{digits}" if "+" in plain else digits


def _invalid(problem: str) -> InvalidNotification:
    return InvalidNotification("recipient", problem)


def _to_ascii(character: str) -> str:
    """The ASCII equivalent of a character, if it has one; "" for an invisible character."""
    if character.isascii():
        return " " if character.isspace() else _QUOTES.get(character, character)
    category = unicodedata.category(character)
    if category == "Nd":
        return str(unicodedata.decimal(character))
    if category == "Cf" and character != _RIGHT_TO_LEFT_OVERRIDE:
        return ""
    if category == "Pd" or character in _DASHES:
        return "-"
    if "\uff01" <= character <= "\uff5e":
        return chr(ord(character) - 0xFEE0)
    return " " if character.isspace() else _QUOTES.get(character, character)


def _without_national_zero(plain: str) -> str:
    """Removes the (0) after a country code, which is dialled within that country only."""
    zero = _NATIONAL_ZERO.search(plain)
    before = "".join(filter(str.isdigit, plain[: zero.start()])) if zero else ""
    if zero is None or not ("+" in plain or before.startswith(("00", "011"))):
        return plain
    if before.lstrip("0") not in _WITH_ZERO:
        return f"{plain[: zero.start()]} {plain[zero.end() :]}"
    if plain[zero.end() :].strip().startswith("3"):
        # This may be a mobile number, which has no zero, or a landline whose area code begins with
        # 03.
        raise _invalid("can be read in two ways: write it without (0)")
    return plain


def _may_be_two(plain: str) -> bool:
    """Whether a separator is followed by a second number, or by alternative last digits.

    0170 1234567/8 are two numbers. 0170/1234567 is one, because the slash follows an area code.
    """
    # Count the digits on each side of every separator, without the country code, which is taken to
    # have two digits. A slash is suspect after more digits than an area code has, or before very
    # few. Any separator is suspect between a whole number and another that begins with 0.
    country = 2 if "+" in plain else 4 if plain.startswith("00") else 0
    for gap in re.finditer("[^0-9+]+", plain):
        before = sum(map(str.isdigit, plain[: gap.start()])) - country
        after = "".join(filter(str.isdigit, plain[gap.end() :]))
        if "/" in gap[0] and after and (before > 6 or len(after) < 4):
            return True
        if before > 5 and len(after) > 6 and after.startswith("0"):
            return True
    return False


# Email addresses

_MAX_ADDRESS: Final = 254
# What RFC 5322 allows without quotes. Beyond ASCII (RFC 6531) letters, marks and digits only:
# other signs are what a word processor made of an apostrophe, and no server knows the address.
_LOCAL_SIGNS: Final = frozenset("!#$%&'*+-/=?^_`{|}~.")
# Joiners and the middle dots that IDNA allows in their places.
_DOMAIN_SIGNS: Final = frozenset("-\u200c\u200d\u00b7\u30fb\u0375\u05f3\u05f4")
_IDEOGRAPHIC_STOPS: Final = re.compile("[\u3002\uff0e\uff61]")
# Most addresses are like this, and need not be read one character at a time.
_PLAIN_ADDRESS: Final = re.compile(
    r"[a-z0-9][a-z0-9._+-]{0,63}@(?:(?!xn--|-)[a-z0-9-]{1,63}(?<!-)\.)+[a-z]{2,63}",
    re.IGNORECASE | re.ASCII,
)


def address_problem(recipient: str) -> str | None:
    """Returns the validation error for an email address, or None."""
    if len(recipient) > _MAX_ADDRESS:
        return f"must be an email address of at most {_MAX_ADDRESS} characters"
    if _PLAIN_ADDRESS.fullmatch(recipient):
        return None
    local, _, domain = recipient.rpartition("@")
    if problem := _invisible_problem(recipient, len(local)):
        return problem
    if _is_local_part(local) and _is_domain(domain):
        return None
    return "must be an email address like name@example.com"


def quoted_address(address: str) -> str:
    """Returns the form that mail servers need.

    Japanese carriers have issued addresses like ``taro..sato@`` and ``hana.@``, which RFC 5321
    allows only in quotes. People write them without, and so does Notify until it sends.
    """
    local, _, domain = address.rpartition("@")
    return f'"{local}"@{domain}' if _needs_quotes(local) else address


def unquoted_address(text: str) -> str:
    """Trims an address, and undoes ``quoted_address``."""
    address = trim(text)
    if address.startswith('"'):
        local, is_quoted, domain = address[1:].partition('"@')
        if is_quoted and _needs_quotes(local):
            return f"{local}@{domain}"
    return address


def _needs_quotes(local: str) -> bool:
    return local.endswith(".") or ".." in local


def _is_local_part(local: str) -> bool:
    if not 1 <= len(local.encode()) <= 64 or local[0] == ".":
        return False
    return all(_is_word(each) or each in _LOCAL_SIGNS for each in local)


def _is_word(character: str) -> bool:
    return unicodedata.category(character)[0] in "LMN"


def _is_domain(domain: str) -> bool:
    # UTS 46 reads these as full stops.
    labels = _IDEOGRAPHIC_STOPS.sub(".", domain).split(".")
    top = labels[-1]
    # UTS 46 reads superscript and circled digits as digits.
    numeric = top.isdigit() or (top.isascii() and len(top) < 2)
    return len(labels) > 1 and not numeric and all(map(_is_label, labels))


def _is_label(label: str) -> bool:
    if not 1 <= len(label) <= 63 or label[0] == "-" or label[-1] == "-":
        return False
    if label[:4].lower() == "xn--":
        punycode = label[4:].lower()
        try:
            decoded = punycode.encode("ascii").decode("punycode")
            if decoded.isascii() or decoded.encode("punycode").decode("ascii") != punycode:
                return False
        except ValueError:
            return False
    return all(_is_word(each) or each in _DOMAIN_SIGNS for each in label)


# URLs

_MAX_URL: Final = 2048
_URL_RULE: Final = f"must be a URL of at most {_MAX_URL} characters without spaces and backslashes"
# A URL in a header is not folded, and a line has at most 998 characters.
_MAX_HEADER_URL: Final = 900
# Plain http is only for the links of a site on this machine, such as that of "notify up".
_HEADER_URL: Final = re.compile(
    r"(?:https://|http://(?:127\.0\.0\.1|localhost):[0-9]+/)[!#-;=?-\[\]_a-z~]+"
)


def url_problem(recipient: str) -> str | None:
    """Returns the validation error for a webhook's URL, or None."""
    if len(recipient) > _MAX_URL:
        return _URL_RULE
    if problem := _invisible_problem(recipient):
        return problem
    try:
        parts = urlsplit(recipient)
        port_ok = parts.port is None or parts.port > 0
    except ValueError:
        return "must be a URL like https://example.com/hook"
    if parts.scheme not in ("http", "https") or not parts.hostname or not port_ok:
        return "must be a URL like https://example.com/hook"
    if re.search(r"[\s\\]", recipient):
        return _URL_RULE
    if parts.username is not None or "#" in recipient:
        return "must be a URL without user name and fragment"
    return None


def unsubscribe_problem(url: str) -> str | None:
    """Returns the validation error for an unsubscribe URL (RFC 8058), or None."""
    # In an email header, "=?" would begin an encoded word (RFC 2047).
    if len(url) > _MAX_HEADER_URL or not _HEADER_URL.fullmatch(url) or "=?" in url:
        return (
            f"must be an https URL of at most {_MAX_HEADER_URL} characters, percent-encoded,"
            " without '=?'"
        )
    return url_problem(url)


# People's ids

MAX_PERSON_ID: Final = 128
_EARLIER_PERSON_ID: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.:@|+=~-]{0,127}")
# Control characters, including line separators and the marks that reorder the text around them.
_CONTROL: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]")
_SURROGATE: Final = re.compile(r"[\ud800-\udfff]")
# Variation selectors and tags are invisible, but part of the emoji or ideograph before them.
_MODIFIERS: Final = re.compile(r"(?<=[^\x00-\x7f])[\ufe00-\ufe0f\U000e0020-\U000e007f]+$")


def person_id_problem(id: str) -> str | None:
    """Returns the validation error for a person's id, or None. The error never quotes the id."""
    if not 0 < len(id) <= MAX_PERSON_ID:
        return f"must be a person's id of 1 to {MAX_PERSON_ID} characters"
    if id in (".", ".."):
        return "must be a person's id other than '.' and '..', which no URL can hold"
    if not id.isprintable():
        if _CONTROL.search(id):
            return "must be a person's id without control characters or line breaks"
        if _SURROGATE.search(id):
            return "must be a person's id in valid Unicode, without an unpaired surrogate"
    # An id with an invisible character at either end looks like another person's id, and would be
    # taken for that id after trimming.
    if trim(id) != id and trim(stem := _MODIFIERS.sub("", id)) != stem:
        return "must be a person's id without a space or an invisible character at either end"
    return None


def person_id_text(id: Any) -> Any:
    """Converts an integer id to text. Any other value is returned as it is, to be checked."""
    is_integer = isinstance(id, int) and not isinstance(id, bool)
    return f"{id:d}" if is_integer and abs(id) < 10**MAX_PERSON_ID else id


def is_earlier_person_id(text: str) -> bool:
    """Whether a text has the narrower syntax of ids in release 0.3, which stored data may have."""
    return _EARLIER_PERSON_ID.fullmatch(text) is not None


def without_padding(id: str) -> str:
    """Removes the white space around an id, if the rest has the syntax of ids in release 0.3.

    That release accepted such a padded id as a recipient, and no person has the padded text as
    their id. Any other text is returned as it is.
    """
    bare = trim(id)
    return bare if bare != id and is_earlier_person_id(bare) else id
