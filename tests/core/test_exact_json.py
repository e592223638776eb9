"""JSON is written as it was read, and hashes as it did in earlier releases."""

import json
import pickle
from copy import deepcopy

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from notify import InvalidNotification, Notification
from notify.core.notification import check_size
from notify.core.text.exact_json import ascii_json
from notify.core.text.untrusted_json import read_json

NUMBERS = st.from_regex(r"-?[1-9][0-9]{0,20}(\.[0-9]{1,20})?([eE][-+]?[0-9]{1,2})?", fullmatch=True)
STRINGS = st.text('1.5e"\\é', max_size=6).map(json.dumps)
TEXTS = st.recursive(
    NUMBERS | STRINGS | st.sampled_from(["true", "null", "1.5", "1.50", "1e-400"]),
    lambda inner: (
        st.lists(inner).map(lambda items: f"[{','.join(items)}]")
        | st.dictionaries(STRINGS, inner).map(lambda d: f"{{{','.join(map(':'.join, d.items()))}}}")
    ),
    max_leaves=10,
)


def webhook(data):
    return Notification(channel="webhook", recipient="https://example.com/", data=[data])


@settings(derandomize=True, deadline=None)
@given(TEXTS)
def test_any_text_comes_back_and_keeps_the_hash_of_its_floats(text):
    value = read_json(text)
    assert ascii_json(pickle.loads(pickle.dumps(deepcopy(value)))) == text
    assert webhook(value).content_hash == webhook(json.loads(text)).content_hash


def test_every_digit_counts_towards_the_size():
    with pytest.raises(InvalidNotification, match="at most 5000"):
        check_size(webhook(read_json("1." + "0" * 5000)), 5000)
