"""A wrong setting of a mail server fails with a detail that names the setting and the remedy."""

import pytest
from aiosmtpd.controller import Controller
from aiosmtpd.handlers import Sink
from pydantic import SecretStr

from notify.local.servers.ports import choose
from notify.providers import build_provider
from tests.support.ports import refused_port
from tests.support.providers.values import failure, mail, mail_settings

LOGIN = {"username": "shop", "password_file": SecretStr("secret")}


@pytest.mark.parametrize(
    ("server", "settings", "advice"),
    [
        ("starttls", {"security": "none", **LOGIN}, 'set security = "starttls"'),
        ("starttls", {"security": "tls"}, 'try security = "starttls"'),
        ("starttls", {"security": "starttls"}, "set ca_file"),
        ("tls", {"security": "tls"}, "set ca_file"),
        ("tls", {"security": "starttls"}, 'set security = "tls"'),
        ("tls", {"security": "none"}, 'set security = "tls"'),
        ("none", {"security": "starttls"}, "try port = 587"),
        ("none", {"security": "none", **LOGIN}, "remove username"),
    ],
)
def test_security_that_does_not_fit_the_server(server, settings, advice, server_tls):
    port = choose(["smtp"])["smtp"]
    tls = {"starttls": {"tls_context": server_tls}, "tls": {"ssl_context": server_tls}, "none": {}}
    controller = Controller(Sink(), "127.0.0.1", port, ready_timeout=30, **tls[server])
    controller.start()
    try:
        deadline = 1 if advice == 'set security = "tls"' else 30  # Both sides wait for the other.
        error = failure(build_provider(mail_settings(port, **settings)), mail(), deadline)
    finally:
        controller.stop()
    assert advice in error.detail


def test_a_closed_port():
    port = refused_port()
    assert "check host and port" in failure(build_provider(mail_settings(port)), mail()).detail
