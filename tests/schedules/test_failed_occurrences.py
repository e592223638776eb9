"""What an application and an operator see of an occurrence that the beat gives up."""

import json
import shutil
from collections import Counter
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import pairwise
from zoneinfo import ZoneInfo

import httpx
import pytest

from notify import Topics
from notify.core.directory.person import person_key
from notify.core.family import run_id
from notify.errors import InvalidInput, InvalidNotification
from notify.schedules.editing import after_edit
from notify.schedules.failed.giving_up import after_invalid
from notify.schedules.schedule import occurrence_id
from notify.schedules.storage.entry import Occurrence, Position
from notify.stores.archive import DeadLetterFilter
from notify.web.console.person_paths import person_path
from tests.support.intake.schedule_rig import HOUR, Rig
from tests.support.workflows.families_site import families_site
from tests.support.workflows.people_site import write_workflow
from tests.support.workflows.stepping import stepped_notify

pytestmark = [pytest.mark.broker, pytest.mark.redis]

NEWS = {"template": "news", "variables": {"code": "7"}, "body": None, "origin": "api"}
KINDS = ["address", "person", "topic"]


class Late:
    """A beat, workers and an archiver that run when the test says so."""

    def __init__(self, notify):
        self.notify, self.site, self.schedules = notify, notify.site, notify.schedules
        self.who, self.arrived = self.site.someone(), Counter()
        self.name, self.folder = f"shop.{self.who.run}", self.site.config / "templates/news"
        self.write_template()
        self.texts = []
        self.rig = Rig(self.schedules)

    def write_template(self, **files):
        write_workflow(self.site.config, "news", 'steps = [{ send = ["sms"] }]', files=files)

    def follow(self, *people):
        Topics.on(self.notify.stores, by="test").change(
            self.who.run, add=[each.id for each in people]
        )

    def store(self, kind="address", ago=2 * HOUR, **values):
        """Stores a daily schedule whose first time was so long ago, and returns its id."""
        self.follow(self.who)
        values = {
            "address": {"recipient": self.who.sms},
            "person": {"channel": "person", "recipient": self.who.id},
            "topic": {"channel": "person", "recipient": None, "topic": self.who.run},
        }[kind] | values
        cron = f"{datetime.now(UTC) - ago:%M %H} * * *"
        self.planned = self.rig.put(self.name, since=ago + HOUR, **NEWS | {"cron": cron} | values)
        self.id = occurrence_id(self.name, self.planned)
        return self.id

    def run(self):
        self.rig.scheduler.tick()
        queues = self.notify.queues
        while queues.waiting:
            queues.waiting.sort(key=lambda each: each[0])
            due, envelope = queues.waiting.pop(0)
            queues.time = max(queues.time, due)
            arrived = self.notify.deliver(envelope)[1]
            self.arrived.update(recipient for recipient, _ in arrived)
            self.texts += (text for _, text in arrived)
        self.notify.archive()

    def command(self, *arguments):
        done = self.site.deployment.cli(*arguments)
        self.run()
        return done

    def fire(self, *more):
        return self.command("schedule", "fire", self.name, "--planned", str(self.planned), *more)

    def console(self, method, path):
        url = self.site.deployment.console_url
        form = {"recipient": ""} if method == "POST" else None
        response = httpx.request(method, url + path, data=form, headers={"Origin": url}, timeout=30)
        return " ".join(response.text.split())

    def status(self, id, *names):
        shown = self.site.shop.call("GET", f"notifications/{id}").json()
        return [shown.get(each) for each in names]


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    options = {"retry_delays": [1, 3600], "give_up_after": "3d"}
    with families_site(tmp_path_factory.mktemp("late"), servers, ["app"], **options) as site:
        site.stores.dead_letters.create()
        site.deployment.api(console=True)
        yield site


