"""What ``notify up --hello`` sends and reports; ``test_installed`` runs it on a real site."""

import shutil

import pytest

from notify.config import load_settings
from notify.config.load import WEBHOOK_SANDBOX
from notify.errors import Unavailable
from notify.local.application import SampleApplication
from notify.local.hello import say_hello
from tests.support.deployment import ROOT

REAL_SMS = """
[[providers]]
name = "real"
type = "profile"
profile = "generic-http"
values.url = "http://127.0.0.1:1/sms"
"""


class ScriptedApi(SampleApplication):
    """Gives each notification these responses in turn, and then repeats the last one."""

    def __init__(self, config, *responses, receipts=True):
        super().__init__("dev", config, "127.0.0.1:1", callbacks_to=None, receipts=receipts)
        self.responses, self.remaining, self.posted = responses, [], []

    def request(self, method, path, fields=None):
        if method == "POST":
            self.posted.append(fields)
            self.remaining = [*self.responses]
        response = self.remaining.pop(0) if self.remaining[1:] else self.remaining[0]
        if isinstance(response, Exception):
            raise response
        return {"id": "dev:1", "state": response} if isinstance(response, str) else response

    def results(self, sandbox="http://127.0.0.1:8025"):
        environ = self.environ | {WEBHOOK_SANDBOX: sandbox}
        _, *lines = say_hello(self, load_settings(environ=environ), environ, lambda: None)
        return dict(line.partition(" to ")[0].strip().split(maxsplit=1) for line in lines)


@pytest.fixture
def config(tmp_path):
    return shutil.copytree(ROOT / "config", tmp_path / "config")


@pytest.mark.parametrize(("receipts", "sms"), [(True, "delivered"), (False, "sent")])
def test_only_a_receipt_that_can_come_is_awaited(receipts, sms, config):
    states = ("queued", {"detail": "unavailable"}, "waiting", "sent", "delivered")
    results = ScriptedApi(config, *states, receipts=receipts).results()
    assert results == {"sms": sms, "email": "sent", "webhook": "sent"}


def test_each_start_sends_with_new_ids(config):
    api = ScriptedApi(config, "delivered")
    assert api.results() == api.results()
    assert len({each["id"] for each in api.posted}) == 6


def test_nothing_is_sent_where_it_could_leave_the_machine(config):
    with (config / "channels/sms.toml").open("a") as file:
        file.write(REAL_SMS)
    (config / "channels/email.toml").unlink()
    api = ScriptedApi(config, "sent")
    real = "left out, because not all of its providers are the sandbox"
    none = "left out, because the channel has no provider"
    assert api.results(sandbox="") == {"sms": real, "email": none, "webhook": real}
    assert api.posted == []


@pytest.mark.parametrize(
    ("response", "result"),
    [
        ({"id": "dev:1", "state": "failed", "reason": "suppressed"}, "failed (suppressed)"),
        ({"detail": "over the quota"}, "refused by the API: over the quota"),
        (Unavailable("the API does not answer"), "the API does not answer"),
        ("queued", "still queued"),
    ],
)
def test_anything_but_success_is_reported_as_it_is(response, result, config, monkeypatch):
    monkeypatch.setattr("notify.local.hello._PATIENCE", 0)
    assert set(ScriptedApi(config, response).results().values()) == {result}
