"""Everything that release 0.1 has stored opens whole, and nothing is lost or sent twice."""

import json
import shutil
from contextlib import closing
from datetime import UTC, datetime, timedelta

import pytest

from notify import Schedules
from notify.errors import InvalidInput
from notify.maintenance.exporter.heartbeat import heartbeat
from notify.stores.archive import SCHEMA, DeadLetterStore
from notify.stores.archive.copying import copy_archive
from tests.support.archive.schema import describe
from tests.support.release_data import DATABASES, load, notification_in
from tests.support.waiting import eventually

pytestmark = [pytest.mark.promise, pytest.mark.broker, pytest.mark.redis]

KEPT_TABLES = {"care_cases", "care_digests", "care_state", "occurrences", "replays", "schedules"}
# These could be anybody's, so the upgrade asks for them to be drained first.
RESERVED_IDS = {"status:42", "schedule:mine:1"}

on_sqlite = pytest.mark.parametrize("site", ["sqlite"], indirect=True)
# Only that sample has replays and occurrences in its queues, and batches of schedules under way.
on_postgresql = pytest.mark.parametrize("site", ["postgresql"], indirect=True)


@pytest.fixture(params=DATABASES)
def site(request):
    with load(request, "4202b41", request.param) as loaded:
        yield loaded


def printed(site):
    return json.loads(site.read("expected.json"))


def without(values, *names):
    return {name: value for name, value in values.items() if name not in names}


def as_today(command, shown):
    """The same question and answer in today's form; the upgrade guide has the differences."""
    if command.startswith("archive reveals"):
        return "dead reveals --json", shown["reveals"]
    if command.startswith("privacy log"):
        return "privacy erased +491701230006 --json", {"erased": shown["erasures"]}
    if command.startswith("suppression list"):
        return command, shown["suppressions"]
    if command.startswith(("batch list", "dead replays")):
        # "finished" meant that all was published, and now means that all was delivered.
        def batch(each):
            return without(each, "actual", *(() if each["state"] == "paused" else ("state",)))

        return command, [*map(batch, shown)] if isinstance(shown, list) else batch(shown)
    if command.startswith("schedule show"):
        values = without(shown["definition"], "v", "misfire", "priority", "quiet_policy", "paused")
        if isinstance(file := values.get("file"), dict):
            values |= {"file": file["path"], "encoding": file["encoding"]}
        if "at" in values:
            values["at"] = values["at"].replace("+00:00", "Z")
        return command, values | {"state": shown["state"]}
    if command.startswith("dead show"):
        for letter in shown:
            for replay in letter.get("replays", ()):
                replay["number"] = replay.pop("seq")
                replayed = replay.pop("dead_seq"), replay.pop("from_generation")
                assert replayed == (letter["seq"], letter["generation"])
                if replay["state"] == "waiting":
                    del replay["new_generation"]
        return command, [without(each, "care", "became") for each in shown]
    if command.startswith("status"):
        state = "failed" if shown["state"] == "dead" else shown["state"]
        if shown.get("ledger", {}).get("attempt") == 0:  # a replay that no worker has taken yet
            state = "queued"
        today = without(shown, "scheduled") | {"state": state}
        if "archive" in shown:
            today["archive"] = [
                without(each, "dead_at", "archived_at") for each in shown["archive"]
            ]
        if step := shown.get("ledger", {}).get("step"):
            step["seconds"] = step.pop("rung")
        return command, today
    return command, shown


def test_every_command_shows_what_the_release_showed(site):
    site.run("prepare")
    expected = without(printed(site), "schedule list --limit 100 --json")
    assert len(expected) > 60
    site.compare(dict(as_today(*each) for each in expected.items()))
    for command, shown in expected.items():
        if command.startswith("schedule show"):
            latest = [(each["planned"], each.get("ref", "")) for each in shown.get("history", [])]
            history = json.loads(site.run(command))["history"][: len(latest)]
            assert [(each["planned"], each["id"]) for each in history] == latest


