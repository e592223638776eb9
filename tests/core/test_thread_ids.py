"""A thread's headers are accepted as mail programs write them."""

from email import message_from_string

import pytest

from notify import InvalidNotification, Notification


def stored(headers):
    content = {"subject": "Re: Hi", "body": "Hello", "headers": headers}
    return Notification(channel="email", recipient="ada@example.com", **content).headers


@pytest.mark.parametrize("name", ["References", "in-reply-to"])
@pytest.mark.parametrize(
    ("value", "ids"),
    [
        *((empty, None) for empty in (None, "", " ", "\r\n", "<>")),
        ("1@a.org", "<1@a.org>"),
        ("1@a.org, <2@a.org>; 3@a.org", "<1@a.org> <2@a.org> <3@a.org>"),
        ("<1@a.org><2@a.org>", "<1@a.org> <2@a.org>"),
        ('<1@a.org> (Zoë\'s message of "Mon, 1 Mar\r\n\t09:00 (CET)")', "<1@a.org>"),
        ("<1@a.org> (message from Ada <ada@a.org>)", "<1@a.org>"),
        ("1@a.org (added by postmaster@a.org)", "<1@a.org>"),
        ("<1@a.org>; from ada@a.org on Mon, Mar 01", "<1@a.org>"),
        ('Your message of "Mon, 1 Mar" <1@a.org>', "<1@a.org>"),
        ("<1@a.\r\n org>", "<1@a.org>"),
        ("<1@a.org> <2@a.o <3@a.org> <4@", "<1@a.org> <3@a.org>"),
        ("<<1@a.org>>", "<1@a.org>"),
        ('<"1(a),b"@[10.0.0.1]>', '<"1(a),b"@[10.0.0.1]>'),
    ],
)
def test_ids_are_repaired(name, value, ids):
    assert stored({name: value}).get(name) == ids


@pytest.mark.parametrize("count", [102, 1000])
def test_a_long_thread_keeps_its_first_and_newest_ids(count):
    ids = [f"<{number:064}@example.org>" for number in range(count)]
    assert stored({"References": "\r\n ".join(ids)})["References"].split() == ids[:1] + ids[-100:]


def test_headers_can_be_copied_from_a_parsed_email():
    received = message_from_string("Thread-Topic: A long\n subject\nThread-Index:\n AQHa\n\n")
    copied = {name: received[name] for name in ("References", "Thread-Topic", "Thread-Index")}
    assert stored(copied) == {"Thread-Topic": "A long subject", "Thread-Index": "AQHa"}


@pytest.mark.parametrize(
    ("value", "problem"),
    [
        ("order 7", "message ids"),
        ("<1@a.org>\r\nBcc: <b@a.org>", "message ids"),
        ("(" * 90_000, "message ids"),
        ("<1@a.org> " * 10_001, "at most 100000 characters"),
    ],
    ids=range(4),
)
def test_other_text_is_refused(value, problem):
    with pytest.raises(InvalidNotification, match=problem):
        stored({"References": value})
