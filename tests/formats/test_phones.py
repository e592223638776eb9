"""Phone numbers as people write them."""

import random

import phonenumbers
import pytest
from hypothesis import given
from hypothesis import strategies as st
from phonenumbers import PhoneNumberFormat, PhoneNumberType

from notify.core.notification import Notification
from notify.errors import InvalidNotification
from notify.formats.recipients import Phone, in_e164, is_region, normalise_phone

GERMAN = "+491701234567"

# What is written in Germany, each the same number.
WRITTEN = [
    "0170 1234567",
    "(0170) 123-4567",
    "0170/1234567",
    "0170.123.45.67",
    "  0170 1234567\t\n",
    "1701234567",
    "0049 170 1234567",
    "+491701234567",
    "+49 170 1234567",
    "(+49) 170 1234567",
    "+49 (0)170 1234567",
    "+49 0170 1234567",
    # Copied out of documents, web pages and address books.
    "0170\u00a0123\u202f45\u200967",
    "0170\u200b123\u200c45\u206067",
    "\u202a+49 170 1234567\u202c",
    "\u200e+49\u00ad170\u2011123\u20134567",
    "\ufeff+49 170 1234567",
    "\u2066+49 170 123\u22124567\u2069",
    # Other digits.
    "\uff10\uff11\uff17\uff10\u3000\uff11\uff12\uff13\uff0d\uff14\uff15\uff16\uff17",
    "\uff0b\uff14\uff19\uff08\uff10\uff09\uff11\uff17\uff10\uff0f\uff11\uff12\uff13\uff14\uff15\uff16\uff17",
    "+\u0664\u0669\u0661\u0667\u0660\u0661\u0662\u0663\u0664\u0665\u0666\u0667",
    # What a spreadsheet makes of it that takes it for a number, or is kept from doing so.
    "1701234567.0",
    "1701234567.000000",
    "1701234567,00",
    "1,701,234,567",
    "1,701,234,567.00",
    "1.701.234.567,0",
    "1\u202f701\u202f234\u202f567,00",
    "1'701'234'567",
    "+491701234567.0",
    "'0170 1234567",
    "\u2019+491701234567",
    '"+491701234567"',
    '="+491701234567"',
    "=+491701234567",
    # Links, and the zero that is dialled at home.
    "tel:+49-170-1234567",
    "TEL:0170 1234567",
    "(0)170 1234567",
    "0049 (0)170 1234567",
    "+49 ( 0 ) 170 / 1234567",
    "0049170/1234567",
]

# text, region, E.164
ELSEWHERE = [
    ("(202) 555-0123", "US", "+12025550123"),
    ("1 202 555 0123", "US", "+12025550123"),
    ("011 49 170 1234567", "US", GERMAN),
    ("8 (912) 345-67-89", "RU", "+79123456789"),
    ("01 23 45 67 89", "FR", "+33123456789"),
    ("33612345678", "FR", "+33612345678"),
    ("+33 (0)6 12 34 56 78", None, "+33612345678"),
    ("138 0013 8000", "CN", "+8613800138000"),
    ("090-1234-5678", "JP", "+819012345678"),
    ("090\u30fc1234\u30fc5678", "JP", "+819012345678"),
    # A spreadsheet dropped the zero. With a plus, these digits would be a number in the USA.
    ("15123456789", "DE", "+4915123456789"),
    # In Italy the zero belongs to the number.
    ("06 1234 5678", "IT", "+390612345678"),
    ("+39 06 1234 5678", None, "+390612345678"),
    # A mobile in Argentina, as dialled there and as dialled from abroad.
    ("011 15 1234-5678", "AR", "+5491112345678"),
    # Short, and still all there is to a number there.
    ("221234", "GL", "+299221234"),
    ("+80012345678", "DE", "+80012345678"),
    ("55 1732 9563", "MX", "+525517329563"),
    ("+39 (0)6 1234 5678", None, "+390612345678"),
    # There is no zero to dial, but people from elsewhere write it.
    ("+48 (0) 512 345 678", None, "+48512345678"),
]

LIKE = "must be a phone number like"
CODE = "must be a phone number with its country code"
ROUNDED = "has lost digits: a spreadsheet took it for a number"
DECIMALS = "has decimal places"
TWO = "may be two phone numbers"
SHORT = "is too short for a phone number; short codes cannot be reached"
EXTENSION = "must not have an extension"
LETTERS = "must not have letters"
TWO_WAYS = "can be read in two ways"

