"""``[smtp]``: where it needs a certificate, and when that must be renewed."""

from contextlib import nullcontext
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest

from notify.config.server_certificate import read_certificate
from notify.config.web import SmtpSettings
from notify.errors import ConfigError
from notify.maintenance.doctor.api import check_certificate
from tests.support.providers.peers import make_certificate

pytestmark = pytest.mark.needs_program


@pytest.mark.parametrize(
    ("values", "cause"),
    [
        ({"listen": "0.0.0.0:2525"}, "smtp.listen: beyond loopback, keys would travel in clear"),
        ({"listen_tls": "127.0.0.1:2465"}, "smtp.listen_tls: needs smtp.certificate"),
        ({"listen": "0.0.0.0:2525", "without_tls": True}, None),
        ({"certificate": "missing.pem"}, "smtp.certificate: cannot read"),
        ({"certificate": "peer.key"}, "has no certificate in PEM"),
        ({"certificate": "peer.pem"}, "smtp.private_key: .* has no key in PEM"),
        ({"certificate": "peer.pem", "private_key": "peer.key"}, None),
    ],
)
def test_settings_that_would_expose_keys_or_cannot_work_are_named(tmp_path, values, cause):
    make_certificate(tmp_path)
    smtp = SmtpSettings(**values)
    with pytest.raises(ConfigError, match=cause) if cause else nullcontext():
        smtp.check_tls()
        read_certificate(smtp, tmp_path)


@pytest.mark.parametrize(
    ("lasts", "later", "severity"),
    [
        (90, 75, "FINE"),
        (90, 77, "WARNING"),
        (90, 91, "CRITICAL"),
        (3, 1, "FINE"),
        (3, 2, "WARNING"),
    ],
)
def test_the_doctor_warns_before_the_expiry(tmp_path, lasts, later, severity):
    make_certificate(tmp_path, days=lasts)
    smtp = SmtpSettings(certificate="peer.pem", private_key="peer.key")
    settings = SimpleNamespace(smtp=smtp, directory=tmp_path)
    finding = check_certificate(settings, datetime.now(UTC) + timedelta(days=later))
    assert finding.severity.name == severity
