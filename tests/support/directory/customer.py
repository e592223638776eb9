"""A customer with something scheduled in every way, and the records of her replies."""

from dataclasses import replace
from datetime import UTC, datetime

from notify import People, Topics
from notify.core.directory.person import person_key
from notify.core.kinds import CALLBACK_PREFIX
from notify.core.labels import IN_REPLY_TO_LABEL, REPLY_FROM_LABEL
from notify.core.time.local_time import FIRST_ZONE
from notify.formats.recipients import hash_recipient
from notify.schedules.schedule import Schedule
from notify.schedules.store import Schedules
from tests.support.directory.erasing import record

NUMBER, EMAIL, STRANGER = "+491701234568", "ada@example.com", "+491701234569"
YEAR = datetime.now(UTC).year + 2
SMS = {"channel": "sms", "recipient": NUMBER, "body": "A secret"}
_RUN = {"channel": "person", "template": "news"}
_BROADCAST = _RUN | {"recipient": "broadcast.notify.invalid"}


def due(day):
    """That is 09:00 in Tokyo, where she lives."""
    return datetime(YEAR, 3, day, tzinfo=UTC)


def once(day):
    return {"origin": "once", "at": due(day)}


def _yearly(day, hour=0, zone="UTC"):
    return {"cron": f"0 {hour} {day} 3 *", "zone": zone, "start": f"{YEAR}-01-01"}


def _at_nine(day):
    local = f"{YEAR}-03-{day:02}T09:00:00"
    first = datetime.fromisoformat(local).replace(tzinfo=FIRST_ZONE)
    return {"origin": "once", "local_time": local, "at": first}


HERS = {
    "visit": SMS | once(1),
    "pills": SMS | _yearly(2),
    "renewal": _RUN | {"recipient": "ada"} | once(3),
    "birthday": _RUN | {"recipient": "ada"} | _yearly(4, 9, "person"),
    "letter": _RUN | {"topic": "club"} | _yearly(5),
    "morning": _RUN | {"topic": "club"} | _yearly(6, 9, "person"),
    "sale": _BROADCAST | {"broadcast": {"topics": ["club", "shop"]}} | _at_nine(7),
    "invitation": _BROADCAST | {"broadcast": {"people": ["ada", "bo"]}} | once(8),
    "bill": {"channel": "email", "recipient": EMAIL, "bcc": ["bo@example.com"]} | once(9),
    "minutes": {"channel": "email", "recipient": "bo@example.com", "cc": [EMAIL]} | _yearly(10),
    "note": {"channel": "inbox", "recipient": "ada"} | once(11),
    "guest": _RUN
    | {"recipient": "guest", "to": {"sms": NUMBER, "zone": "Asia/Tokyo"}}
    | _at_nine(12),
}
"""They are due on consecutive days."""
_OTHERS = {
    "his": SMS | {"recipient": STRANGER} | once(1),
    "unfollowed": _RUN | {"topic": "clubs"} | _yearly(1),
    "surprise": _BROADCAST
    | {"broadcast": {"topics": ["club"], "excluded": [person_key("ada")]}}
    | once(1),
}


def reply(name, answers, sender=NUMBER, **changes):
    """With ``answers=None``, it is a record of release 0.6."""
    labels = {"callback": "shop", REPLY_FROM_LABEL: hash_recipient("sms", sender)}
    labels |= {} if answers is None else {IN_REPLY_TO_LABEL: answers}
    callback = record(CALLBACK_PREFIX + name, "webhook", "https://shop.example/", labels)
    return replace(callback, **changes)


def store_customer(stores):
    settings = stores.settings
    with People(settings) as people, Topics(settings) as topics, Schedules(settings) as schedules:
        people.put("ada", sms=NUMBER, email=EMAIL, zone="Asia/Tokyo")
        for topic in "club", "shop":
            topics.change(topic, add=["ada"])
        schedules.put(Schedule(name=name, **each) for name, each in (HERS | _OTHERS).items())
    question = record("question", "sms", NUMBER)
    stores.records.add(
        [
            replace(question, sent_at=question.created_at),
            record("receipt", "email", EMAIL),
            record("welcome", "person", "ada"),
            record("other", "sms", STRANGER),
            reply("yes", "question"),
            reply("no", "other", STRANGER),
        ]
    )