def test_the_archive_gets_the_tables_of_a_new_one_and_keeps_its_others(site, request):
    site.run("dead list")
    with closing(DeadLetterStore(site.deployment.settings.archive.url)) as store:
        store.check()
        assert store.version() == SCHEMA
        with store.reading() as connection:
            migrated = describe(connection)
        # A copy has them too, whichever database it is in.
        with closing(
            DeadLetterStore(f"sqlite:///{site.deployment.directory}/copy.sqlite3")
        ) as copy:
            copied = copy_archive(store, copy, lambda *_: None)
    assert copied["occurrences"] == site.execute("SELECT count(*) FROM occurrences")[0][0] > 0

    url = f"sqlite:///{site.deployment.directory}/new.sqlite3"
    if store.dialect == "postgresql":
        database = request.getfixturevalue("postgres").database()
        url = database.__enter__()
        request.addfinalizer(lambda: database.__exit__(None, None, None))
    with closing(DeadLetterStore(url)) as new:
        new.create()
        with new.reading() as connection:
            tables, indexes, *_ = describe(connection)
    assert without(migrated[0], *KEPT_TABLES) == tables
    assert migrated[0].keys() - tables.keys() == KEPT_TABLES
    assert indexes <= migrated[1]


def test_an_erasure_reaches_the_tables_that_have_no_successor(site):
    def rows():
        return str([site.execute(f"SELECT * FROM {name}") for name in sorted(KEPT_TABLES)])

    site.run("dead list")
    site.execute("INSERT INTO replays VALUES (1, 1, 0, 'ada', 1, 2, 'sent', 'to +491701230061')")
    assert rows().count("491701230061") == 2
    site.run("privacy erase +491701230061 --yes")
    assert "491701230061" not in rows()
    assert "Rest" not in rows()
    assert "+491701230060" in rows()
    assert "resting" not in {each["name"] for each in site.json("schedule list")}
    # Nor does a row there keep its letter from being deleted.
    site.execute("INSERT INTO replays VALUES (2, 1, 0, 'ada', 1, 2, 'sent', '')")
    site.execute("DELETE FROM dead_labels")
    site.execute("DELETE FROM dead_letters")


# Schedules.


def plans(site):
    """The state and the next planned instant of each schedule."""
    with Schedules(site.deployment.settings) as schedules:
        return {each.name: (each.state, each.next_at) for each in schedules.entries()}


def planned_by_release(site):
    return {
        each["name"]: (each["state"], (at := each.get("next_at")) and datetime.fromisoformat(at))
        for each in printed(site)["schedule list --limit 100 --json"]["schedules"]
    }


def due_times(site):
    return dict(site.redis.zrange(site.key("beat::schedule"), 0, -1, withscores=True))


def is_in_the_past(site):
    """On a machine whose clock is behind that of the sample, its occurrences are yet to come."""
    return all(each["properties"]["timestamp"] < site.redis.time()[0] for each in site.messages())


def forget_running_batches(site):
    site.execute("UPDATE batches SET state = 'paused' WHERE state = 'running'")


def test_schedules_keep_their_state_and_times_before_and_after_their_conversion(site):
    forget_running_batches(site)
    due = due_times(site)
    assert plans(site) == planned_by_release(site)
    site.run("prepare")
    assert plans(site) == planned_by_release(site)
    assert due_times(site) == pytest.approx(due, abs=0.001, rel=0)
    assert not site.redis.exists(site.key("beat::names"))
    fields = sorted(site.redis.hkeys(site.key("beat:standup")))
    assert fields == ["definition", "indexed", "meta", "recipients"]


@on_postgresql
def test_schedules_are_taken_over_when_no_occurrence_waits_in_a_queue(site):
    forget_running_batches(site)
    fired = site.execute("SELECT ref FROM occurrences WHERE ref != ''")
    assert fired
    for (id,) in fired:
        site.redis.set(site.key(f"n:{id}"), "v1|1|1|digest|1|texts|", nx=True)
    site.run("prepare")
    assert not site.redis.exists(site.key("beat::names"))
    assert plans(site) == planned_by_release(site)


