"""One queue is deleted or purged while the rest of the site is intact."""

import time
from contextlib import closing

import pytest

from notify.core.kinds import Kind
from notify.maintenance.doctor import lost_messages
from notify.maintenance.exporter.process import Sampler
from notify.runtime.telemetry.metrics import ExporterMetrics
from notify.stores.broker.management import Management
from notify.testing.sandbox import Answer
from tests.maintenance.recovery.losing_site import running_site, site
from tests.support.waiting import eventually
from tests.support.workflows.kind_rows import ROWS, kinds_site

__all__ = ["running_site", "site"]
pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.promise]

EMAIL = "notify.email.normal"


def recreated(site):
    metrics = ExporterMetrics()
    with closing(Management(site.settings.broker)) as api:
        Sampler(site.settings, api, site.ledger, metrics, site.stores.queue_losses.read).sample()
    return [each.labels["queue"] for each in metrics.recreated.collect()[0].samples if each.value]


def test_a_worker_notes_a_deleted_queue_before_it_declares_it(site):
    lost, later = (ROWS[Kind.PLAIN](site, "sent") for _ in range(2))
    lost.send()
    site.losses.purge()
    site.start_worker()
    assert recreated(site) == []
    with site.losses.channel() as channel:
        channel.queue_delete(EMAIL)
    eventually(lambda: site.deployment.cli("queues", "diff").returncode == 0, "the new queue")
    assert recreated(site) == [EMAIL]
    later.send()
    later.settle()
    assert site.losses.recover("--yes") == {lost.id: "end_lost"}
    assert recreated(site) == []


@pytest.mark.slow
def test_a_purge_is_reported_and_the_printed_command_spares_the_other_queues(site):
    worker = site.start_worker()
    retrying = ROWS[Kind.RUN](site, "waiting")
    retrying.send()
    retrying.settle()
    worker.stop()
    site.deployment.worker("person")
    plain, run = (ROWS[kind](site, "sent") for kind in (Kind.PLAIN, Kind.RUN))
    for each in (plain, run, ROWS[Kind.PLAIN](site, "sent", channel="sms")):
        each.send()
    site.until_archived(run.id, "routed")
    with site.losses.channel() as channel:
        channel.queue_purge(EMAIL)
    time.sleep(5)  # younger notifications are no suspects

    def warnings():
        return [e for e in lost_messages.check(site.settings) if e.severity.name == "WARNING"]

    # RabbitMQ's statistics may still count what the stopped worker had.
    (finding,) = eventually(warnings, "the doctor's warning")
    assert plain.id in finding.message and run.leaf in finding.message
    assert site.losses.recover("--yes") == dict.fromkeys((plain.id, run.leaf), "possibly_lost")
    assert plain.status(plain.id)["state"] == "queued"
    options = finding.message.partition("run: notify recover")[2].split()
    assert site.losses.recover(*options, "--yes") == dict.fromkeys((plain.id, run.leaf), "end_lost")
    assert lost_messages.check(site.settings)[0].severity.name == "FINE"


@pytest.mark.parametrize(
    ("options", "problem"),
    [
        (["--queue", EMAIL], "needs --lost-before"),
        (["--lost-before", "now", "--queue", "email"], "has no queue 'email'"),
        (["--lost-before", "now", "--queue", EMAIL, "--queue", ""], "has no queue ''"),
    ],
)
def test_a_queue_must_exist_and_needs_a_time(site, options, problem):
    done = site.deployment.cli("recover", *options, "--yes")
    assert done.returncode != 0 and problem in done.stderr


@pytest.mark.slow
def test_what_waits_unclaimed_for_a_known_reason_is_no_suspect(tmp_path, servers):
    """An SMS waits in its worker for the rate, an email in its paused queue, a webhook in a delay
    queue for its receiver, and an inbox item there for its recipient's throttle."""
    with kinds_site(tmp_path, servers) as site:
        sms, cli = site.config / "channels/sms.toml", site.deployment.cli
        sms.write_text(f'{sms.read_text()}limits.rate = "1/m"\n')
        throttle = '[throttle]\nper_recipient = [{ messages = 1, per = "1h" }]\n'
        (site.config / "channels/inbox.toml").write_text(throttle)
        disabled = cli("providers", "disable", "email", "mails")
        assert disabled.returncode == 0, disabled.stderr
        site.sandbox.script("/hook/busy", then=Answer(status=429, headers={"Retry-After": "3600"}))
        site.start_worker()
        who = site.someone()
        requests = {
            "sms": {"recipient": who.sms, "body": "B"},
            "email": {"recipient": who.email, "subject": "A", "body": "B"},
            "inbox": {"recipient": who.id, "body": "B"},
            "webhook": {"recipient": f"{site.sandbox.http_url}/hook/busy", "data": {"a": 1}},
        }
        for number in range(3):
            for channel, fields in requests.items():
                body = {"id": f"{channel}{number}", "channel": channel, **fields}
                assert site.shop.call("POST", "notifications", body).ok
            site.until_state("shop:webhook0", "waiting")
        time.sleep(6)  # younger notifications are no suspects
        assert cli("recover").stdout == "The stores agree; there is nothing to recover.\n"
        assert lost_messages.check(site.settings)[0].severity.name == "FINE"
        assert not site.ledger.records([f"shop:{channel}2" for channel in requests])