@pytest.fixture
def late(site, monkeypatch):
    # A broadcast goes to those who had subscribed by its planned time, which is in the past here.
    monkeypatch.setattr(
        "notify.stores.directory.topics.instant", lambda _: datetime(2020, 1, 1, tzinfo=UTC)
    )
    with stepped_notify(site) as notify:
        monkeypatch.setattr("notify.client.Publisher", lambda *_: notify.queues)
        made, schedules = Late(notify), notify.schedules
        with closing(made.rig.scheduler):
            yield made
        schedules.write(replace(each, score=None) for each in schedules.entries())
        schedules.redis.delete(f"{schedules.prefix}:uncovered")


@pytest.mark.promise
@pytest.mark.parametrize("has_template", [True, False])
@pytest.mark.parametrize("kind", KINDS)
def test_it_fails_under_its_own_id_and_can_be_sent_once_later(late, kind, has_template):
    id = late.store(kind, expires_after="90m")
    if not has_template:
        shutil.rmtree(late.folder)
    late.run()
    result = "missed" if kind == "person" else None
    assert late.status(id, "state", "reason", "result") == ["failed", "expired", result]
    entry = late.schedules.get(late.name)
    assert (entry.state, entry.position.history[0].id) == ("active", id)
    assert entry.error and not late.arrived
    route = "broadcasts" if kind == "topic" else "notifications"
    assert entry.error in late.site.shop.call("GET", f"{route}/{id}").json()["explanation"]

    late.write_template()
    assert [json.loads(late.fire("--json").stdout)["before"] for _ in "12"] == [False, True]
    assert late.arrived == {late.who.sms: 1}
    assert late.status(id, "state") == ["sent" if kind == "address" else "routed"]
    assert late.schedules.get(late.name).error == ""
    late.command("dead", "replay", id, "--yes")
    assert late.arrived == {late.who.sms: 1}


def test_the_occurrence_that_causes_a_quarantine_fails(late):
    id = late.store(ago=timedelta(minutes=2))
    declared = 'description = "x"\n[variables.code]\ntype = "date"\nsample = 2020-01-01\n'
    late.write_template(**{"template.toml": declared})
    late.run()
    assert late.schedules.get(late.name).state == "quarantined"
    assert late.status(id, "state", "reason") == ["failed", "invalid"]
    assert "variables.code" in late.command("dead", "replay", id).stdout
    assert "variables.code" in late.fire().stderr
    late.write_template()
    assert (late.fire().returncode, late.arrived) == (0, {late.who.sms: 1})


@pytest.mark.parametrize(
    ("command", "code", "count"),
    [
        ("dead replay {id} --yes", 0, 1),
        ("cancel {id} --yes", 1, 0),
        ("cancel --label team={run} --yes", 1, 0),
        ("privacy erase {sms} --yes", 1, 0),
        ("schedule edit {name} sms +491701239999", 1, 0),
    ],
)
def test_it_is_not_fired_if_it_was_dealt_with(late, command, code, count):
    id = late.store(labels={"team": late.who.run})
    late.run()
    done = late.command(*command.format(**vars(late.who) | {"id": id, "name": late.name}).split())
    assert done.returncode == 0, done.stderr
    assert (late.fire().returncode, late.arrived.total()) == (code, count)


REPLAY = "dead replay --reason expired --schedule {name}"


def run(late, command, *more):
    values = vars(late.who) | {"id": late.id, "name": late.name, "day": late.planned.date()}
    return late.command(*command.format(**values).split(), *more)


@pytest.mark.promise
@pytest.mark.parametrize(
    ("kind", "has_template"), [("address", True), ("person", False), ("topic", False)]
)
def test_a_replay_renders_the_current_schedule_and_clears_its_error(late, kind, has_template):
    late.store(kind)
    if not has_template:
        shutil.rmtree(late.folder)
    late.run()
    late.write_template(**{"sms.txt": "Take {{ code }}"})
    entry = late.schedules.get(late.name)
    edited = entry.schedule.evolve(variables={"code": "one pill"})
    late.schedules.write([replace(entry, schedule=edited)])
    assert "1 are rendered from their current schedules" in run(late, REPLAY).stdout
    assert late.schedules.get(late.name).error
    run(late, REPLAY, "--yes")
    assert (late.texts, late.schedules.get(late.name).error) == (["Take one pill"], "")
    assert (late.fire().returncode, late.arrived) == (0, {late.who.sms: 1})