def test_schedules_that_only_the_database_has_are_restored_once(site):
    forget_running_batches(site)
    site.redis.delete(*site.redis.scan_iter(site.key("beat:*"), count=1000))
    site.run("prepare")
    assert {each["name"] for each in site.json("schedule list")} == planned_by_release(site).keys()
    assert plans(site) == planned_by_release(site)
    site.run(f"schedule remove {' '.join(plans(site))} --yes")
    site.run("prepare")
    assert site.json("schedule list") == []
    assert "Today!" not in str(site.execute("SELECT spec FROM schedules"))


@on_sqlite
def test_changes_that_redis_has_missed_are_applied_and_no_others(site):
    site.execute("UPDATE schedules SET paused = 1, change = 10 WHERE name = 'bills'")
    removed = "spec = '{}', deleted_at = 1, ending = 'removed', change = 11"
    site.execute(f"UPDATE schedules SET {removed} WHERE name = 'later-1'")
    # This one was removed while Redis alone kept the schedules.
    site.redis.delete(site.key("beat:monthly"))
    site.redis.zrem(site.key("beat::schedule"), site.key("beat:monthly"))
    # And this one was set aside.
    site.redis.zrem(site.key("beat::schedule"), site.key("beat:standup"))
    site.redis.zadd(site.key("beat::quarantine"), {"standup": 1})
    site.redis.hset(site.key("beat::reasons"), "standup", "body: is too long")
    site.run("prepare")
    states = {each["name"]: each["state"] for each in site.json("schedule list")}
    assert states == {
        "alive": "active",
        "bills": "paused",
        "resting": "paused",
        "standup": "quarantined",
    }
    assert "body: is too long" in site.run("schedule show standup")


@on_sqlite
def test_schedules_can_be_read_before_they_are_converted(site):
    stored = site.redis.hgetall(site.key("beat:bills"))
    assert len(site.json("schedule list")) == 6
    with Schedules(site.deployment.settings) as schedules, pytest.raises(InvalidInput):
        schedules.add(
            "bills", {"every": "1h", "channel": "sms", "recipient": "+491701234567", "body": "x"}
        )
    assert site.redis.hgetall(site.key("beat:bills")) == stored


@on_sqlite
@pytest.mark.parametrize("command", ["prepare", "prepare --no-queues", "recover --yes"])
def test_the_doctor_asks_for_the_conversion_until_a_command_has_made_it(site, command):
    def severity():
        findings = json.loads(site.deployment.cli("doctor", "--json").stdout)["findings"]
        return {each["check"]: each["severity"] for each in findings}["data-converted"]

    assert severity() == "critical"
    site.run(command)
    assert severity() == "fine"
    assert plans(site).keys() == planned_by_release(site).keys()


@on_sqlite
def test_a_schedule_whose_template_asks_for_the_actual_time_still_fires(site):
    folder = site.deployment.settings.templates / "late"
    folder.mkdir()
    (folder / "sms.txt").write_text("{{ occurrence_lag }} s late")
    variable = '[variables.occurrence_lag]\ntype = "integer"\nsample = 3\n'
    (folder / "template.toml").write_text(f'description = "Lag"\n{variable}')
    site.run("schedule add late sms +491701234567 --every 1h --template late")
    site.run("schedule fire late --yes")
    site.work_off()
    assert [each.body for each in site.deployment.sandbox.received()] == ["0 s late"]


@on_postgresql
def test_the_beat_finishes_the_batches_that_were_under_way(site):
    shutil.copytree(site.sample / "audiences", site.deployment.directory / "audiences")
    site.execute("UPDATE batches SET rate = 0")
    running = dict(site.execute("SELECT name, total FROM batches WHERE state = 'running'"))
    assert {name.split("-")[1] for name in running} == {"campaign", "members"}
    # Once its day has passed, this one would be archived as missed.
    site.execute("DELETE FROM schedules WHERE name = 'later-1'")
    site.redis.delete(site.key("beat:later-1"))
    site.redis.zrem(site.key("beat::schedule"), site.key("beat:later-1"))
    site.queue_messages()
    site.run("prepare")
    beat = site.deployment.start("beat")

    def finished():
        return not site.execute("SELECT name FROM batches WHERE state = 'running'")

    eventually(finished, "the batches are published", 90)
    if is_in_the_past(site):
        site.deployment.until_logged(beat, '"id":"schedule:alive:', 60)
    assert beat.stop() == 0
    site.work_off()
    received = site.received()
    assert max(received.values()) == 1
    # The last row of the function is no notification.
    for name, total in running.items():
        rows = [id for id in received if id.startswith(name)]
        assert len(rows) == total - ("members" in name)
    # The sample's other schedules have missed their occurrences since it was made.
    missed = beat.text().count("it was not queued in time")
    assert site.deployment.depth("notify.dead") == len(RESERVED_IDS) + missed


