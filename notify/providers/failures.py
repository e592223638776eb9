"""The failures that HTTP and SMTP providers have in common."""

from enum import StrEnum
from typing import Final

from notify.core.outcomes import FaultScope, Reason, TemporaryFailure

CHOSEN_SENDER: Final = "the request or its tenant chose the From address"


class Denial(StrEnum):
    """What a server objects to when it refuses our account."""

    NO_TLS = "no_tls"
    NO_LOGIN = "no_login"
    LOGIN_METHOD = "login_method"
    WRONG_LOGIN = "wrong_login"
    SENDER = "sender"
    DNS_RECORDS = "dns_records"
    RELAY = "relay"
    HOST = "host"
    ACCOUNT = "account"


def login_failure(
    reason: Reason, detail: str, *, code: str = "", retry_after: float | None = None
) -> TemporaryFailure:
    """Returns the failure to get credentials or to log in, which no message can have caused."""
    failure = TemporaryFailure(
        reason, detail, code=code, retry_after=retry_after, fault=FaultScope.OUTAGE
    )
    failure.offered = False
    return failure
