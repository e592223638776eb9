"""What strangers write costs no more than its length: replies, what they quote, values, numbers."""

from collections.abc import Callable
from time import process_time

import pytest
from pydantic import TypeAdapter, ValidationError

from notify.core.notification import Notification
from notify.errors import InvalidNotification
from notify.formats.recipients import normalise_phone
from notify.providers.email.smtp_replies import SmtpStage, readable, refusal
from notify.providers.redaction import excerpt, private_to
from notify.templates.variables import VariableType
from tests.support.plugins.budgets import check_budget

# So long that a search that begins anew at each character takes seconds.
SHORT = 20_000
UNITS = ["a", "a1", "1 ", "aaaaaaaaaaab", "=?", "<", "a.", "client host ", "recipient ", "a@"]


def _refuse(text: str) -> None:
    refusal(SmtpStage.RCPT, 550, text, recipient="aaaa@b.example", subject="aaaaaaaa")
    readable(text)


def _quote(text: str) -> None:
    body = Notification(channel="email", recipient="aaaa@b.example", subject=text[:900], body=text)
    excerpt((text[:1000] + "c" + text).encode(), private_to(body))


def _quote_data(text: str) -> None:
    leaves = [text[start : start + 1500] for start in range(0, len(text), 1500)]
    hook = Notification(channel="webhook", recipient="https://b.example/" + "a" * 900, data=leaves)
    excerpt((text[:1000] + "c" + text).encode(), private_to(hook))


def _fill_in(text: str) -> None:
    of_text = VariableType(type="text", max_length=len(text)).value_type
    try:
        TypeAdapter(of_text).validate_python(text)
    except ValidationError as error:
        assert "link" in str(error)


def _dial(text: str) -> None:
    with pytest.raises(InvalidNotification):
        normalise_phone(text + "!", "DE")


@pytest.mark.heavy
@pytest.mark.budgeted
@pytest.mark.parametrize("unit", UNITS)
@pytest.mark.parametrize("read", [_refuse, _quote, _quote_data, _fill_in, _dial])
def test_four_times_the_text_takes_no_ten_times_as_long(
    read: Callable[[str], None], unit: str
) -> None:
    """Four times as long would be right, sixteen times where each character looks at all others.

    In processor time of this process, so that others on the machine do not matter; the least of
    three, and a millisecond is no time.
    """

    def least(length: int) -> float:
        text = (unit * length)[:length]
        times = []
        for _ in range(3):
            started = process_time()
            read(text)
            times.append(process_time() - started)
        return min(times)

    short, long = least(SHORT), least(4 * SHORT)
    check_budget(long, max(0.001, 10 * short))
