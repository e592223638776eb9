"""Measuring JSON without parsing it gives the same results as Python's parser."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from notify.errors import NotifyError
from notify.web.api.bodies import BodyLimits, RowLimits, parse_body
from notify.web.api.inputs import read_row
from notify.web.api.json_outline import count_values, is_deeper_than, outline_of

STRINGS = st.text('"\\[]{},: aä😀\n', max_size=6)
VALUES = st.recursive(
    st.none() | st.integers() | STRINGS,
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(STRINGS, inner, max_size=4),
    max_leaves=12,
)
# Indentation that moves the value across the boundary between two slices.
PADDING = st.integers(8100, 8192).map(lambda length: b" " * length)
BY_ROWS = BodyLimits(
    size=100_000,
    values=10_000,
    rows=RowLimits(field="rows", count=300, each=BodyLimits(size=50_000, values=1000)),
)
# These rows exceed the limit for one row together, so the body is parsed row by row.
FILLER = [{"a": [0] * 600}] * 2


def children(value):
    return list(value.values()) if isinstance(value, dict) else value


def values_in(value):
    return sum(1 + values_in(v) for v in children(value)) if isinstance(value, dict | list) else 0


def depth_of(value):
    if not isinstance(value, dict | list):
        return 0
    return 1 + max(map(depth_of, children(value)), default=0)


@given(VALUES, PADDING, st.booleans())
def test_values_and_depth_are_counted_exactly(value, padding, ascii_only):
    outline = outline_of(padding + json.dumps(value, ensure_ascii=ascii_only).encode())
    assert count_values(outline) == values_in(value)
    assert not is_deeper_than(outline, depth_of(value))
    assert is_deeper_than(outline, depth_of(value) - 1)


@pytest.mark.parametrize("padding", range(8182, 8194))
def test_an_empty_container_is_recognized_across_two_slices(padding):
    assert count_values(outline_of(b" " * padding + b"[[],{},[]]")) == 3


@given(st.lists(VALUES, max_size=4), PADDING, st.sampled_from([None, 1]))
def test_rows_parsed_one_by_one_equal_the_whole(rows, padding, indent):
    text = json.dumps({"other": [{}], "rows": rows + FILLER}, indent=indent)
    parsed = parse_body(padding + text.encode(), BY_ROWS)
    assert callable(parsed["rows"][-1])
    assert [read_row(row) for row in parsed["rows"]] == rows + FILLER


@pytest.mark.parametrize(
    "row", [b'{"a": }', b"{]", b"[", b"]", b'{"a": NaN}', b'["\xff"]', b"{}{}"]
)
def test_a_syntax_error_in_one_row_refuses_the_whole_body(row):
    text = json.dumps({"rows": [*FILLER, "ROW"]}).encode().replace(b'"ROW"', row)
    with pytest.raises(NotifyError) as refused:
        parse_body(text, BY_ROWS)
    assert refused.value.kind == "malformed"
