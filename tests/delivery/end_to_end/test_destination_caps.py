"""Caps on the SMS to each country or prefix, with real workers."""

import json
import signal

import pytest

from notify.config import load_settings
from notify.errors import ConfigError
from tests.support.deployment import PROVIDERS, sms
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.promise]

NIGERIA = [f"+234803123{n:04}" for n in range(12)]
CAP = '[[caps]]\nmessages = 3\nper = "1h"\nurgent_share = 0\n'


def outcomes(deployment, *notifications):
    """Sends one after the other, and returns "sent" or the dead letter's reason for each."""
    found = []
    for each in notifications:
        deployment.send(each)
        record = deployment.until_settled(each.id)
        found.append("sent" if record.state == "sent" else record.step.reason)
    return found


def test_an_attack_neither_uses_the_daily_cap_nor_stops_other_countries(deploy, sandbox):
    daily = "[providers.limits]\ndaily = 6\nurgent_share = 0\n"
    deployment = deploy(throttle=CAP, providers={"sms": PROVIDERS["sms"] + daily})
    workers = [deployment.worker(priority=priority) for priority in ("normal", "urgent")]
    deployment.archiver()
    attack = [
        sms(recipient=number, priority=("normal", "urgent")[n % 2])
        for n, number in enumerate(NIGERIA)
    ]
    deployment.send(*attack)

    def letters():
        listed = deployment.cli("dead", "list", "--reason", "capped", "--json").stdout
        return json.loads(listed)["dead_letters"]

    eventually(lambda: len(letters()) == 9, "nine dead letters")
    assert {each["detail"] for each in letters()} == {"the cap of 3 SMS per 1h for NG is reached"}
    real = sms(priority="urgent")
    deployment.send(real)
    eventually(lambda: len(sandbox.received()) == 4, "the SMS to Germany")
    status = deployment.cli("status", letters()[0]["id"]).stdout
    assert "runbook provider-down" in status

    file = deployment.directory / "config" / "channels" / "sms.toml"
    file.write_text(file.read_text().replace("messages = 3", "messages = 5"))
    for worker in workers:
        worker.popen.send_signal(signal.SIGHUP)
        deployment.until_logged(worker, "configuration read again")
    assert deployment.cli("dead", "replay", "--reason", "capped", "--yes").returncode == 0
    eventually(lambda: len(sandbox.received()) == 6, "the two for which there is room")


def test_a_campaign_leaves_a_fifth_of_a_cap_to_urgent_messages(deploy):
    caps = '[[caps]]\nmessages = 5\nper = "1h"\nto = ["NG"]\n'
    caps += '[[caps]]\nmessages = 2\nper = "1h"\nto = ["FR"]\npriorities = ["bulk"]\n'
    deployment = deploy(throttle=caps)
    for priority in ("normal", "urgent"):
        deployment.worker(priority=priority)
    campaign = [sms(recipient=number, priority="bulk") for number in NIGERIA[:5]]
    codes = [sms(recipient=number, priority="urgent") for number in NIGERIA[5:7]]
    assert outcomes(deployment, *campaign, *codes) == [*["sent"] * 4, "capped", "sent", "capped"]
    detail = deployment.until_settled(campaign[-1].id).step.detail
    assert detail.endswith("is reached, except for the share of urgent ones")
    french = [sms(recipient=f"+3361234567{n}", priority="bulk") for n in range(3)]
    assert outcomes(deployment, *french) == ["sent", "sent", "capped"]


def test_what_each_kind_of_cap_counts(deploy, sandbox):
    caps = """
        [[caps]]
        messages = 1
        per = "1h"
        exempt = ["US", "+49", "NG"]
        [[caps]]
        to = ["NG"]
        digits = 9
        urgent_share = 0
        messages = 2
        per = "1h"
        [[caps]]
        to = ["+49151"]
        messages = 0
        per = "1h"
        [[caps]]
        to = ["DE"]
        priorities = ["urgent"]
        messages = 0
        per = "1h"
    """
    deployment = deploy(throttle=caps)
    deployment.worker()
    expected = {
        "+18762101234": "sent",  # Jamaica shares +1 with the USA
        "+18762101235": "capped",
        "+12025550123": "sent",
        "+12025550124": "sent",
        "+33612345678": "sent",
        NIGERIA[0]: "sent",
        NIGERIA[1]: "sent",
        NIGERIA[2]: "capped",
        "+2348039990000": "sent",
        "+4915112345678": "capped",
        "+491701234567": "sent",
    }
    found = outcomes(deployment, *(sms(recipient=number) for number in expected))
    assert dict(zip(expected, found, strict=True)) == expected


def test_only_what_goes_to_a_provider_is_counted_and_only_once(deploy, sandbox):
    deployment = deploy(throttle=CAP)
    first, suppressed, cancelled, *others = (sms(recipient=number) for number in NIGERIA[:6])
    assert deployment.cli("suppression", "add", "sms", suppressed.recipient).returncode == 0
    deployment.send(cancelled)
    assert deployment.cli("cancel", cancelled.id, "--yes").returncode == 0
    deployment.worker()
    assert deployment.until_settled(cancelled.id).step.reason == "cancelled"
    assert outcomes(deployment, first, first, suppressed, *others) == [
        *("sent", "sent", "suppressed"),
        *("sent", "sent", "capped"),
    ]
    assert len(sandbox.received()) == 3


@pytest.mark.parametrize(
    ("channel", "text", "problem"),
    [
        ("sms", f'{CAP}to = ["234"]', "caps.0.to.0: must be a country of ISO 3166"),
        ("sms", f'{CAP}exempt = ["UK"]', "caps.0.exempt.0: must be a country of ISO 3166"),
        ("email", CAP, "caps: "),
    ],
)
def test_a_wrong_cap_is_refused_with_its_key(tmp_path, channel, text, problem):
    (tmp_path / "channels").mkdir()
    (tmp_path / "notify.toml").touch()
    (tmp_path / "channels" / f"{channel}.toml").write_text(f"{text}\n{PROVIDERS[channel]}")
    environ = {"NOTIFY_SANDBOX_HTTP": "http://127.0.0.1:1", "NOTIFY_SANDBOX_SMTP_PORT": "1"}
    with pytest.raises(ConfigError, match=problem):
        load_settings(tmp_path, environ).raise_if_invalid(channel)
