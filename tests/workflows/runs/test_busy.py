"""A worker with heavy digests, and without an archiver: what must work all the same."""

import signal
import time
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest
import requests

from notify.config.receipts import ReceiptScope
from notify.runtime.loop import on_loop
from notify.stores import Stores
from notify.templates import Template
from notify.testing.sandbox import SandboxClient
from notify.workflows.router import Router
from tests.support import looping
from tests.support.deployment import sms
from tests.support.monitoring.scrapes import samples, value
from tests.support.ports import first_of
from tests.support.waiting import eventually
from tests.support.workflows.people_site import people_site

pytestmark = [pytest.mark.broker, pytest.mark.redis]

EACH = "{%% for item in items %%}%s{%% endfor %%}"
COMMENTS = {
    "template.toml": 'description = "Comments"\nvariables.code = { type = "text", sample = "1" }',
    "subject.txt": "{{ count }} comments",
    "text.txt": EACH % "{{ item.code }}\n",
    "html.html": EACH % "<p>{{ item.code }}</p>",
}
LAG = "notify_loop_lag_seconds"


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    with people_site(tmp_path_factory.mktemp("busy"), servers, metrics=first_of(12)) as site:
        site.worker, site.api = site.start_worker(), site.deployment.api(console=True)
        yield site


@pytest.mark.promise
@pytest.mark.slow
def test_sms_keep_flowing_while_eight_large_digests_are_due(site):
    rule = 'digest = { wait = "15s", max_items = 50 }\nsteps = [{ send = ["email"] }]'
    workflow = site.workflow(rule, files=COMMENTS)
    people = [site.someone("email") for _ in range(8)]
    for who in people * 50:
        site.client.send_to(who.id, workflow, {"code": "a." * 5000})
    texts = []

    def all_mailed():
        texts.append(site.client.send(sms()))
        return all(site.accepted(who.email) for who in people)

    eventually(all_mailed, "eight digests", 120)
    assert {site.deployment.until_settled(id).state for id in texts} == {"sent"}
    assert site.worker.popen.poll() is None


@pytest.mark.parametrize(("paragraphs", "is_on_loop"), [(1, True), (5000, False)])
def test_large_html_is_rendered_in_a_thread(site, loop, monkeypatch, paragraphs, is_on_loop):
    html = "<p>{{ code }}</p>" + "<p>Text</p>" * paragraphs
    name = site.workflow('steps = [{ send = ["email"] }]', files={"html.html": html})
    run = site.client.render(name, {"code": "7"}, channel="person", recipient=site.someone().id)
    render, places = Template.render, set()

    def noting(*arguments, **options):
        places.add(on_loop())
        return render(*arguments, **options)

    monkeypatch.setattr(Template, "render", noting)
    with closing(Stores(site.settings)) as stores:
        (plan,) = looping.results(loop, partial(Router(site.settings, stores).preview, run))
    assert plan.messages[0].html.count("<p>Text</p>") == paragraphs
    assert places == {is_on_loop}


@pytest.mark.parametrize(
    ("name", "process", "loops"),
    [("worker", "normal", ["worker"]), ("api", "api", ["api", "console"])],
)
def test_a_stalled_loop_shows_in_its_metric(site, name, process, loops):
    port, popen = site.settings.metrics.port(process), getattr(site, name).popen

    def stalls(loop):
        found = samples(port)
        quick = value(found, f"{LAG}_bucket", loop=loop, le="0.25")
        return value(found, f"{LAG}_count", loop=loop) - quick

    eventually(lambda: all(value(samples(port), f"{LAG}_count", loop=x) for x in loops), "a lag")
    before = {loop: stalls(loop) for loop in loops}
    popen.send_signal(signal.SIGSTOP)
    eventually(lambda: "T (stopped)" in Path(f"/proc/{popen.pid}/status").read_text(), "the stop")
    time.sleep(0.7)
    popen.send_signal(signal.SIGCONT)
    eventually(lambda: all(stalls(loop) > before[loop] for loop in loops), "the stall")


@pytest.mark.promise
def test_a_stop_reply_stops_sends_while_no_archiver_runs(site):
    who, first, second = site.someone(), *(sms() for _ in range(2))
    site.until_state(site.client.send(first.evolve(recipient=who.sms)), "sent")
    site.sandbox.post_replies_to(site.settings.receipts.address(ReceiptScope("sms", "texts")).url)
    SandboxClient(site.sandbox.http_url).reply(who.sms, "STOP")
    refused = site.until_state(site.client.send(second.evolve(recipient=who.sms)), "dead", "sent")
    assert (refused.state, refused.attempts[-1]["reason"]) == ("dead", "suppressed")
    assert len(site.accepted(who.sms)) == 1
    assert not site.stores.records.get(first.id)


@pytest.mark.promise
def test_an_unsubscribe_link_stops_sends_while_no_archiver_runs(site):
    who, workflow = site.someone(), site.workflow('steps = [{ send = ["email"] }]')
    site.send(who, workflow)
    (sent,) = eventually(lambda: site.accepted(who.email), "the email", 60)
    header = next(text for name, text in sent.headers.items() if name.lower() == "list-unsubscribe")
    token = header.strip("<> ").rpartition("/")[2]
    url = f"{site.deployment.api_url}/p/{token}"
    assert requests.post(url, data={"List-Unsubscribe": "One-Click"}, timeout=60).status_code == 200
    later = site.client.send_to(who.id, workflow, {"code": "8"})
    assert site.until_state(later, "skipped", "routed").state == "skipped"
    assert len(site.accepted(who.email)) == 1
    assert not site.stores.records.get(who.run)
