"""Which server errors leave it open whether the message was sent."""

import pytest

from notify.core.outcomes import TemporaryFailure, UnknownOutcome
from tests.support.providers.contracts import localised
from tests.support.providers.values import failure


@pytest.mark.parametrize(
    ("profile", "status", "expected"),
    [
        ("generic-http", 504, UnknownOutcome),
        ("generic-http", 500, TemporaryFailure),
        ("generic-http", 502, TemporaryFailure),
        ("generic-http", 503, TemporaryFailure),
        ("slack-bot", 500, UnknownOutcome),
        ("slack-bot", 502, TemporaryFailure),
        ("slack-bot", 503, TemporaryFailure),
        # Resend deduplicates, but a standby would send the email again.
        ("resend-api", 504, UnknownOutcome),
        ("plain", 504, TemporaryFailure),
    ],
)
def test_a_server_error_is_retried_only_if_that_cannot_double(vendor, profile, status, expected):
    vendor.answers(status, {})
    local = localised(profile, vendor.url)
    error = failure(local.provider, local.notification, deadline=30)
    assert (type(error), error.code, len(vendor.seen)) == (expected, str(status), 1)