# Messages that waited.


def message_of(site, start):
    return next(
        each for each in site.messages() if each["properties"]["message_id"].startswith(start)
    )


@pytest.mark.parametrize("taken_over", [True, False], ids=["prepared first", "workers first"])
def test_what_waited_is_delivered_once(site, taken_over):
    ids = {each["properties"]["message_id"] for each in site.messages()}
    site.queue_messages()
    site.queue_messages()
    site.start_worker("urgent")
    if not taken_over:
        site.work_off()
        # Only the archive knows of these, whose schedules fired for the last time.
        held = {id for id in ids if id.startswith(("schedule:launch", "schedule-campaign"))}
        if not is_in_the_past(site):
            held = {id for id in ids - RESERVED_IDS if id.startswith("schedule")}
        assert site.received().keys() | {"queued-sms"} == ids - RESERVED_IDS - held
    warning = site.deployment.cli("prepare").stderr
    if taken_over:
        assert "drain these queues with the old workers first" in warning
        assert "notify.sms.normal" in warning
    assert "drain" not in site.deployment.cli("prepare").stderr
    worker = site.start_worker()
    eventually(lambda: site.received().keys() == ids - RESERVED_IDS, "all have arrived", 60)
    site.deployment.until_depth("notify.delay.normal.5s", 0)
    assert worker.stop() == 0
    site.work_off()
    assert site.received() == dict.fromkeys(ids - RESERVED_IDS, 1)
    site.deployment.until_depth("notify.dead", 2 * len(RESERVED_IDS))
    assert site.json("status delayed-hook")["ledger"]["attempt"] > 1
    if "queued-correction" in ids:
        assert site.json("status queued-replay")["ledger"]["generation"] == 2
        assert site.deployment.sandbox.received("+491701230012")[0].body == "Right text"


def forged(message, headers=None, **changes):
    body = json.loads(message["body"])
    body[1]["notification"] |= changes
    return message | {"body": json.dumps(body), "headers": message["headers"] | (headers or {})}


@on_postgresql
@pytest.mark.parametrize("taken_over", [True, False], ids=["after", "before"])
def test_headers_and_ids_prove_nothing(site, taken_over):
    if taken_over:
        site.run("prepare")
    occurrence, row = message_of(site, "schedule:reminder"), message_of(site, "schedule-monthly")
    replay, own = message_of(site, "queued-replay"), message_of(site, "status:42")
    future = f"{datetime.now(UTC) + timedelta(days=1):%Y%m%dT%H%M%SZ}"
    refused = [
        forged(occurrence, recipient="+491701234567"),
        forged(occurrence, id=f"schedule:reminder:{future}"),
        forged(occurrence, id="schedule:unknown:20200101T000000Z"),
        forged(own, id="schedule:bills:20200101T000000Z", recipient="+491701230060"),
        forged(row, id=f"schedule-monthly-{future}:2"),
        forged(row, id="schedule-bills-20200101T000000Z:2"),
        forged(own, id=f"endpoint-disabled:{'0' * 32}:2020-01-01:endpoint_gone"),
    ]
    if taken_over:
        # The batch will publish this row itself.
        running = message_of(site, "schedule-campaign")
        refused.append(forged(running, id=notification_in(running).id.partition(":")[0] + ":21"))
    skipped = [
        # No replay has opened these generations, and that is not the content of the one that is.
        forged(replay, {"notify-generation": 3}),
        forged(replay, body="Another text"),
        forged(replay, id="refused-1", recipient="+491701230002", body="Grüße refused-1"),
    ]
    for message in (*refused, *skipped):
        site.publish(message)
    site.work_off()
    site.run("prepare")
    site.start_worker()
    site.deployment.until_depth("notify.dead", len(refused))
    assert site.received() == {}
    site.publish(replay)
    site.until_state("queued-replay", "sent")
    assert site.received() == {"queued-replay": 1}