@pytest.mark.promise
@pytest.mark.parametrize(
    ("change", "reason", "has_template"),
    [
        ("schedule edit {name} sms +491701239999", "other recipient", True),
        ("schedule edit {name} person --topic {run}", "other recipient", False),
        ("schedule edit {name} --exclude {day}", "day excluded", True),
        ("schedule pause {name}", "schedule paused", True),
        ("schedule remove {name} --yes", "schedule deleted", True),
        ("schedule remove {name} --yes", "schedule deleted", False),
    ],
)
def test_a_replay_leaves_out_what_the_schedule_would_not_send(late, change, reason, has_template):
    late.store()
    if not has_template:
        shutil.rmtree(late.folder)
    late.run()
    late.write_template()
    assert run(late, change).returncode == 0
    assert f"left out: 1, {reason}" in run(late, REPLAY).stdout
    assert f"left out: 1, {reason}" in run(late, REPLAY, "--yes").stdout
    assert late.fire().returncode and not late.arrived
    run(late, "dead replay {id} --yes")
    assert late.arrived.total() == (reason == "schedule deleted")


@pytest.mark.parametrize("has_template", [True, False])
def test_a_replay_after_a_change_to_the_zone_person_waits_for_no_clock(late, has_template):
    late.store("topic", zone="UTC")
    if not has_template:
        shutil.rmtree(late.folder)
    late.run()
    late.write_template()
    late.schedules.edit(late.name, {"zone": "person"})
    late.run()
    before = late.schedules.get(late.name)
    run(late, REPLAY, "--yes")
    after = late.schedules.get(late.name)
    assert (after.next_at, after.position.begun) == (before.next_at, before.position.begun)
    assert late.arrived.total() == 1


@pytest.mark.parametrize("has_template", [True, False])
def test_a_replay_knows_the_day_of_an_occurrence_in_peoples_zones(late, has_template):
    local = datetime.now(ZoneInfo("Etc/GMT-14")) - 30 * HOUR
    late.store("topic", 30 * HOUR, zone="person", cron=f"{local:%M %H %d %m} *")
    if not has_template:
        shutil.rmtree(late.folder)
    late.run()
    late.write_template()
    late.schedules.edit(late.name, {"zone": "Etc/GMT+12", "exclude": [local.date()]})
    assert "left out: 1, day excluded" in run(late, REPLAY).stdout


@pytest.mark.parametrize("changes", [["remove {name} --yes"], ["pause {name}", "resume {name}"]])
def test_a_replayed_topic_arrives_although_its_schedule_was_stopped(late, changes):
    local = datetime.now(ZoneInfo("Etc/GMT-14")) - 30 * HOUR
    late.store("topic", 30 * HOUR, zone="person", cron=f"{local:%M %H %d %m} *")
    shutil.rmtree(late.folder)
    late.run()
    late.write_template()
    for change in changes:
        assert run(late, f"schedule {change}").returncode == 0
    assert not late.arrived
    done = run(late, "dead replay {id} --yes")
    assert late.arrived == {late.who.sms: 1}, done.stdout + done.stderr


def test_the_console_sends_an_occurrence_again_by_the_same_rule(late):
    id = late.store()
    shutil.rmtree(late.folder)
    late.run()
    late.write_template(**{"sms.txt": "Take {{ code }}"})
    (row,) = late.site.stores.dead_letters.get(id)
    path = f"/notifications/{id}/letters/{row.seq}"
    late.schedules.pause(late.name)
    assert "its schedule is paused" in late.console("POST", path)
    late.schedules.resume(late.name)
    late.schedules.edit(late.name, {"variables": {"code": "one pill"}})
    assert "rendered from its current schedule" in late.console("POST", path)
    late.console("POST", f"{path}/send")
    worker = late.site.deployment.worker()  # The console publishes to the real RabbitMQ.
    try:
        late.site.deployment.until_sent(id)
    finally:
        worker.stop()
    assert [each.body for each in late.site.accepted(None)] == ["Take one pill"]
    late.site.sandbox.clear()


