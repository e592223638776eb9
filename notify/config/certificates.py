"""TLS: the context that verifies servers, and the explanation when a certificate is rejected."""

import ssl
from typing import Final

from notify.core.outcomes import Reason

# Verification results of OpenSSL, see x509_vfy.h.
_EXPIRED: Final = frozenset({9, 10})  # not yet valid, expired
_WRONG_HOST: Final = frozenset({62, 64})  # another host name, another IP address
# No issuer found (2, 20), self-signed (18, 19), issuer not verified (21), not trusted (27).
_UNTRUSTED: Final = frozenset({2, 18, 19, 20, 21, 27})
_MESSAGES: Final = {
    Reason.TLS_EXPIRED: "the certificate of {0} has expired, or is not valid yet",
    Reason.TLS_WRONG_HOST: "the certificate of {0} is for another name",
    Reason.TLS_UNTRUSTED: "the certificate of {0} is not signed by a trusted CA",
    Reason.TLS_FAILED: "the certificate of {0} cannot be verified",
}


# Flags that ``ssl.create_default_context`` sets from Python 3.13. The first rejects many company
# authorities that deviate from RFC 5280 (no key usage, basic constraints not critical). The second
# accepts an intermediate authority in place of its root.
SINCE_PYTHON_313: Final = (ssl.VERIFY_X509_STRICT, ssl.VERIFY_X509_PARTIAL_CHAIN)


def verifying_context(certificates: str | None = None) -> ssl.SSLContext:
    """A context that verifies servers against ``certificates`` (PEM), or else this machine's.

    The host must be among the subject alternative names (RFC 9525), an IP address among those of
    that type. All our contexts are made here, so that every Python version trusts the same
    certificates.
    """
    context = ssl.create_default_context(cadata=certificates)
    for flag in SINCE_PYTHON_313:
        context.verify_flags &= ~flag
    context.hostname_checks_common_name = False
    return context


def tls_reason(error: BaseException) -> Reason:
    """The reason for a failed TLS handshake."""
    code = error.verify_code if isinstance(error, ssl.SSLCertVerificationError) else 0
    return verification_reason(code)


def verification_reason(code: int) -> Reason:
    """What a verification result of OpenSSL means."""
    if code in _EXPIRED:
        return Reason.TLS_EXPIRED
    if code in _WRONG_HOST:
        return Reason.TLS_WRONG_HOST
    return Reason.TLS_UNTRUSTED if code in _UNTRUSTED else Reason.TLS_FAILED


def certificate_problem(error: BaseException, address: str) -> str | None:
    """Explains why the certificate of ``address`` was rejected; None for any other error."""
    cause: BaseException | None = error
    while cause is not None and not isinstance(cause, ssl.SSLCertVerificationError):
        cause = cause.__cause__ or cause.__context__
    return None if cause is None else _MESSAGES[tls_reason(cause)].format(address)
