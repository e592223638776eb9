"""Texts from outside are normalized in linear time."""

import unicodedata
from itertools import groupby

import pytest

from notify.config.users import hash_password
from notify.core.directory.keywords import find_keyword
from notify.core.text.normal_forms import normalized
from notify.operations.privacy.subject import parse_person

NORMALIZE = unicodedata.normalize


@pytest.fixture
def runs(monkeypatch):
    """The lengths of the runs of marks that Python has sorted, which takes quadratic time."""
    lengths = []

    def measuring(form, text):
        marks = map(bool, map(unicodedata.combining, NORMALIZE("NFKD", text)))
        lengths.extend(len([*run]) for is_mark, run in groupby(marks) if is_mark)
        return NORMALIZE(form, text)

    monkeypatch.setattr(unicodedata, "normalize", measuring)
    return lengths


def test_no_character_makes_a_long_run(runs):
    for each in map(chr, range(0x20000)):
        if unicodedata.combining(NORMALIZE("NFKD", each)[0]):
            normalized("NFKD", each * 100)
    assert max(runs) < 100


@pytest.mark.heavy
@pytest.mark.parametrize("marks", ["\u0301\u0316", "\u0651\u064b", "\u0f73\u0f71", "\u0344\uff9e"])
def test_keywords_passwords_and_privacy_searches_sort_only_short_runs(runs, marks):
    text, subject = "a" + marks[0] * 500 + marks[1] * 500, parse_person("zoë@example.com")
    assert find_keyword(text, ["STOP"], ["START"]) is None
    hash_password(text)
    assert subject.is_in(f"{text} zoe\u0308@example.com")
    assert subject.without(f"{text} zoe\u0308@example.com").endswith(" [erased]")
    assert max(runs) < 100


@pytest.mark.parametrize("word", ["Việt", "한국어", "がぎぐ", "ᾄδω", "йё", "❤️", "ொ"])
def test_long_texts_without_spaces_are_normalized_exactly(word):
    text = NORMALIZE("NFD", word * 300)
    assert normalized("NFC", text) == NORMALIZE("NFC", text)
