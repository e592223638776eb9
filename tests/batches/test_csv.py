"""CSV files: what a good one becomes, and where a bad one is wrong."""

import io
from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from notify.batches.recipient_file import csv_rows
from notify.core.notification import Notification
from notify.errors import InvalidInput

HEAD = "channel,recipient,body\n"


def read(text: str) -> list[Notification]:
    found = []
    for row in csv_rows(io.StringIO(text, newline=""), "people.csv", "batch"):
        if row.notification is None:
            raise row.error("people.csv")
        found.append(row.notification)
    return found


def problem(text: str) -> str:
    with pytest.raises(InvalidInput) as refused:
        read(text)
    return str(refused.value)


def test_every_column_and_many_scripts() -> None:
    rows = read(
        "id,channel,recipient,priority,subject,body,html,data,expires_at,label.order,label.shop\n"
        "a-1,sms,+491701234567,urgent,,【紧急】您的订单已发货,,,2027-03-01T09:00:00+01:00,7,Köln\n"
        ',email,ada@example.com,,رمزك,"Zwei\nZeilen, mit ""Zitat"" 👩🏽‍💻",<p>ё</p>,,,,\n'
        "\n"
        ',webhook,https://example.com/hook,normal,,,,"{""n"": [1, null]}",,8,\n'
    )
    assert [row.id for row in rows] == ["a-1", "batch:3", "batch:6"]
    assert [row.channel for row in rows] == ["sms", "email", "webhook"]
    assert [row.priority for row in rows] == ["urgent", "normal", "normal"]
    assert rows[0].body == "【紧急】您的订单已发货"
    assert rows[0].expires_at == datetime(2027, 3, 1, 8, tzinfo=UTC)
    assert rows[1].subject == "رمزك"
    assert rows[1].body == 'Zwei\nZeilen, mit "Zitat" 👩🏽‍💻'
    assert rows[1].html == "<p>ё</p>"
    assert rows[2].data == {"n": [1, None]}
    labels = [dict(row.labels) for row in rows]
    assert labels == [{"order": "7", "shop": "Köln"}, {}, {"order": "8"}]


@pytest.mark.parametrize("text", [HEAD, HEAD.replace("\n", "\r\n"), HEAD.rstrip()])
def test_a_header_alone_is_no_row(text: str) -> None:
    assert read(text) == []


def test_a_byte_order_mark_and_spaces_around_names_do_not_matter() -> None:
    rows = read("\ufeffchannel, recipient ,body\r\nsms,+491701234567,Hi\r\n")
    assert [row.body for row in rows] == ["Hi"]


@pytest.mark.parametrize(
    "text",
    [
        "sep=;\nchannel;recipient;body\nsms;+491701234567;Hi, all\n",
        '\ufeff"sep=;"\r\nchannel;recipient;body\r\nsms;+491701234567;Hi, all\r\n',
        "sep=|\nchannel|recipient|body\nsms|+491701234567|Hi, all\n",
        "SEP=\t\nchannel\trecipient\tbody\nsms\t+491701234567\tHi, all\n",
        'channel,recipient,body,,\nsms,+491701234567,"Hi, all",,\n',
        'channel,recipient,body,,\nsms,+491701234567,"Hi, all"\n',
        ',channel,,recipient,body\n,sms,,+491701234567,"Hi, all"\n',
        'channel,recipient,body\nsms,+491701234567,"Hi, all",,,\n',
        'Channel,RECIPIENT,Body\nSMS,+491701234567,"Hi, all"\n',
        'channel, recipient, body\nsms , +491701234567 , "Hi, all"\n',
        'channel\u00a0,\u200brecipient,body\nsms\u00a0,\u200b+491701234567,"Hi, all"\n',
        'channel,recipient,body\n,,\nsms,+491701234567,"Hi, all"\n,,\n , ,\u00a0\n,,,,\n',
    ],
)
def test_as_spreadsheets_write_it_and_people_edit_it(text: str) -> None:
    (row,) = read(text)
    assert (row.channel, row.recipient, row.body) == ("sms", "+491701234567", "Hi, all")


def test_only_texts_keep_the_blanks_around_them() -> None:
    (row,) = read(
        "channel,recipient,subject,body,Label.Shop,priority\n"
        'email,ada@example.com\u00a0, Hello ,"  - one\n  - two\n", Köln ,Urgent\n'
    )
    assert (row.recipient, row.subject, row.priority) == ("ada@example.com", "Hello", "urgent")
    assert (row.body, dict(row.labels)) == ("  - one\n  - two\n", {"Shop": "Köln"})