def test_a_replay_renews_the_expiry_only_on_request(late):
    late.store(expires_after="90m")
    late.run()
    assert "left out: 1, expired" in run(late, REPLAY, "--yes").stdout
    run(late, REPLAY, "--expires-in", "1h", "--yes")
    assert late.arrived.total() == 1


def test_a_cancellation_before_its_record_covers_it_too(late):
    late.store(labels={"team": late.who.run})
    late.command("cancel", "--label", f"team={late.who.run}", "--yes")
    assert "was cancelled" in late.fire().stderr and not late.arrived


def test_a_fixed_zone_neither_repeats_nor_cancels_the_time_of_waiting_runs(late):
    local = datetime.now(ZoneInfo("Etc/GMT-14")) - HOUR / 2
    late.store("topic", HOUR / 2, zone="person", cron=f"{local:%M %H} * * *")
    late.rig.scheduler.tick()
    late.schedules.edit(late.name, {"zone": "UTC"})
    late.run()
    assert late.arrived.total() == 1
    assert late.schedules.get(late.name).next_at == late.planned + (14 + 24) * HOUR


def begin(late, **values):
    """Publishes two days' occurrences of a topic, and returns the later one's local time."""
    late.site.people.update(late.who.id, zone="Etc/GMT+12")
    local = (datetime.now(ZoneInfo("Etc/GMT-14")) - HOUR / 2).replace(second=0, microsecond=0)
    late.store("topic", 24.5 * HOUR, zone="person", cron=f"{local:%M %H} * * *", **values)
    late.rig.scheduler.tick()
    return local.replace(tzinfo=None)


@pytest.mark.promise
@pytest.mark.parametrize(
    ("changes", "cancelled"),
    [
        ({"cron": "59 23 * * *"}, [False, False]),
        ({"cron": "59 23 * * *", "zone": "Etc/GMT+12"}, [False, False]),
        ({"variables": {"code": "8"}, "topic": "other"}, [False, False]),
        ({"exclude": ["{today}"]}, [False, True]),
        ({"exclude": ["{yesterday}"], "zone": "UTC"}, [True, False]),
        ({"end": "{today}"}, [False, False]),
        ({"end": "{yesterday}"}, [False, True]),
        ({"paused": True}, [True, True]),
    ],
    ids=str,
)
def test_an_edit_keeps_or_cancels_each_occurrence_that_has_begun(late, changes, cancelled):
    today = begin(late).date()
    text = json.dumps(changes).replace("{today}", str(today))
    late.schedules.edit(late.name, json.loads(text.replace("{yesterday}", str(today - 24 * HOUR))))
    shown = json.loads(late.command("schedule", "show", late.name, "--json").stdout)
    assert [each["cancelled"] for each in shown["begun"]] == cancelled
    assert late.arrived.total() == cancelled.count(False)
    assert all(each["next"][:10] > str(today) for each in shown["next"])


@pytest.mark.parametrize(
    ("by", "is_cancelled"),
    [("--label series={run}", True), ("--label series=other", False), ("--template news", True)],
)
def test_what_has_begun_shows_a_cancellation_by_label_or_template(late, by, is_cancelled):
    begin(late, labels={"series": late.who.run})
    cancel = "cancel", *by.format(run=late.who.run).split(), "--yes"
    late.command(*cancel)
    shown = json.loads(late.command("schedule", "show", late.name, "--json").stdout)
    assert late.command(*cancel, "--lift").returncode == 0  # Later tests use the template too.
    assert [each["cancelled"] for each in shown["begun"]] == [is_cancelled] * 2
    assert late.arrived.total() == (0 if is_cancelled else 2)


