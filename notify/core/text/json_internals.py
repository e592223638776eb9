"""A faster JSON encoder for small values, built on the private parts of Python's ``json``.

``JSONEncoder.encode`` constructs a new C encoder on every call, and has no public way to reuse one.
This module constructs the C encoder once, and keeps that use of private names in one place.
"""

import json.encoder
from collections.abc import Callable
from typing import Any


def reused_encoder(
    *,
    ensure_ascii: bool = True,
    sort_keys: bool = False,
    default: Callable[[Any], Any] | None = None,
) -> Callable[[Any], str]:
    """Returns a function that encodes a value as JSON without spaces, always with one C encoder.

    Use it only for validated values, because it does not detect circular references.
    """
    module = vars(json.encoder)
    text = module["encode_basestring_ascii" if ensure_ascii else "encode_basestring"]
    convert = default or json.JSONEncoder().default
    # The arguments are markers, default, encoder, indent, two separators, sort_keys, skipkeys and
    # allow_nan: see ``JSONEncoder.iterencode``.
    encode = module["c_make_encoder"](None, convert, text, None, ":", ",", sort_keys, False, True)
    return lambda value: "".join(encode(value, 0))