# text, region, and how the problem begins
REFUSED = [
    ("", "DE", LIKE),
    (" \u200b ", "DE", LIKE),
    ("+", "DE", LIKE),
    ("-", "DE", LIKE),
    ("0", "DE", LIKE),
    ("++491711234567", "DE", LIKE),
    ("+491701234567, +491701234568", "DE", LIKE),
    ("0170 1234567; 0171 1234567", "DE", LIKE),
    ("0170 1234567\n0171 1234567", "DE", TWO),
    ("0301234 0305678", "DE", TWO),
    ("030 1234/030 5678", "DE", TWO),
    ("0170 1/2", "DE", TWO),
    ("0170 1234567/8", "DE", TWO),
    ("030 12345-67/68", "DE", TWO),
    # Each digit may be one of the number, or not.
    ("0170 1234506.0", "DE", DECIMALS),
    ("1 701 234 506.00", "DE", DECIMALS),
    ("1701234506.5", "DE", DECIMALS),
    ("491701234506.00", "DE", TWO_WAYS),
    ("+39 (0)31 234567", None, TWO_WAYS),
    ("4.91701E+11", "DE", ROUNDED),
    ("4,91701e+11", "DE", ROUNDED),
    # It is displayed as 0170 1234567.
    ("\u202e7654321 0710", "DE", LIKE),
    ("0170 1234567\u00b2", "DE", LIKE),
    ("*49#", "DE", LIKE),
    ("0170 1234567", None, CODE),
    ("0049 170 1234567", None, CODE),
    ("491711234567", None, CODE),
    # A spreadsheet dropped the plus; in Germany +49 491 701234567 is another number.
    ("491701234567", "DE", TWO_WAYS),
    # So it did with foreign numbers, whose digits are no mobile number of the default region.
    ("447723456789", "DE", TWO_WAYS),
    ("436641234567", "DE", TWO_WAYS),
    ("41791234567", "DE", TWO_WAYS),
    ("33612345678", "DE", TWO_WAYS),
    ("48512345678", "DE", TWO_WAYS),
    ("8613800138000", "DE", TWO_WAYS),
    ("44 7723 456789", "DE", TWO_WAYS),
    ("447723456789.0", "DE", TWO_WAYS),
    ("491701234567", "AT", TWO_WAYS),
    ("12025550123", "DE", TWO_WAYS),
    ("447723456789", "US", "is too long for a phone number of its country; if it begins with a"),
    ("1-800-FLOWERS", "US", LETTERS),
    ("0170 ABCDEF", "DE", LETTERS),
    ("+49 170 1234567 (mobil)", "DE", LETTERS),
    ("\u0437\u0432\u043e\u043d\u0438", "DE", LETTERS),
    ("+49 30 123456 ext. 5", "DE", EXTENSION),
    ("+49 30 123456, ext. 5", "DE", EXTENSION),
    ("+1 202 555 0123 x4", "DE", EXTENSION),
    ("+1 (202) 555-0123 (x4)", "DE", EXTENSION),
    ("tel:+4930123456;ext=5", "DE", EXTENSION),
    ("+49 30 123456#12", "DE", EXTENSION),
    ("+49 30 123456 (12)", "DE", EXTENSION),
    ("110", "DE", SHORT),
    ("11833", "DE", SHORT),
    ("72345", "DE", SHORT),
    ("911", "US", SHORT),
    ("12345", "US", SHORT),
    ("60060", "GB", SHORT),
    ("95588", "CN", SHORT),
    ("+960123456", "DE", SHORT),
    ("00", "DE", SHORT),
    ("555 0123", "US", "must have its area code"),
    # What comes of it would be read as yet another number.
    ("+49 00 170 1234567", "DE", "has a national dialling prefix after its country code"),
    ("+971 0 052 776 1664", None, "has a national dialling prefix after its country code"),
    ("+999123456", "DE", "has a country code that does not exist"),
    ("+0491701234567", "DE", "has a country code that does not exist"),
    ("0170 123456789012345", "DE", "is too long"),
    ("+49 170 12345678901", "DE", "is too long"),
    ("+49170" + "1" * 300, "DE", "is too long"),
    ("+5218001234567", None, "is too long for a phone number of its country"),
    ("+52155173295630", None, "is too long for a phone number of its country"),
    # A mobile of Mexico with its former 1, or a number of the US without its plus.
    ("1 55 1732 9563", "MX", "is too long for a phone number of its country"),
]


@pytest.mark.parametrize("text", WRITTEN)
def test_however_it_is_written(text: str) -> None:
    phone = normalise_phone(text, "DE")
    assert (phone.number, phone.region, phone.kind) == (GERMAN, "DE", "mobile")


@pytest.mark.parametrize(("text", "region", "number"), ELSEWHERE)
def test_in_other_countries(text: str, region: str | None, number: str) -> None:
    assert normalise_phone(text, region).number == number


@pytest.mark.parametrize(("text", "region", "problem"), REFUSED)
def test_what_is_refused_and_why(text: str, region: str | None, problem: str) -> None:
    with pytest.raises(InvalidNotification) as caught:
        normalise_phone(text, region)
    assert caught.value.field == "recipient"
    assert caught.value.problem.startswith(problem)
    assert caught.value.__cause__ is None
    digits = "".join(filter(str.isdigit, text))
    assert len(digits) < 3 or digits not in str(caught.value)


