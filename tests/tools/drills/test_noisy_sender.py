"""The drill noisy-sender, and its verdict."""

import json
import sys
from types import SimpleNamespace

import pytest

from notify.config import load_settings
from notify_drills.noisy_sender.scenario import (
    NOISY_FILES,
    SENDER_RATE,
    at_provider,
    phases,
    quiet_traffic,
)
from notify_drills.noisy_sender.tally import PhaseEvidence, take_phase_tally
from notify_drills.noisy_sender.vendor_queue import departures
from notify_drills.plan import DRILLS
from notify_drills.site import write_config
from tests.support.plugins.budgets import check_budget
from tests.tools.drills.command import invoke_drill
from tests.tools.drills.running import drill

REFUSED, BLAMED, SMALL, LARGE = PHASES = phases(5000)
ITEMS = {f"{each.priority} {each.channel}": each for each in quiet_traffic("quiet", 0)[:4]}


def problems(phase, queue="urgent sms", waits=(0.1,), **facts):
    item = ITEMS[queue]
    arrivals = [(at_provider(item.address), 100 + wait) for wait in waits]
    facts.setdefault("opened", phase.opens.split())
    evidence = PhaseEvidence(phase=phase, begun={item: 100}, arrivals=arrivals, **facts)
    return [each.removesuffix(f" ({phase.name})") for each in take_phase_tally(evidence).wrong]


@pytest.mark.parametrize(
    ("phase", "queue", "limit"),
    [
        *((phase, queue, 5) for phase in PHASES for queue in ITEMS if queue != "normal sms"),
        (REFUSED, "normal sms", 5),
        (SMALL, "normal sms", 12.5),
        (LARGE, "normal sms", 5.48),
    ],
)
def test_one_late_message_fails_the_drill(phase, queue, limit):
    assert problems(phase, queue, [limit - 0.001]) == []
    assert problems(phase, queue, [limit + 0.01]) == [f"{queue} later than {limit} s"]


@pytest.mark.parametrize(
    ("phase", "facts", "expected"),
    [
        (BLAMED, {"queue": "normal sms", "waits": [500]}, []),
        (BLAMED, {"queue": "normal sms", "waits": []}, ["lost"]),
        (LARGE, {"waits": [1, 9]}, ["sent more than once"]),
        (LARGE, {"unsent": ["491720"]}, ["of the noisy application not sent"]),
        (REFUSED, {"opened": ["sms"]}, ["wrongly opened breakers"]),
        (BLAMED, {"opened": ["sms", "email"]}, ["wrongly opened breakers"]),
        (BLAMED, {"opened": []}, ["breaker never opened"]),
    ],
)
def test_what_else_fails_it(phase, facts, expected):
    assert problems(phase, **facts) == expected


@pytest.mark.parametrize(
    ("per_second", "expected"), [(80, []), (160, ["urgent sms later than 5 s"])]
)
def test_a_broadcast_above_the_senders_rate_delays_urgent_sms_at_the_provider(per_second, expected):
    body = NOISY_FILES["templates/noisy/sms.txt"]
    received = [
        SimpleNamespace(channel="sms", recipient=str(n), body=body, at=n / per_second)
        for n in range(2001)
    ]
    *_, (_, left) = departures(received, SENDER_RATE)
    assert problems(LARGE, waits=[left - received[-1].at]) == expected


def test_each_channel_has_one_provider_which_is_the_sandbox(tmp_path):
    write_config(tmp_path, DRILLS["noisy-sender"])
    environ = {"NOTIFY_SANDBOX_HTTP": "http://127.0.0.1:1", "NOTIFY_SANDBOX_SMTP_PORT": "2"}
    settings = load_settings(tmp_path, environ)
    (sms,), (email,) = (settings.channel(each).providers for each in ("sms", "email"))
    assert (sms.values["api"], email.host) == ("http://127.0.0.1:1", "127.0.0.1")


@drill
@pytest.mark.budgeted
@pytest.mark.usefixtures("given_servers")
def test_one_applications_trouble_does_not_hold_up_another(tmp_path):
    done = invoke_drill(["noisy-sender", "--data", str(tmp_path), "--json"], catch_exceptions=False)
    sys.stdout.write(done.output)  # shown if the test fails
    facts = json.loads(done.stdout)
    late = [each for each in facts["problems"] if " later than " in each]
    assert facts["problems"] == late
    assert facts["ended by themselves"] == []
    assert facts["account"].keys() >= {
        f"{phase.name}: {queue}, longest ms" for phase in PHASES for queue in ITEMS
    }
    check_budget(len(late), 1)
