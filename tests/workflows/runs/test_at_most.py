"""A workflow's ``at_most`` sends the first runs, and skips the others."""

from datetime import timedelta
from unittest.mock import patch

import pytest

from notify import Tenants
from notify.errors import ConfigError
from notify.templates import Template
from notify.workflows.preview import preview_run
from tests.support.workflows.families_site import families_site
from tests.support.workflows.people_site import CONTENT, sms_then_email, write_workflow
from tests.support.workflows.stepping import stepped_notify

pytestmark = [pytest.mark.broker, pytest.mark.redis]

HOURLY = 'at_most = { runs = 1, per = "1h" }\n'
BY_CODE = 'at_most = { runs = 1, per = "1h", by = "code" }\n'
SMS, INBOX = 'steps = [{ send = ["sms"] }]\n', 'always = ["inbox"]\n'


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    options = {"retry_delays": [1, 60, 600, 3600], "give_up_after": "3d"}
    with families_site(tmp_path_factory.mktemp("at-most"), servers, **options) as site:
        Tenants.on(site.stores, by="test").put("acme")
        site.deployment.api(console=True)
        yield site


class Alerts:
    """Sends one workflow to one person. Runs are named by a letter."""

    def __init__(self, notify, text):
        self.notify, self.site, self.who = notify, notify.site, notify.site.someone()
        self.workflow = self.site.workflow(text, files={"inbox.txt": "Hello"})

    def id(self, name):
        return f"shop:{self.who.run}-{name}"

    def edit(self, text, **files):
        write_workflow(self.site.config, self.workflow, text, files=files)

    def queue(self, name, code="7", **fields):
        fields = {"id": self.id(name)} | fields
        self.notify.client().send_to(self.who.id, self.workflow, {"code": code}, **fields)

    def send(self, name, code="7", **fields):
        self.queue(name, code, **fields)
        return self.wait(0)

    def wait(self, minutes):
        """Lets the time pass, and returns what was sent, such as "a:sms b:sms"."""
        queues, sent = self.notify.queues, []
        end = queues.time + timedelta(minutes=minutes)
        while due := [each for each in queues.waiting if each[0] <= end]:
            queues.waiting.remove(first := min(due, key=lambda each: each[0]))
            queues.time = max(queues.time, first[0])
            if self.notify.deliver(first[1])[1]:
                sent.append(first[1].notification.id.rpartition("-")[2])
        queues.time = end
        return " ".join(sent)

    def status(self, name):
        self.notify.archive()
        return self.site.shop.get(self.id(name)).json()

    def begin_quiet_hours(self):
        """They last for five hours."""
        start = self.notify.queues.time - timedelta(minutes=1)
        span = f"{start:%H:%M}-{start + timedelta(minutes=301):%H:%M}"
        self.site.people.update(self.who.id, quiet=[span])


@pytest.fixture
def alerts(site):
    with stepped_notify(site) as notify:
        yield lambda text: Alerts(notify, text)


@pytest.mark.promise
def test_the_first_run_is_sent_at_once_and_the_others_are_skipped_for_an_hour(alerts):
    the = alerts(HOURLY + INBOX + SMS)
    assert the.send("a") == "a:inbox a:sms"
    the.wait(59)
    assert the.send("b") == ""
    the.wait(1)
    assert (the.send("c"), the.send("d")) == ("c:inbox c:sms", "")
    status = the.status("b")
    outcome = [status[each] for each in ("state", "reason", "result", "needs_attention")]
    assert outcome == ["skipped", "too_frequent", "not_wanted", False]
    assert [(e["id"], e["cause"]) for e in status["timeline"]] == [(the.id("a"), "too_frequent")]
    printed = the.site.deployment.cli("status", the.id("b")).stdout
    assert f"the run {the.id('a')} came first" in printed and "at most 1 run per 1h" in printed


def test_the_window_slides(alerts):
    the, sent = alerts('at_most = { runs = 2, per = "1h" }\n' + SMS), []
    for name in "abcdef":
        sent += the.send(name).split()
        the.wait(20)
    assert sent == ["a:sms", "b:sms", "d:sms", "e:sms"]


def test_each_value_tenant_person_and_workflow_counts_separately(alerts):
    the, other = alerts(BY_CODE + SMS), alerts(BY_CODE + SMS)
    assert [the.send("a"), the.send("b", "8"), the.send("c", 8)] == ["a:sms", "b:sms", ""]
    assert [the.send(name, tenant="acme") for name in "de"] == ["d:sms", ""]
    other.workflow, workflow = the.workflow, other.workflow
    assert other.send("f") == "f:sms"
    the.workflow = workflow
    assert the.send("g") == "g:sms"


def test_another_applications_run_counts_but_is_not_named(alerts):
    the = alerts(HOURLY + SMS)
    assert (the.send("a", id=f"bank:{the.who.run}-a"), the.send("b")) == ("a:sms", "")
    assert "bank" not in str(the.status("b"))


@pytest.mark.parametrize("always", ["", INBOX])
def test_quiet_hours_release_one_run_and_its_hour_begins_then(alerts, always):
    the = alerts(HOURLY + always + SMS)
    the.begin_quiet_hours()
    assert the.send("a") == (always and "a:inbox")
    assert [the.wait(70) + the.send(name) for name in "bcd"] == [""] * 3
    assert "waits to be sent" in the.status("d")["timeline"][0]["text"]
    assert the.wait(120) == "a:sms"
    assert (the.send("e"), the.wait(40), the.send("f")) == ("", "", f"{always and 'f:inbox '}f:sms")