def test_a_date_that_is_excluded_while_the_beat_publishes_it_is_cancelled(late, monkeypatch):
    publish_many = late.notify.queues.publish_many

    def edit_first(*arguments, **options):
        today = (datetime.now(ZoneInfo("Etc/GMT-14")) - HOUR / 2).date()
        late.schedules.edit(late.name, {"exclude": [today]})
        return publish_many(*arguments, **options)

    with monkeypatch.context() as patched:
        patched.setattr(late.notify.queues, "publish_many", edit_first)
        begin(late)
    late.run()
    assert late.arrived.total() == 1


def test_an_occurrence_that_has_begun_excuses_no_rule_that_never_fires(late):
    begin(late)
    never = {"cron": "0 23 * * *", "quiet": "22:00-07:00", "quiet_policy": "skip"}
    for end in {}, {"end": "2999-01-01"}:
        with pytest.raises(InvalidInput, match="quiet: leaves nothing"):
            late.schedules.edit(late.name, never | end)


def test_the_notice_names_the_date_that_cancels_a_deferred_occurrence(late):
    day = (datetime.now(ZoneInfo("Etc/GMT-14")) - 25 * HOUR).date()
    rule = {"cron": f"0 23 {day:%d %m} *", "quiet": "22:00-00:30"}
    late.store("topic", 50 * HOUR, zone="person", **rule)
    late.rig.scheduler.tick()
    assert f"exclude {day}, or" in run(late, "schedule show {name}").stdout
    assert "is cancelled" in run(late, "schedule edit {name} --exclude", str(day)).stderr


def test_a_persons_next_due_time_is_that_of_their_waiting_run(late):
    late.site.people.update(late.who.id, zone="Etc/GMT+12")
    local = (datetime.now(ZoneInfo("Etc/GMT-14")) - HOUR / 2).replace(second=0, microsecond=0)
    late.store("topic", HOUR / 2, zone="person", cron=f"{local:%M %H} * * *")
    late.rig.scheduler.tick()
    for _ in "broadcast", "run":
        late.notify.deliver(late.notify.queues.waiting.pop(0)[1])
    late.notify.archive()
    due = late.planned + 26 * HOUR
    page = late.console("GET", person_path(late.notify.stores, person_key(late.who.id)))
    assert f"the next is due on {due.day} {due:%B %Y at %H:%M}" in page
    late.run()


@pytest.mark.parametrize("is_from_release_07", [False, True])
def test_a_deletion_cancels_what_has_begun_whatever_the_zone_is_by_then(late, is_from_release_07):
    begin(late)
    if is_from_release_07:
        late.schedules.update(
            late.name, lambda each: replace(each, position=replace(each.position, begun=None))
        )
    late.schedules.edit(late.name, {"zone": "UTC"})
    late.schedules.remove(late.name)
    late.run()
    assert not late.arrived


@pytest.mark.parametrize("ago", [-HOUR, HOUR / 10], ids=["coming", "fired"])
def test_the_zone_person_keeps_the_coming_occurrence_and_repeats_none(late, ago):
    late.site.people.update(late.who.id, zone="Asia/Tokyo")
    late.store("topic", ago, zone="UTC")
    late.rig.scheduler.tick()
    late.schedules.edit(late.name, {"zone": "person"})
    late.run()
    assert late.arrived.total() == 1
    assert late.schedules.get(late.name).next_at == late.planned + (24 - 14) * HOUR


def test_the_kept_occurrence_reaches_those_who_subscribed_before_the_edit(late, monkeypatch):
    recently = datetime.now(UTC) - HOUR
    monkeypatch.setattr("notify.stores.directory.topics.instant", lambda _: recently)
    late.store("topic", -HOUR, zone="UTC")
    late.schedules.edit(late.name, {"zone": "person"})
    late.run()
    assert late.arrived.total() == 1


def test_a_schedule_says_that_its_recipient_is_suppressed_until_that_ends(late):
    def errors():
        listed = json.loads(run(late, "schedule list --json").stdout)
        found = json.loads(run(late, "find {sms} --json").stdout)["schedules"]
        return [each["error"] or "" for each in (*listed, *found)]

    late.store(ago=-HOUR)
    run(late, "suppression add sms {sms}")
    assert ["its recipient is suppressed" in each for each in errors()] == [True, True]
    run(late, "suppression remove sms {sms}")
    assert errors() == ["", ""]


