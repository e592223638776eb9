"""A template's ``expires_after``, on each way in."""

from datetime import UTC, datetime, timedelta

import pytest

from notify import Notification
from notify.core.kinds import Kind
from notify.errors import ConfigError
from notify.schedules.audience import Audience
from notify.schedules.schedule import notification, read_schedule
from notify.templates import Templates
from tests.support.workflows.people_site import CONTENT, write_workflow

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.one_redis]

CODE, LIFETIME, STEPS = {"code": "7"}, timedelta(minutes=5), 'steps = [{ send = ["sms"] }]'
LATER = datetime.now(UTC).replace(hour=3, minute=0, second=0, microsecond=0) + timedelta(days=2)


def files(expires_after='"5m"'):
    return {"template.toml": f"expires_after = {expires_after}\n{CONTENT['template.toml']}"}


@pytest.fixture
def name(site):
    return site.workflow(STEPS, files=files())


def rendered(weeks, name, who, **fields):
    client = weeks.notify.client()
    return client.render(name, CODE, channel="sms", recipient=who.sms, id=who.run, **fields)


def fired(weeks, id):
    schedules = weeks.notify.schedules
    schedule = schedules.get(id).schedule
    return notification(schedule, schedule.at, schedules.templates)


WAYS = {
    "plain": lambda weeks, name, who: weeks.client.send(rendered(weeks, name, who)),
    "run": lambda weeks, name, who: weeks.client.send_to(who.id, name, CODE, id=who.run),
    "broadcast": lambda weeks, name, who: weeks.client.broadcast(
        name, CODE, people=[who.id], id=who.run
    ),
    "amqp": lambda weeks, name, who: weeks.client.send(
        Notification(id=who.run, channel="person", recipient=who.id, template=name, data=CODE)
    ),
}


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize(("minutes", "sent", "letters"), [(4, 1, []), (6, 0, ["expired"])])
def test_it_is_sent_only_in_time(weeks, name, way, minutes, sent, letters):
    who = weeks.site.someone()
    WAYS[way](weeks, name, who)
    weeks.wait(minutes=minutes)
    weeks.work()
    assert (weeks.arrived[who.sms], weeks.open_letters(who.run)) == (sent, letters)


def test_the_requests_own_expiry_wins_and_changes_no_hash(weeks, name):
    who = weeks.site.someone()
    default, own = rendered(weeks, name, who), rendered(weeks, name, who, expires_at=LATER)
    assert own.expires_at == LATER
    assert (own.request_hash, own.content_hash) == (default.request_hash, default.content_hash)


def test_a_send_at_counts_from_its_time_and_its_repeat_survives_an_edit(weeks, name):
    who, schedules = weeks.site.someone(), weeks.notify.schedules
    body = {"channel": "sms", "recipient": who.sms, "template": name, "variables": CODE}
    options = "--template", name, "--var=code=7", "--at", LATER.isoformat(), "--id", who.id
    for _ in range(2):
        schedules.send_at(rendered(weeks, name, who), LATER)
        weeks.command("send", "sms", who.sms, *options)
        request = body | {"id": who.run, "send_at": LATER.isoformat()}
        assert weeks.site.shop.call("POST", "notifications", request).ok
        write_workflow(weeks.site.config, name, STEPS, files=files('"1h"'))
    for id in (who.run, who.id, f"shop:{who.run}"):
        assert fired(weeks, id).expires_at == LATER + LIFETIME


def test_a_local_time_counts_from_the_persons_clock(weeks, name):
    who = weeks.site.someone(zone="America/Lima")
    run = weeks.client.render(name, CODE, channel="person", recipient=who.id, id=who.run)
    weeks.notify.schedules.send_at(run, LATER.replace(tzinfo=None), zone="person")
    weeks.client.send(fired(weeks, who.run))
    message = weeks.take(Kind.MESSAGE).notification
    assert message.expires_at == LATER + timedelta(hours=5) + LIFETIME


@pytest.mark.parametrize(
    ("values", "minutes"),
    [({}, 5), ({"expires_after": "1h"}, 60), ({"quiet": ["02:00-06:00"]}, 185)],
)
def test_an_occurrence_counts_from_when_it_is_due(site, name, values, minutes):
    templates = Templates(site.settings.templates)
    content = {"channel": "sms", "recipient": "+491701234567", "template": name, "variables": CODE}
    values = values | content | {"cron": "0 3 * * *", "zone": "UTC"}
    schedule = read_schedule(site.settings, templates, "daily", values)
    assert notification(schedule, LATER, templates).expires_at == LATER + timedelta(minutes=minutes)


def test_no_row_expires_during_its_schedules_spread(site, name, tmp_path):
    path = tmp_path / "rows.csv"
    path.write_text("recipient,var.code\n+491701234567,7\n")
    values = {"channel": "sms", "file": str(path), "template": name, "at": LATER, "spread": "1h"}
    schedule = read_schedule(site.settings, Templates(site.settings.templates), "spread", values)
    with path.open("rb") as file:
        (row,) = Audience(site.settings, schedule, LATER, file).rows("spread")
    assert row.notification.expires_at == LATER + timedelta(hours=1) + LIFETIME


def test_the_items_of_a_digest_do_not_expire(weeks):
    who = weeks.site.someone()
    name = weeks.site.workflow(f'digest = {{ wait = "1h" }}\n{STEPS}', files=files())
    weeks.client.send_to(who.id, name, CODE)
    weeks.work()
    assert weeks.arrived == {who.sms: 1}


@pytest.mark.parametrize("value", ["0", '"-5m"', '"soon"', "true", '"999d"', "inf", "nan"])
def test_a_bad_value_is_refused(tmp_path, value):
    write_workflow(tmp_path, "code", STEPS, files=files(value))
    with pytest.raises(ConfigError, match=r"template\.toml: expires_after: "):
        Templates(tmp_path / "templates").get("code")
