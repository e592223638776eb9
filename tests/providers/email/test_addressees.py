"""Erasing a person from the To and Cc of a finished email."""

from contextlib import closing
from datetime import timedelta

import pytest

from notify.core.deadletter import from_envelope
from notify.core.message import Envelope
from notify.core.outcomes import Reason
from notify.formats.recipients import hash_recipient
from notify.formats.recipients.addressees import without_addressee
from notify.stores.archive import DeadLetterStore, PrivacyStore, erasing
from notify.stores.archive.erasing_copies import copy_keys, letter_without_copy
from tests.support.archive.dead_letters import NOW
from tests.support.providers.finished_emails import finished

pytestmark = pytest.mark.essential

KEYS = [hash_recipient("email", "mary@bücher.example")]
MARY = "mary@xn--bcher-kva.example"


@pytest.mark.parametrize(
    ("given", "kept"),
    [
        (f"To: {MARY}\n", ""),
        ("cc: MARY@bücher.example\nTo: a@b.c\n", "To: a@b.c\n"),
        (f'To: "Shelley, M: \\"x\\"" <{MARY}>, a@b.c\n', "To: a@b.c\n"),
        (f"To: a@b.c,\n =?utf-8?q?M=C3=A4ry?=\n <{MARY}>\n", "To: a@b.c\n"),
        (f"To: a@b.c,\n {MARY} (Mary, at home), d@b.c\n", "To: a@b.c,\n  d@b.c\n"),
        (f"To: Team: a@b.c, {MARY};, d@b.c\n", "To: Team: a@b.c;, d@b.c\n"),
        (f"To: Team: {MARY};\n", "To: Team:;\n"),
        (f'To: "unclosed <{MARY}>, {MARY}, a@b.c\n', "To: a@b.c\n"),
        (f"To: rose{MARY}, {MARY}.org\n", f"To: rose{MARY}, {MARY}.org\n"),
    ],
)
def test_only_the_persons_entries_are_removed(given, kept):
    rest = f"Subject: Hi\n\nTo: {MARY}\n"
    assert without_addressee(finished(given + rest).mime, KEYS) == finished(kept + rest).mime


@pytest.mark.parametrize("message", ["7", '["a"]', '"To: \\u20ac <a@b.c>\\r\\n"', '"To: a"'])
def test_a_foreign_publishers_letter_may_hold_anything(message):
    assert letter_without_copy(f'{{"mime":{message}}}', KEYS) is None
    assert copy_keys({"mime": message * 100_000}) == ()


def test_a_restore_erases_again_in_letters_up_to_the_erasure(archive_url, monkeypatch):
    monkeypatch.setattr(erasing, "_PAGE_CHARACTERS", 1)
    times = [NOW, NOW, NOW + timedelta(days=1)]
    emails = [finished(f"To: a@b.c, {MARY}\n\nHi\n", id=f"n-{each}") for each in range(3)]
    with closing(DeadLetterStore(archive_url)) as letters:
        letters.create()
        for email, at in zip(emails, times, strict=True):
            letters.add([from_envelope(Envelope(notification=email), Reason.REFUSED, "", (), at)])
        privacy = PrivacyStore(letters)
        (head,) = privacy.heads(0)
        assert KEYS[0] in head.keys
        assert (privacy.erase_copies(KEYS, NOW), privacy.erase_copies(KEYS, NOW)) == (2, 0)
        stored = [letters.get(each.id)[0].letter.notification["mime"] for each in emails]
    assert [MARY in each for each in stored] == [False, False, True]