def test_an_earlier_failure_hides_no_suppression(late):
    late.store()
    late.run()
    run(late, "suppression add sms {sms}")
    (listed,) = json.loads(run(late, "schedule list --json").stdout)
    assert "its recipient is suppressed" in listed["error"]
    assert listed["error"].endswith(late.schedules.get(late.name).error or "an error")


def test_a_reminder_to_a_former_number_is_found_by_the_new_one(late):
    late.store(ago=-HOUR)
    late.site.people.update(late.who.id, sms="+491701239998")
    late.run()
    assert (
        f"{late.name} sends to them at a former address" in run(late, "find +491701239998").stdout
    )


def test_one_that_a_dying_beat_has_published_is_not_reported(late):
    id = late.store()
    before = late.schedules.get(late.name)
    late.fire()
    late.schedules.write([replace(before, meta=late.schedules.get(late.name).meta)])
    late.run()
    entry = late.schedules.get(late.name)
    assert (entry.error, [(e.id, e.error) for e in entry.position.history]) == ("", [(id, "")])
    assert (late.status(id, "state"), late.arrived.total()) == (["sent"], 1)
    assert not late.notify.stores.dead_letters.get(id)


@pytest.mark.parametrize("kind", KINDS)
def test_one_that_no_store_covers_is_unknown(late, kind):
    id = late.store(kind)
    late.schedules.record_uncovered(datetime.now(UTC))
    late.run()
    assert late.status(id, "state") == ["unknown"]
    assert "--unknown" in late.fire().stderr and not late.arrived
    late.fire("--unknown")
    assert late.arrived == {late.who.sms: 1}


def in_zones(late, **zones):
    """Subscribers of a topic whose time came in the first zone five hours ago."""
    people = {name: late.site.someone() for name in zones}
    for name, each in people.items():
        late.site.people.update(each.id, zone=zones[name])
    late.follow(*people.values())
    local = datetime.now(ZoneInfo("Etc/GMT-14")) - 5 * HOUR
    late.store(
        "topic", 5 * HOUR, zone="person", cron=f"{local:%M %H} * * *", misfire={"grace": "90m"}
    )
    return people


@pytest.mark.promise
@pytest.mark.parametrize(("is_covered", "result"), [(True, "missed"), (False, "unknown")])
def test_a_late_beat_is_late_for_each_subscriber_separately(late, is_covered, result):
    people = in_zones(
        late, past="Etc/GMT-12", out="Etc/GMT-12", grace="Etc/GMT-10", ahead="Etc/GMT-7"
    )
    late.site.people.set_preferences(people["out"].id, {"news": {"*": False}})
    if not is_covered:
        late.schedules.record_uncovered(datetime.now(UTC))
    late.run()
    runs = [run_id(late.id, person_key(each.id)) for each in people.values()]
    results = [late.status(each, "result")[0] for each in runs]
    assert results == [result, "not_wanted", "reached", "reached"]
    assert [late.arrived[each.sms] for each in people.values()] == [0, 0, 1, 1]
    late.command("dead", "replay", runs[0], "--yes", "--unknown")
    assert [late.arrived[each.sms] for each in people.values()] == [1, 0, 1, 1]


@pytest.mark.parametrize(
    ("hours", "zone", "result"),
    [(5, "Etc/GMT-7", "reached"), (5, "Etc/GMT-12", "missed"), (28, "Etc/GMT+12", "missed")],
)
def test_so_it_is_for_a_send_at_in_the_persons_zone(late, hours, zone, result):
    who, at = late.who, datetime.now(ZoneInfo("Etc/GMT-14")) - hours * HOUR
    late.site.people.update(who.id, zone=zone)
    values = NEWS | {"origin": "once", "channel": "person", "recipient": who.id}
    late.rig.put(f"shop:{who.run}", since=30 * HOUR, at=at, local_time=f"{at:%FT%T}", **values)
    late.run()
    assert late.status(f"shop:{who.run}", "result") == [result]
    assert late.arrived[who.sms] == (result == "reached")


