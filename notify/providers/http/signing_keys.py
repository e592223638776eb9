"""Private keys as vendors hand them out, and the JSON Web Tokens that they sign. No I/O."""

import re
from base64 import urlsafe_b64decode
from collections.abc import Mapping
from contextlib import suppress
from functools import cache, lru_cache
from typing import Any, Final

import jwt
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from notify.config.profiles import OF_KEY, PLACEHOLDER, JwtSpec
from notify.core.text.untrusted_json import read_json
from notify.providers.http.placeholders import fill_pairs

PrivateKey = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey
# 32 bytes in base64url, as the Web Push libraries store a private key.
_RAW_KEY: Final = re.compile(r"[A-Za-z0-9_-]{43}=?")


@lru_cache(maxsize=16)
def load_key(text: str | None, algorithm: str) -> PrivateKey:
    """Reads a key for ES256 or RS256. Raises ``ValueError``, which does not quote the key.

    Only a provider that sends to the sandbox may have no key. It gets a temporary one.
    """
    if text is None:
        return _temporary_key(algorithm)
    key: object = None
    with suppress(ValueError, TypeError, UnsupportedAlgorithm):
        if _RAW_KEY.fullmatch(text.strip()):
            number = int.from_bytes(urlsafe_b64decode(f"{text.strip()}="))
            key = ec.derive_private_key(number, ec.SECP256R1())
        else:
            key = load_pem_private_key(text.encode(), password=None)
    if algorithm == "RS256":
        if isinstance(key, rsa.RSAPrivateKey):
            return key
        raise ValueError("must hold an RSA private key in PEM format, without a password")
    if isinstance(key, ec.EllipticCurvePrivateKey) and isinstance(key.curve, ec.SECP256R1):
        return key
    raise ValueError("must hold a P-256 private key in PEM format, without a password")


@cache
def _temporary_key(algorithm: str) -> PrivateKey:
    if algorithm == "RS256":
        return rsa.generate_private_key(public_exponent=65537, key_size=2048)
    return ec.generate_private_key(ec.SECP256R1())


@lru_cache(maxsize=16)
def load_jwk(text: str | None, algorithm: str) -> jwt.PyJWK:
    """Reads a key for ES256 or RS256, in the form that PyJWT signs with.

    PyJWT 3 takes no key of ``cryptography``.
    """
    fields = jwt.get_algorithm_by_name(algorithm).to_jwk(load_key(text, algorithm), as_dict=True)
    return jwt.PyJWK(fields, algorithm)


class JwtSigner:
    """Signs the tokens that a profile's ``[token.jwt]`` describes."""

    def __init__(self, spec: JwtSpec, given: Mapping[str, str]) -> None:
        """``given`` has the provider's values and secrets. Raises ``ValueError`` for a bad key."""
        self._spec = spec
        text = given.get(f"secret.{spec.key}")
        used = {name for _, each in spec.texts() for name in PLACEHOLDER.findall(each)}
        names = {name.removeprefix(OF_KEY) for name in used if name.startswith(OF_KEY)}
        fields = dict.fromkeys(names, "sandbox")
        if text is not None and spec.key_field is not None:
            fields = _read_key_file(text, sorted({*names, spec.key_field}))
            text = fields[spec.key_field]
        self._key = load_jwk(text, spec.algorithm)
        values = {**given, **{f"{OF_KEY}{name}": fields[name] for name in names}}
        self._header = fill_pairs(spec.header, values)
        self._claims = fill_pairs(spec.claims, values)

    def sign(self, now: float) -> str:
        """Returns a token that is issued at this Unix time."""
        claims: dict[str, Any] = {**self._claims, "iat": int(now)}
        if self._spec.expires_after is not None:
            claims["exp"] = int(now + self._spec.expires_after)
        return jwt.encode(claims, self._key, self._spec.algorithm, headers=self._header)


def _read_key_file(text: str, names: list[str]) -> dict[str, str]:
    """Reads these fields of a JSON key file. Raises ``ValueError``."""
    with suppress(ValueError):
        found = read_json(text)
        if isinstance(found, dict) and all(isinstance(found.get(name), str) for name in names):
            return {name: found[name] for name in names}
    raise ValueError(f"must be a JSON key file with the fields {', '.join(names)}")
