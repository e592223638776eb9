"""The filters that write dates, numbers, amounts and plurals for a language and a time zone.

Babel takes a while to import, so it is loaded only when a language or a named style needs it.
"""

import re
from collections.abc import Callable, Mapping
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import date, datetime, tzinfo
from decimal import ROUND_HALF_UP, Decimal
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final

from jinja2 import TemplateRuntimeError, pass_context
from jinja2.runtime import Context

from notify.config.languages import find_locale
from notify.config.zonenames import zone
from notify.templates.links import unmark

if TYPE_CHECKING:
    from babel import Locale

DEFAULT_LANGUAGE: Final = "en"
_STYLES: Final = ("short", "medium", "long", "full")
_PLURAL_FORMS: Final = ("zero", "one", "two", "few", "many", "other")
_DIRECTIVE: Final = re.compile(r"%([-_0^#]?)(.)", re.DOTALL)
# A format may be a value, whose marks are surrogates, which strftime refuses.
_UNMARKED: Final = re.compile("[^\ud800-\udfff]+")
# The directives of strftime that write words, as Unicode date patterns.
_WORDS: Final = {"A": "EEEE", "a": "EEE", "B": "MMMM", "b": "MMM", "h": "MMM", "p": "a"}
# Formats use typographic characters, each of which would more than double the cost of an SMS.
_FOR_SMS: Final = str.maketrans("\u00a0\u2009\u202f\u2019\u2212", "   '-")


@dataclass(frozen=True, kw_only=True, slots=True)
class FormatOptions:
    """How one rendering writes its values."""

    language: str | None = None
    zone: tzinfo | None = None
    sms: bool = False
    numbers_as_text: bool = False


OPTIONS: Final = ContextVar[FormatOptions]("format_options")
"""Set during a rendering. Imported macros do not see a template's context, but they see this."""


@lru_cache(maxsize=512)
def text_direction(language: str | None) -> str:
    """The value for HTML's ``dir``: "ltr" or "rtl"."""
    locale = find_locale(language) if language else None
    return locale.text_direction if locale else "ltr"


def _locale() -> "Locale":
    locale = find_locale(OPTIONS.get().language or DEFAULT_LANGUAGE)
    locale = locale or find_locale(DEFAULT_LANGUAGE)
    assert locale is not None
    return locale


def _for_channel(text: str) -> str:
    return text.translate(_FOR_SMS) if OPTIONS.get().sms else text


def _in_zone(value: datetime, timezone: str | None, filter_name: str) -> datetime:
    """Converts to the zone that the template names, or to the recipient's, or not at all."""
    try:
        tz = OPTIONS.get().zone if timezone is None else zone(unmark(timezone))
    except ValueError as error:
        raise TemplateRuntimeError(f"{filter_name}: the time zone {error}") from None
    return value if tz is None else value.astimezone(tz)


def _format_date(
    value: Any, format: str | None = None, timezone: str | None = None, *, zone: str | None = None
) -> str:
    """``{{ at|date("long") }}``, or with strftime's codes: ``{{ at|date("%A %H:%M") }}``.

    Templates of 0.1 have ``zone`` in place of ``timezone``.
    """
    if not isinstance(value, date):
        raise TemplateRuntimeError("date: the value must be a date or a datetime")
    if isinstance(value, datetime):
        value = _in_zone(value, timezone if zone is None else zone, "date")
    if format is None:
        format = "medium" if OPTIONS.get().language else "%Y-%m-%d"
    if format not in _STYLES:
        return _strftime(value, format)
    from babel.dates import format_date

    return _for_channel(format_date(value, format, _locale()))


def _format_time(value: Any, format: str = "short", timezone: str | None = None) -> str:
    """The time of day: ``{{ at|time }}`` is 17:00 in German and 5:00 PM in English."""
    if not isinstance(value, datetime):
        raise TemplateRuntimeError("time: the value must be a datetime")
    value = _in_zone(value, timezone, "time")
    if format not in _STYLES:
        return _strftime(value, format)
    from babel.dates import format_time

    return _for_channel(format_time(value, format, locale=_locale()))


def _strftime(value: date, format: str) -> str:
    """Like ``strftime``, with the names of days and months in the rendering's language."""
    if OPTIONS.get().language is not None:
        format = _with_words(value, format)
    return _UNMARKED.sub(lambda match: value.strftime(match[0]), format)