def test_an_extra_occurrence_waits_for_no_zone(late):
    late.store("topic", -HOUR, zone="person", cron="0 8 29 2 *")
    before = late.notify.queues.time
    late.command("schedule", "fire", late.name, "--yes")
    assert (late.arrived.total(), late.notify.queues.time) == (1, before)


@pytest.mark.parametrize(("hours", "state"), [(25, "active"), (26.5, "ended")])
def test_a_topics_schedule_ends_after_the_last_zone(late, hours, state):
    local = datetime.now(ZoneInfo("Etc/GMT-14")) - hours * HOUR
    late.store("topic", hours * HOUR, zone="person", cron=f"{local:%M %H} * * *", end=local.date())
    late.rig.scheduler.tick()
    assert (late.schedules.get(late.name).state, len(late.notify.queues.waiting)) == (state, 1)
    late.schedules.remove(late.name)
    assert bool(late.schedules.ledger.cancellation(f"schedule {late.name}")) == (state == "active")


def daily_at(time):
    return {"cron": f"{time:%M %H} * * *"}


def daytime():
    """Returns the time in a zone in which it is hours from midnight."""
    times = (datetime.now(ZoneInfo(each)) for each in ("UTC", "Etc/GMT-12"))
    return next(each for each in times if 4 <= each.hour < 20)


@pytest.mark.promise
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize(
    ("moves", "is_replayed"), [([1], False), ([2, 1], False), ([-1], True), ([1, -1], True)]
)
def test_a_failed_occurrence_gives_way_to_a_later_time_on_its_day(late, kind, moves, is_replayed):
    now = daytime()
    late.store(kind, zone=now.tzinfo.key, misfire={"grace": "30m"}, **daily_at(now - 2 * HOUR))
    late.run()
    for hours in moves:
        late.schedules.edit(late.name, daily_at(now + hours * HOUR))
    replayed = late.command("dead", "replay", late.id, "--yes")
    assert ("moved to later that day" in replayed.stdout + replayed.stderr) is not is_replayed
    assert late.arrived.total() == is_replayed
    assert (late.schedules.get(late.name).next_at < now + 3 * HOUR) is not is_replayed


def edit_after_the_first_zone(late, steps):
    """Edits a topic's schedule, and returns the person who has had its occurrence by then."""
    now = datetime.now(ZoneInfo("Etc/GMT-14")).replace(second=0, microsecond=0)
    back = 2 if now.hour < 2 else 0  # so that both times are on one date
    old, new = now - (back + 1.5) * HOUR, now - (back + 0.1) * HOUR
    # The old time has passed for this person, and the new one is still ahead.
    early = late.site.someone(zone=f"Etc/GMT-{13 - back}")
    late.site.people.update(late.who.id, zone="Etc/GMT+12")
    late.follow(early)
    late.store("topic", now - old, zone="person", misfire={"grace": "5h"}, **daily_at(old))
    late.rig.scheduler.tick()
    queues = late.notify.queues
    while due := next((each for each in queues.waiting if each[0] <= queues.time), None):
        queues.waiting.remove(due)
        late.arrived.update(recipient for recipient, _ in late.notify.deliver(due[1])[1])
    assert late.arrived == {early.sms: 1}

    schedules, name = late.schedules, late.name
    actions = {
        "pause": lambda: schedules.pause(name),
        "resume": lambda: schedules.resume(name),
        "move": lambda: schedules.edit(name, daily_at(new)),
        "exclude": lambda: schedules.edit(name, {"exclude": [old.date()]}),
        "undo": lambda: schedules.edit(name, {}, clear=["exclude"]),
        "tick": late.rig.scheduler.tick,
    }
    for step in steps.split():
        actions[step]()
    return early


