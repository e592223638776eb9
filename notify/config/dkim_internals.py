"""The adapter for dkimpy's internals: its reader of ASN.1.

dkimpy's public interface takes an RSA key only as PKCS#1 and an Ed25519 key only as its seed, and
does not check either before it signs. Each function raises if the bytes have another structure.
"""

from dkim.asn1 import INTEGER, OBJECT_IDENTIFIER, OCTET_STRING, SEQUENCE, asn1_parse


def read_pkcs8(der: bytes) -> tuple[bytes, bytes]:
    """Returns the algorithm's identifier and the key (RFC 5958)."""
    fields = [(INTEGER,), (SEQUENCE, [(OBJECT_IDENTIFIER,)]), (OCTET_STRING,)]
    [[_, [algorithm], key]] = asn1_parse([(SEQUENCE, fields)], der)
    return algorithm, key


def read_seed(der: bytes) -> bytes:
    """Returns the seed of an Ed25519 key (RFC 8410)."""
    seed: bytes
    [seed] = asn1_parse([(OCTET_STRING,)], der)
    return seed


def read_rsa(der: bytes) -> tuple[int, int, int]:
    """Returns the modulus and the two primes of an RSA key (RFC 8017)."""
    [[_, modulus, _, _, first, second, *_]] = asn1_parse([(SEQUENCE, [(INTEGER,)] * 9)], der)
    return modulus, first, second