@on_sqlite
def test_reports_and_heartbeats_of_the_old_processes(site):
    own = message_of(site, "status:42")
    report = "endpoint-disabled:fc26d63e873f95bf375399dbab05ff6f:2026-12-25:endpoint_gone"
    site.publish(forged(own, id=report))
    beat = heartbeat("sms", "normal", datetime.now(UTC), 60).notification
    site.publish(forged(own, {"notify-heartbeat": True}, id=beat.id, recipient=beat.recipient))
    site.work_off()
    assert site.received() == {report: 1}
    assert site.deployment.depth("notify.dead") == 0


@on_sqlite
@pytest.mark.parametrize(("waited", "delivered"), [(901, 1), (0, 0)], ids=["due", "early"])
def test_a_retry_that_the_old_archiver_put_back_counts_only_when_it_is_due(site, waited, delivered):
    site.redis.hset(site.key("n:delayed-mail"), "t", int(site.redis.time()[0] - waited) * 1000)
    site.publish(message_of(site, "delayed-mail") | {"queue": "", "exchange": "notify"})
    site.work_off()
    assert site.received()["delayed-mail"] == delivered


@on_sqlite
def test_a_step_that_a_dead_worker_did_not_publish_keeps_its_delay(site):
    site.redis.hset(site.key("n:delayed-mail"), "u", "1")
    first = message_of(site, "delayed-mail") | {"queue": "", "exchange": "notify"}
    site.publish(forged(first, {"notify-attempt": 1}))
    site.work_off()
    assert site.deployment.depth("notify.delay.normal.900s") == 1


# Batches.


def test_paused_batches_send_exactly_their_remaining_rows(site):
    site.execute("UPDATE batches SET rate = 0")
    cursors = dict(site.execute("SELECT name, cursor FROM batches WHERE state = 'paused'"))
    assert cursors.keys() == {"winter", "summer", "slow-replay"}
    replayed = site.execute("SELECT id FROM replay_letters WHERE result IS NULL")
    for name in cursors:
        site.run(f"batch resume {name}")
    site.work_off()
    rows = [f"{name}:{n}" for name in ("winter", "summer") for n in range(cursors[name] + 1, 22)]
    assert site.received() == dict.fromkeys([*rows, *(id for (id,) in replayed)], 1)
    assert site.json("batch show winter --outcomes rows.csv")["reconciled"]


def test_nothing_that_the_release_sent_is_sent_again(site):
    assert (
        site.json("send --file files/codes.csv --template code")["batch"] == "file-c0f83029bfdf3d70"
    )
    assert site.json("send --file files/plain.csv")["batch"] == "file-5b4fa06ce4c2ac4a"
    site.run("send --file files/spring.csv --name spring")
    site.run("send sms +491701230101 --body Spring --id spring:2")
    site.run("dead replay refused-1 --yes")
    site.work_off()
    assert site.received() == {"refused-1": 1}

    # Another version of the template is another batch, as it always was.
    with (site.deployment.settings.templates / "code" / "sms.txt").open("a") as template:
        template.write("!")
    assert (
        site.json("send --file files/codes.csv --template code")["batch"] != "file-c0f83029bfdf3d70"
    )
    site.run("batch resume winter", code=2)


def test_the_rows_of_a_schedules_batch_can_be_accounted_for(site):
    (name,) = site.execute("SELECT name FROM batches WHERE name LIKE 'schedule-monthly%'")[0]
    site.run(f"batch show {name} --outcomes rows.csv", code=5)
    assert (site.deployment.directory / "rows.csv").read_text().count(name) == 2