@pytest.mark.promise
@pytest.mark.parametrize(
    ("steps", "is_replaced"),
    [
        ("pause move resume", True),
        ("pause resume move", True),
        ("exclude undo", True),
        ("exclude move undo", True),
        ("exclude undo tick exclude undo", True),
        ("exclude undo tick move", True),
        ("pause resume", False),
        ("pause move", False),
        ("exclude move", False),
    ],
)
def test_a_stopped_occurrence_is_replaced_for_those_who_have_not_had_it(late, steps, is_replaced):
    early = edit_after_the_first_zone(late, steps)
    late.run()
    assert [late.arrived[each.sms] for each in (early, late.who)] == [1, is_replaced]
    labels = (("schedule", late.name),)
    letters = late.site.stores.dead_letters.stream(DeadLetterFilter(labels=labels))
    assert {each.letter.reason for each in letters} <= {"cancelled"}


def fail_replacement(late, monkeypatch, *, is_rendered):
    """Returns the id of a failed replacement, whose letter has its content or its schedule."""

    def refuse(*_):
        raise InvalidNotification("body", "is refused")

    entry = late.schedules.get(late.name)
    planned = entry.position.upcoming(entry.schedule)
    with monkeypatch.context() as patched:
        if is_rendered:
            patched.setattr("notify.schedules.beat.firing.notification", refuse)
        else:
            declared = 'description = "x"\n[variables.code]\ntype = "date"\nsample = 2020-01-01\n'
            late.write_template(**{"template.toml": declared})
        late.run()
    late.write_template()
    late.planned = planned
    id = occurrence_id(late.name, planned)
    assert late.status(id, "state") == ["failed"]
    return id


@pytest.mark.promise
@pytest.mark.parametrize("is_rendered", [True, False])
@pytest.mark.parametrize(
    ("steps", "way"),
    [("pause move resume", "fire"), ("exclude undo", "replay"), ("exclude move undo", "replay")],
)
def test_a_failed_replacement_is_replayed_for_those_who_have_not_had_the_day(
    late, monkeypatch, steps, way, is_rendered
):
    early = edit_after_the_first_zone(late, steps)
    id = fail_replacement(late, monkeypatch, is_rendered=is_rendered)
    assert late.arrived == {early.sms: 1}
    done = late.fire() if way == "fire" else late.command("dead", "replay", id, "--yes")
    assert late.arrived == {early.sms: 1, late.who.sms: 1}, done.stdout + done.stderr


def test_a_failed_replacement_is_not_replayed_in_a_fixed_zone(late, monkeypatch):
    early = edit_after_the_first_zone(late, "exclude undo")
    id = fail_replacement(late, monkeypatch, is_rendered=False)
    late.schedules.edit(late.name, {"zone": "Etc/GMT-14"})
    done = late.command("dead", "replay", id, "--yes")
    assert "fixed zone" in done.stdout + done.stderr
    assert late.arrived == {early.sms: 1}


def test_a_stopped_occurrence_is_remembered_until_its_failed_replacement_is_recorded(late):
    edit_after_the_first_zone(late, "exclude undo")
    entry = late.schedules.get(late.name)
    planned = entry.position.upcoming(entry.schedule)
    failed = after_invalid(entry.position, entry.schedule, planned, planned)
    assert failed.past(entry.schedule, planned + 72 * HOUR).begun == entry.position.begun
    assert not replace(failed, failures=()).past(entry.schedule, planned + 72 * HOUR).begun


def test_a_time_that_is_still_ahead_is_planned_after_a_pause(late):
    late.store("topic", zone="person", cron="0 8 * * *")
    first = late.schedules.get(late.name).schedule
    begun = datetime(2030, 3, 1, 8, tzinfo=ZoneInfo("Etc/GMT-14"))
    position = Position(watermark=begun).with_begun(first, [Occurrence(planned=begun, at=begun)])
    paused, moved = first.evolve(paused=True), first.evolve(paused=True, cron="0 18 * * *")
    for old, new in pairwise([first, paused, moved, resumed := moved.evolve(paused=False)]):
        stored = after_edit(position, old, new, begun + HOUR, anew=False).encode()
        position = Position.decode(stored)
    assert position.upcoming(resumed) == begun + 10 * HOUR
    assert position.upcoming(resumed.evolve(zone="UTC")).day == 2