def _with_words(value: date, format: str) -> str:
    """Replaces the directives that depend on the language by their text."""
    from babel.dates import format_date, format_datetime, format_time

    locale = _locale()
    moment = value if isinstance(value, datetime) else datetime.fromisoformat(value.isoformat())
    has_day = any(code in "de" for _, code in _DIRECTIVE.findall(format))

    def translate(match: re.Match[str]) -> str:
        flag, code = match.groups()
        if code in _WORDS:
            # Many languages inflect a month that goes with a day: "март", but "1 марта".
            pattern = _WORDS[code] if has_day else _WORDS[code].replace("M", "L")
            text = format_datetime(moment, pattern, locale=locale)
        elif code in "xXc":
            formatter: Any = {"x": format_date, "X": format_time, "c": format_datetime}[code]
            text = formatter(moment, "short" if code == "x" else "medium", locale=locale)
        else:
            return match[0]
        return _for_channel(text.upper() if flag == "^" else text).replace("%", "%%")

    return _DIRECTIVE.sub(translate, format)


def _check_number(value: Any, filter_name: str) -> Decimal:
    if isinstance(value, bool) or not isinstance(value, int | Decimal):
        raise TemplateRuntimeError(f"{filter_name}: the value must be an integer or a number")
    return Decimal(value)


def _rounded(value: Decimal, decimals: int) -> Decimal:
    """Rounds half up, as invoices do. Adding 0 removes the sign of a negative zero."""
    return value.quantize(Decimal(1).scaleb(-decimals), ROUND_HALF_UP) + 0


def _format_number(
    value: Any, decimals: int = 0, point: str | None = None, thousands: str | None = None
) -> str:
    """``{{ total|number(2) }}`` is 1.234,50 in German, and so is ``number(2, ",", ".")``."""
    rounded = _rounded(_check_number(value, "number"), decimals)
    if OPTIONS.get().language is None or point is not None or thousands:
        separators = {ord(","): thousands or "", ord("."): "." if point is None else point}
        return f"{rounded:,f}".translate(separators)
    from babel.numbers import parse_pattern

    locale = _locale()
    # The locale's pattern says how digits are grouped, as in the Indian 12,34,567.
    whole = locale.decimal_formats[None].pattern.partition(".")[0]
    pattern = parse_pattern(f"{whole}.{'0' * decimals}" if decimals > 0 else whole)
    return _for_channel(pattern.apply(rounded, locale, group_separator=thousands is None))


def _format_currency(value: Any, code: Any) -> str:
    """``{{ total|currency("EUR") }}`` is 1.234,50 € in German and €1,234.50 in English."""
    from babel.numbers import format_currency, get_currency_precision, is_currency

    amount = _check_number(value, "currency")
    if not isinstance(code, str) or not is_currency(code := code.upper()):
        raise TemplateRuntimeError('currency: needs an ISO 4217 code such as "EUR"')
    rounded = _rounded(amount, get_currency_precision(code))
    return _for_channel(format_currency(rounded, code, locale=_locale()))


def _choose_plural(value: Any, **forms: Any) -> Any:
    """``{{ n|plural(one="item", other="items") }}``. ``other`` stands in for a missing form."""
    number = _check_number(value, "plural")
    if "other" not in forms or not forms.keys() <= set(_PLURAL_FORMS):
        names = ", ".join(_PLURAL_FORMS)
        raise TemplateRuntimeError(f'plural: needs other="…", and its forms are {names}')
    return forms.get(_locale().plural_form(number), forms["other"])


def _at_render_time(function: Callable[..., Any]) -> Callable[..., Any]:
    """Keeps Jinja2 from applying a filter to a constant when it compiles a file."""

    @pass_context
    def apply(_context: Context, /, *arguments: Any, **keywords: Any) -> Any:
        return function(*arguments, **keywords)

    return apply


FORMAT_FILTERS: Final[Mapping[str, Callable[..., Any]]] = {
    "currency": _at_render_time(_format_currency),
    "date": _at_render_time(_format_date),
    "number": _at_render_time(_format_number),
    "plural": _at_render_time(_choose_plural),
    "time": _at_render_time(_format_time),
}