def test_an_urgent_run_overtakes_one_that_waits_but_not_one_that_was_sent(alerts):
    the = alerts(HOURLY + SMS)
    the.begin_quiet_hours()
    assert the.send("a") == ""
    assert [the.send(name, priority="urgent") for name in "bc"] == ["b:sms", ""]


def test_an_admitted_run_falls_back_although_another_has_the_place_by_then(alerts):
    the = alerts(HOURLY + sms_then_email("delivered", "90m"))
    assert (the.send("a"), the.wait(70), the.send("b")) == ("a:sms", "", "b:sms")
    assert the.wait(30) == "a:email"


def test_a_run_that_sends_nothing_frees_its_place_and_its_replay_is_never_skipped(alerts):
    the = alerts(HOURLY + SMS)
    the.site.people.update(the.who.id, sms=None)
    assert (the.send("a"), the.status("a")["reason"]) == ("", "unreachable")
    the.site.people.update(the.who.id, sms=the.who.sms)
    assert the.send("b") == "b:sms"
    assert the.site.deployment.cli("dead", "replay", the.id("a"), "--yes").returncode == 0
    assert the.wait(0) == "a:sms"


@pytest.mark.parametrize("has_noticed", [False, True])
@pytest.mark.parametrize("how", ["id", "label"])
def test_a_cancelled_run_frees_its_place_at_once(alerts, how, has_noticed):
    the = alerts(HOURLY + SMS)
    the.begin_quiet_hours()
    the.send("a", labels={"alert": the.who.run})
    path = f"/{the.id('a')}" if how == "id" else f"?label=alert={the.who.run}"
    assert the.site.shop.call("DELETE", f"notifications{path}").status_code == 204
    the.wait(70 * has_noticed)
    assert (the.send("b"), the.send("c"), the.wait(400)) == ("", "", "b:sms")


def test_a_run_waits_for_a_rival_that_is_being_evaluated(alerts):
    the = alerts(HOURLY + 'steps = [{ send = ["sms"], if = "code == \'8\'" }]')
    the.queue("a", "7")
    the.queue("b", "8")
    (_, first), (_, second) = the.notify.queues.waiting
    the.notify.queues.waiting.clear()
    router = the.notify._pipelines["person"].main.router
    take_steps = router._take_steps

    def meanwhile(evaluation):
        if evaluation.run.id == the.id("a"):
            the.notify.deliver(second)
        return take_steps(evaluation)

    with patch.object(router, "_take_steps", meanwhile):
        the.notify.deliver(first)
    assert the.wait(1) == "b:sms"


def test_counting_starts_again_after_an_erasure(alerts):
    the = alerts(HOURLY + SMS)
    the.begin_quiet_hours()
    the.send("a")
    assert the.site.shop.call("DELETE", f"people/{the.who.id}").status_code == 204
    the.site.people.put(the.who.id, sms=the.who.sms)
    assert (the.send("b"), the.wait(400)) == ("b:sms", "")


def test_a_preview_does_not_count(alerts):
    the = alerts(BY_CODE + SMS)
    the.queue("previewed")
    run = the.notify.queues.waiting.pop()[1].notification
    preview = preview_run(run, the.site.settings, the.site.stores)
    assert preview["at_most"] == "1 run per 1h for each code"
    assert the.send("a") == "a:sms"


def test_a_digest_that_was_opened_before_an_edit_is_sent(alerts):
    the = alerts('digest = { wait = "10m" }\n' + SMS)
    the.send("a")
    the.edit(HOURLY + SMS)
    assert the.send("b") == "b:sms"
    assert the.wait(20).endswith(":sms")


def test_runs_from_before_their_variable_was_added_do_not_compete(alerts):
    the = alerts(SMS)
    the.queue("a")
    the.queue("b")
    declared = CONTENT["template.toml"] + '[variables.item]\ntype = "line"\nsample = "1"\n'
    the.edit(BY_CODE.replace("code", "item") + SMS, **{"template.toml": declared})
    assert the.wait(0) == "a:sms b:sms"


@pytest.mark.parametrize(
    ("text", "declared", "problem"),
    [
        (HOURLY, "secret = true\n", "at_most: cannot be used in a secret template"),
        (HOURLY + 'digest = { wait = "1m" }\n', "", "at_most: cannot be combined with a digest"),
        (BY_CODE.replace("code", "cod"), "", "at_most.by: must name a variable"),
        (HOURLY.replace("runs = 1", "runs = 0"), "", "at_most.runs: "),
        (HOURLY.replace("1h", "400d"), "", "at_most.per: .* at most a year"),
        ("at_most = { runs = 1 }\n", "", "at_most.per: "),
    ],
)
def test_a_rule_that_cannot_work_is_refused(tmp_path, text, declared, problem):
    files = {"template.toml": declared + CONTENT["template.toml"]}
    write_workflow(tmp_path, "alert", text + SMS, files=files)
    with pytest.raises(ConfigError, match=f"workflow.toml: {problem}"):
        Template(tmp_path / "templates/alert")
