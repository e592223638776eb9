"""A request's trace follows its notification, with and without spans."""

import json
from base64 import b64encode
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import pytest

from notify.intake import SendRequest, build
from notify.intake.broadcasts import addressed_to
from notify.operations.api_keys import create_key
from notify.templates import Templates
from notify.testing.sandbox import Answer
from tests.runtime.tracing.collector import attributes, running_collector
from tests.support.deployment import PROVIDERS
from tests.support.waiting import eventually
from tests.support.web.api_client import Application
from tests.support.workflows.people_site import people_site

pytestmark = [pytest.mark.broker, pytest.mark.redis]

PARENT = "00f067aa0ba902b7"


@contextmanager
def traced_site(directory, servers, environ, *, fork=True):
    providers = {"sms": PROVIDERS["sms"], "webhook": PROVIDERS["webhook"]}
    with people_site(directory, servers, providers=providers) as site:
        deployment, secret = site.deployment, directory / "secret"
        secret.write_bytes(b64encode(b"s" * 32))
        (site.config / "callbacks.toml").write_text(
            f'[shop]\nurl = "{site.sandbox.http_url}/hook/shop"\nsecret_file = "{secret}"\n'
            'events = ["sent", "failed"]\n'
        )
        site.code = site.workflow('steps = [{ send = ["sms"] }]')
        _, key = create_key(site.config, name="shop", scopes=["send"], callback="shop")
        site.shop = Application(deployment.api_url, key)
        deployment.environ |= environ
        deployment.fork = fork
        deployment.api()
        deployment.archiver()
        site.worker = site.start_worker()
        yield site


def send(site, **fields):
    """Returns the id of the request's trace."""
    trace = uuid4().hex
    headers = {"traceparent": f"00-{trace}-{PARENT}-01"}
    assert site.shop.call("POST", "notifications", fields, headers=headers).status_code == 202
    return trace


def send_run_with_a_retry(site):
    who = site.someone()
    site.sandbox.script(who.sms, Answer(status=500))
    fields = {"template": site.code, "variables": {"code": "552104"}}
    return who, send(site, id=who.run, channel="person", recipient=who.id, **fields)


def callback(site, trace):
    def found():
        received = site.sandbox.received("/hook/shop")
        return [each for each in received if trace in each.headers.get("traceparent", "")]

    return eventually(found, "the callback")[0]


def logged(site, trace):
    lines = [json.loads(line) for line in site.worker.text().splitlines() if trace in line]
    return {(each["channel"], each["event"]) for each in lines if each["trace_id"] == trace}


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    """Exports no spans."""
    with traced_site(tmp_path_factory.mktemp("site"), servers, {}) as site:
        yield site


def test_a_run_its_message_the_retry_and_the_callback(site):
    _, trace = send_run_with_a_retry(site)
    assert callback(site, trace).headers["traceparent"] == f"00-{trace}-{PARENT}-01"
    steps = {("person", "routed"), ("sms", "retry"), ("sms", "sent")}
    eventually(lambda: logged(site, trace) == {*steps, ("webhook", "sent")}, "the log")


def test_a_scheduled_notification_its_dead_letter_and_its_replay(site):
    number, id = "+491709990001", "later"
    site.sandbox.script(number, Answer(status=400))
    site.deployment.start("beat")
    soon = (datetime.now(UTC) + timedelta(seconds=3)).isoformat()
    trace = send(site, id=id, channel="sms", recipient=number, body="Hi", send_at=soon)
    assert json.loads(callback(site, trace).body)["type"] == "notification.failed"
    assert site.deployment.cli("dead", "replay", f"shop:{id}", "--yes").returncode == 0
    eventually(lambda: ("sms", "sent") in logged(site, trace), "the replay's log line")


@pytest.mark.parametrize("header", ["nonsense", f"00-{'0' * 32}-{PARENT}-01"])
def test_an_invalid_header_is_ignored(site, header):
    path = f"/hook/{uuid4().hex}"
    fields = {"channel": "webhook", "recipient": site.sandbox.http_url + path, "body": "Hi"}
    site.shop.call("POST", "notifications", fields, headers={"traceparent": header})
    (received,) = eventually(lambda: site.sandbox.received(path), "the webhook")
    assert "traceparent" not in received.headers


def test_spans_form_one_tree_without_personal_data(tmp_path, servers):
    with running_collector() as collector:
        environ = {"OTEL_EXPORTER_OTLP_ENDPOINT": collector.url, "OTEL_BSP_SCHEDULE_DELAY": "100"}
        # A new interpreter hides OpenTelemetry from redis-py, which must not affect the spans.
        with traced_site(tmp_path, servers, environ, fork=False) as site:
            who, trace = send_run_with_a_retry(site)
            received = callback(site, trace)
            eventually(lambda: len(collector.spans(trace)) == 5, "five spans")

    spans = sorted(collector.spans(trace), key=lambda span: span.start_time_unix_nano)
    accept, route, failed, sent, reported = spans
    assert [(span.name, span.parent_span_id.hex()) for span in spans] == [
        ("accept", PARENT),
        ("route person", accept.span_id.hex()),
        ("send sms", route.span_id.hex()),
        ("send sms", route.span_id.hex()),
        ("send webhook", sent.span_id.hex()),
    ]
    assert received.headers["traceparent"].split("-")[2] == reported.span_id.hex()
    assert attributes(accept)["notify.id"] == f"shop:{who.run}"
    assert [span.status.code for span in (failed, sent)] == [failed.status.STATUS_CODE_ERROR, 0]
    assert attributes(failed)["error.type"] == "provider_error"
    assert attributes(sent).items() >= {"notify.attempt": 2, "notify.provider": "texts"}.items()
    everything = b"".join(each.SerializeToString() for each in collector.requests).decode("latin-1")
    assert "notify" in everything
    assert not [each for each in (who.sms[3:], who.email, "552104") if each in everything]


def test_a_broadcast_that_has_ended_is_routed(tmp_path, servers):
    with running_collector() as collector:
        environ = {"OTEL_EXPORTER_OTLP_ENDPOINT": collector.url, "OTEL_BSP_SCHEDULE_DELAY": "100"}
        with traced_site(tmp_path, servers, environ) as site:
            trace, listing = uuid4().hex, addressed_to(people=[site.someone().id])
            request = SendRequest(template=site.code, variables={"code": "7"}, **listing)
            broadcast = build(request, Templates(site.settings.templates), site.settings)
            id = site.client.send(broadcast.with_trace(f"00-{trace}-{PARENT}-01"))

            def outcomes():
                found = map(attributes, collector.spans(trace))
                return [each["notify.outcome"] for each in found if each["notify.id"] == id]

            assert eventually(outcomes, "its span") == ["routed"]