def test_the_same_row_has_the_same_id_each_time() -> None:
    text = HEAD + "sms,+491701234567,Hi\n" * 3
    assert [row.id for row in read(text)] == ["batch:2", "batch:3", "batch:4"]
    assert [row.id for row in read(text)] == [row.id for row in read(text)]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", "people.csv: is empty; the first line must name the columns"),
        ("\n", "people.csv: is empty; the first line must name the columns"),
        ("sep=;\nrecipient;colour\n", "people.csv:2: unknown column 'colour'; rename or remove"),
        ("sep=;\n", "people.csv: is empty"),
        (
            ",channel,recipient,body\n0,sms,+491701234567,a\n",
            "people.csv:2: column number 1: has a value, but no name in the header",
        ),
        ("channel,recipient,colour\n", "people.csv:1: unknown column 'colour'; rename or remove"),
        ("+491701234567,sms\n", "people.csv: has no header; one of the first 100 lines"),
        ("channel,body\n", "people.csv:1: column 'recipient' is missing"),
        ("recipient,body\n", "people.csv:1: column 'channel' is missing"),
        ("channel,recipient,body,body\n", "people.csv:1: column 'body' appears twice"),
        ('channel,"recipient\n', "people.csv:1: unexpected end of data"),
        (HEAD + "sms,+491701234567\n", "people.csv:2: has 2 cells, the header has 3"),
        (HEAD + "sms,+491701234567,a,b\n", "people.csv:2: has 4 cells, the header has 3"),
        (HEAD + 'sms,+491701234567,"open\n', "people.csv:2: unexpected end of data"),
        (HEAD + 'sms,+491701234567,"a"b\n', "people.csv:2: ',' expected after '\"'"),
        (HEAD + "fax,+491701234567,a\n", "people.csv:2: column channel: must be one of sms"),
        (HEAD + ",+491701234567,a\n", "people.csv:2: column channel: is missing"),
        (HEAD + "sms,,a\n", "people.csv:2: column recipient: is missing"),
        (HEAD + "sms,0170,a\n", "people.csv:2: column recipient: must be a phone number"),
        (HEAD + "sms,+491701234567,\n", "people.csv:2: column body: is required for sms"),
        (HEAD + "sms,+491701234567,a\x00b\n", "people.csv:2: column body: must not contain NUL"),
        (HEAD + "sms,+491701234567,half \ud83d\n", "people.csv:2: column body: contains an unp"),
        (
            HEAD + 'sms,+491701234567,"two\nlines"\n\nsms,0170,a\n',
            "people.csv:5: column recipient: must be a phone number",
        ),
        (
            "channel,recipient,body,priority\nsms,+491701234567,a,high\n",
            "people.csv:2: column priority: must be one of urgent, normal",
        ),
        (
            "channel,recipient,body,id\nsms,+491701234567,a,a.b\n",
            "people.csv:2: column id: must be 1 to 128",
        ),
        (
            "channel,recipient,body,expires_at\nsms,+491701234567,a,tomorrow\n",
            "people.csv:2: column expires_at: must be an ISO 8601",
        ),
        (
            "channel,recipient,body,expires_at\nsms,+491701234567,a,2027-03-01T09:00:00\n",
            "people.csv:2: column expires_at: must have a UTC offset",
        ),
        (
            "channel,recipient,data\nwebhook,https://example.com,{\n",
            "people.csv:2: column data: is not valid JSON",
        ),
        (
            "channel,recipient,data\nwebhook,https://example.com,NaN\n",
            "people.csv:2: column data: must be a JSON value",
        ),
        (
            "channel,recipient,data\nwebhook,https://example.com," + "[" * 100_000 + "\n",
            "people.csv:2: column data: is not valid JSON",
        ),
        (
            "channel,recipient,body,label.a b\nsms,+491701234567,a,x\n",
            "people.csv:2: column labels: a name has characters",
        ),
        (
            "channel,recipient,body,label.note\nsms,+491701234567,a,\"two\nlines\"\n",
            "people.csv:2: column labels: note must be one line",
        ),
    ],
)  # fmt: skip
def test_what_is_wrong_is_said_with_file_line_and_column(text: str, expected: str) -> None:
    assert problem(text).startswith(expected)


@given(st.text())
def test_any_text_is_read_or_refused_in_one_way(text: str) -> None:
    for start in ("", HEAD, HEAD + "sms,+491701234567,"):
        try:
            rows = read(start + text)
        except InvalidInput as error:
            assert str(error).startswith("people.csv:")
        else:
            assert all(isinstance(row, Notification) for row in rows)


@given(st.text(min_size=8).map(lambda text: f"§{text}"))
def test_no_cell_is_quoted_in_an_error(text: str) -> None:
    cell = text.replace('"', '""')
    message = problem(HEAD + f'sms,"{cell}",Hello\n')
    assert text not in message
