"""The adapter for the internals of Python's JSON encoder, which has no way to reuse its C part."""

import json.encoder
from collections.abc import Callable
from typing import Any


def reused_encoder(
    *,
    ensure_ascii: bool = True,
    sort_keys: bool = False,
    default: Callable[[Any], Any] | None = None,
) -> Callable[[Any], str]:
    """Like ``JSONEncoder(...).encode`` without spaces, which builds an encoder for each value.

    It is only for checked values: it does not notice one that contains itself.
    """
    module = vars(json.encoder)
    text = module["encode_basestring_ascii" if ensure_ascii else "encode_basestring"]
    convert = default or json.JSONEncoder().default
    # The arguments are markers, default, encoder, indent, two separators, sort_keys, skipkeys and
    # allow_nan: see ``JSONEncoder.iterencode``.
    encode = module["c_make_encoder"](None, convert, text, None, ":", ",", sort_keys, False, True)
    return lambda value: "".join(encode(value, 0))