@given(st.from_regex(r"\+(1|44|49|61|971|358)0{0,3}[0-9]{5,11}", fullmatch=True))
def test_what_was_read_once_is_read_as_the_same(text: str) -> None:
    try:
        number = normalise_phone(text).number
    except InvalidNotification:
        return
    assert normalise_phone(number).number == number


def test_possible_is_the_gate_and_valid_a_warning() -> None:
    new_range = normalise_phone("+1 555 000 0001")
    assert (new_range.number, new_range.region, new_range.valid) == ("+15550000001", "", False)
    assert "not in a known range" in new_range.warning
    landline = normalise_phone("+49 30 1234567")
    assert (landline.kind, landline.valid) == ("fixed line", True)
    assert landline.warning == "is not a mobile number (fixed line): SMS may not arrive"
    assert normalise_phone("+1 202 555 0123").warning == ""
    assert normalise_phone(GERMAN).warning == ""


def test_regions() -> None:
    assert is_region("DE")
    assert is_region("GL")
    assert [code for code in ("de", "UK", "001", "", "ZZ", "DEU") if is_region(code)] == []


@pytest.mark.heavy
@pytest.mark.parametrize("region", sorted(phonenumbers.SUPPORTED_REGIONS))
def test_every_country_s_mobile_numbers(region: str) -> None:
    example = phonenumbers.example_number_for_type(region, PhoneNumberType.MOBILE)
    if example is None:  # there are none, or none is known
        example = phonenumbers.example_number(region)
    assert example is not None
    number = phonenumbers.format_number(example, PhoneNumberFormat.E164)
    at_home = phonenumbers.format_number(example, PhoneNumberFormat.NATIONAL)
    abroad = phonenumbers.format_number(example, PhoneNumberFormat.INTERNATIONAL)
    found = normalise_phone(number)
    assert found == normalise_phone(at_home, region) == normalise_phone(abroad, "US")
    assert found.number == number
    assert found.valid
    assert Notification(channel="sms", recipient=found.number, body="x").recipient == number
    # A column of numbers, as it is exported: it is the same one, or none at all.
    digits = str(int("".join(filter(str.isdigit, at_home))))
    for column in (digits, number.removeprefix("+")):
        assert read_or_refused(f"{column}.0", region) == read_or_refused(column, region)
    assert read_or_refused(f"+{found.number[1:]}.0", region) == number
    written = f"+{example.country_code} (0) {number.removeprefix(f'+{example.country_code}')}"
    assert read_or_refused(written, region) in (number, None)


def read_or_refused(text: str, region: str) -> str | None:
    try:
        return normalise_phone(text, region).number
    except InvalidNotification:
        return None


SIGNS = st.sampled_from([*"+0123456789 ()-./x#;,\u00a0\u200b\u202a\uff0b\uff11\u0661\u2013"])
REGIONS = st.sampled_from([None, "DE", "US", "IT", "AR", "MX", "CN", "GL"])


@given(st.text(SIGNS | st.characters(), max_size=80), REGIONS)
def test_any_text_is_a_number_or_refused(text: str, region: str | None) -> None:
    try:
        found = normalise_phone(text, region)
    except InvalidNotification:
        return
    assert Notification(channel="sms", recipient=found.number, body="x").recipient == found.number
    assert normalise_phone(found.number, region) == found
    assert normalise_phone(found.number) == found


@given(st.from_regex(r"\+[1-9][0-9]{6,14}", fullmatch=True))
def test_a_number_in_e164_stays_that_country_s(text: str) -> None:
    try:
        found = normalise_phone(text)
    except InvalidNotification:
        return
    assert found == normalise_phone(text, "US")
    assert text.startswith(found.number[:2])


def test_a_phone_is_a_plain_value() -> None:
    assert normalise_phone("0170 1234567", "DE") == Phone(number=GERMAN, region="DE", kind="mobile")
    assert in_e164("0170 1234567", "DE") == GERMAN


def reading_of(text):
    try:
        return in_e164(text), normalise_phone(text)
    except InvalidNotification as error:
        return error.problem


def test_a_number_in_e164_is_read_like_the_same_number_with_a_space():
    """Only the second is parsed by the library. The variants have prefixes and other lengths."""
    rng, accepted = random.Random(1), 0
    for code in range(1, 1000):
        regions = phonenumbers.COUNTRY_CODE_TO_REGION_CODE.get(code, ())
        examples = [phonenumbers.example_number(each) for each in regions]
        numbers = [phonenumbers.national_significant_number(each) for each in examples if each]
        prefixes = ("", "0", "1", "8", "9", "15", "80", "06", "90")
        numbers = [prefix + each for each in numbers for prefix in prefixes]
        lengths = range(4, 14) if regions else (9,)
        numbers += ["".join(rng.choices("0123456789", k=length)) for length in lengths]
        for number in numbers:
            read = reading_of(f"+{code}{number}")
            assert read == reading_of(f"+{code} {number}"), (code, number)
            accepted += not isinstance(read, str)
    assert accepted > 1000
