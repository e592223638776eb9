"""No id or name that a caller chooses can reach a Redis key that belongs to something else."""

from contextlib import ExitStack, closing, suppress
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from notify.config import BreakerSettings, LimitSettings, RedisSettings, load_settings
from notify.config.limits import ThrottleSettings, Window
from notify.core.directory.accounts import StoredAccount
from notify.core.directory.endpoints import StoredEndpoint
from notify.core.directory.replies import Reply
from notify.core.directory.tenant import Tenant
from notify.core.lifecycle.receipts import DeliveryReceipt, ReceiptState
from notify.core.message import Envelope
from notify.core.notification import ID_PATTERN, Notification
from notify.core.outcomes import Reason, TemporaryFailure
from notify.core.workflows.broadcasts import FanOutProgress
from notify.core.workflows.sequences import PlannedStep, SequencePlan
from notify.errors import InvalidInput, NotFound
from notify.schedules.store import Schedules
from notify.stores.backups import BackupTime
from notify.stores.batch_contents import BatchContents
from notify.stores.directory.accounts import AccountStore
from notify.stores.directory.endpoints import EndpointStore
from notify.stores.directory.erasures import ErasedAddresses
from notify.stores.directory.people import PersonStore, PersonUpdate
from notify.stores.directory.suppressions import SuppressionList
from notify.stores.directory.tenant_search import TenantSearch
from notify.stores.directory.tenants import TenantStore
from notify.stores.directory.topics import TopicStore
from notify.stores.directory.wording import WordingStore
from notify.stores.exporter_polls import ExporterPolls
from notify.stores.inbox_deletions import InboxDeletions
from notify.stores.key_uses import KeyUses
from notify.stores.ledger import Ledger
from notify.stores.ledger.admissions import Admissions, IdUse
from notify.stores.ledger.digests import DigestStore
from notify.stores.ledger.fan_outs import FanOuts
from notify.stores.ledger.places import Place, Stage
from notify.stores.ledger.runs import FixedStep, Runs, RunState
from notify.stores.ledger.stream import RecordStream
from notify.stores.limits import CapWindow, Limits, ProviderRef, Sample
from notify.stores.losses.archivers import ArchiverNote, ArchiverNotes
from notify.stores.losses.queue_losses import QueueLossNotes
from notify.stores.redis.connection import SharedRedis
from notify.stores.redis.process_notes import ProcessNotes
from notify.stores.retry_copies import RetryCopies
from notify.stores.sequences import SequencePlans
from notify.stores.sessions import FormResult, Sessions
from notify.stores.template_versions import TemplateVersions
from tests.support.deployment import sms
from tests.support.redis.ledger_driver import ID, LedgerDriver
from tests.support.redis.ledger_values import admission, cancellation
from tests.support.stored_state import families_in_source, undocumented

pytestmark = pytest.mark.redis

ACCOUNT = ProviderRef(channel="email", provider="relay")
URL = "https://shop.example/hook"
OWNER = "owner"
"""The id or name under which the existing keys were written."""
SHARED = {
    "marker",
    "probe",
    "cancelled",
    "beat::schedule",
    "beat::recipients",
    "beat::mirror",
    "consent:log",
}
"""Keys to which every caller adds."""


@pytest.fixture
def stores(driver, redis_url):
    own = RedisSettings(url=redis_url, prefix=driver.prefix)
    settings = load_settings("config", {}).model_copy(update={"redis": own})
    with ExitStack() as stack:
        redis, prefix = stack.enter_context(closing(SharedRedis(own.url, 5))), driver.prefix
        yield SimpleNamespace(
            redis=redis,
            ledger=Ledger(redis, prefix=prefix, max_backlog=10),
            stream=RecordStream(redis, prefix=prefix),
            admissions=Admissions(redis, prefix=prefix),
            limits=Limits(redis, prefix=prefix),
            suppressions=SuppressionList(redis, prefix=prefix),
            people=PersonStore(redis, prefix=prefix),
            erasures=ErasedAddresses(redis, prefix=prefix),
            tenants=TenantStore(redis, prefix=prefix),
            wording=WordingStore(redis, prefix=prefix),
            accounts=AccountStore(redis, prefix=prefix),
            batch_contents=BatchContents(redis, prefix=prefix),
            tenant_search=TenantSearch(redis, prefix=prefix),
            endpoints=EndpointStore(redis, prefix=prefix),
            retry_copies=RetryCopies(redis, prefix=prefix),
            topics=TopicStore(redis, prefix=prefix),
            fan_outs=FanOuts(redis, prefix=prefix),
            sequences=SequencePlans(redis, prefix=prefix),
            runs=Runs(redis, prefix=prefix),
            digests=DigestStore(redis, prefix=prefix),
            versions=TemplateVersions(redis, prefix=prefix),
            inbox_deletions=InboxDeletions(redis, prefix=prefix),
            queue_losses=QueueLossNotes(redis, prefix=prefix),
            key_uses=KeyUses(redis, prefix=prefix),
            last_backup=BackupTime(redis, prefix=prefix),
            polls=ExporterPolls(redis, prefix=prefix),
            process_notes=ProcessNotes(redis, prefix=prefix),
            loaded_providers=ProcessNotes(redis, prefix=prefix, name="loaded-providers"),
            archivers=ArchiverNotes(redis, prefix=prefix),
            sessions=Sessions(redis, prefix=prefix),
            schedules=stack.enter_context(Schedules(settings)),
        )


def endpoint(tenant):
    values = {"events": (), "profile": "slack", "url_key": "k", "sealed": "s"}
    return StoredEndpoint(tenant=tenant, id="e", created_at=datetime.now(UTC), **values)


def schedule(stores, id):
    now = datetime.now(UTC)
    values = {"channel": "sms", "recipient": sms().recipient, "body": "x"}
    once = stores.schedules.read_once(id, values | {"at": now + timedelta(hours=1)}, None, now)
    stores.schedules.put([once])


def start_sequence(stores, id):
    now = datetime.now(UTC)
    steps = (PlannedStep(name="ask", workflow="ask", at=now),)
    values = {"sequence": "s", "started_at": now, "request_hash": "d1", "person": OWNER}
    stores.sequences.add([SequencePlan(id=id, steps=steps, **values)], 600)


def fill_every_family(stores, driver):
    now = datetime.now(UTC)
    sender = LedgerDriver(ledger=stores.ledger, raw=driver.raw, prefix=driver.prefix)
    sender.record(sender.claimed(), "sent")
    stores.ledger.cancel(cancellation(OWNER))
    stores.ledger.probe()
    stores.ledger.compaction.record_cursor("1")
    stores.ledger.record_progress("sms.normal", 1)
    stores.ledger.record_pause("sms.normal", "a reason")
    stores.ledger.record_backlog(1, now)
    stores.ledger.add_incomplete_members({OWNER: [OWNER]}, 600)
    stores.ledger.mark_incomplete([OWNER], 600)
    stores.queue_losses.mark_lost([OWNER])

    stores.admissions.settle([(admission(OWNER), True)])
    stores.admissions.for_test_keys.settle([(admission(OWNER), True)])
    stores.admissions.take_tokens(OWNER, 1, rate=0.001, burst=1)
    stores.admissions.record_moved(OWNER, 1, waiting=1)
    stores.admissions.record_recipients(ID, 600, ["shop:smtp-2"])
    stores.admissions.keep_first(f"alerts:{OWNER}", "first", 600)
    for name in ("pages", "incident"):
        stores.admissions.append_once(f"{name}:0a", "first", 600, limit=1)
    stores.key_uses.write(OWNER, OWNER)
    stores.loaded_providers.record(OWNER, "providers")
    stores.last_backup.record_success()
    stores.process_notes.record(OWNER, "archive")
    stores.archivers.renew(ArchiverNote(process=OWNER, identity=2, location="archive"))
    stores.polls.record()
    stores.versions.record_file(OWNER, OWNER)
    stores.inbox_deletions.add(OWNER, [OWNER], keep=600)
    stores.inbox_deletions.begin(OWNER, keep=600)
    stores.sessions.begin(OWNER, 600)
    stores.sessions.count_guess(OWNER, 600)
    stores.sessions.path_secret()
    stores.sessions.begin_form(OWNER, 600)
    stores.sessions.end_form("other", {OWNER: FormResult(at=1, location="/", message="")}, 600)
    stores.runs.fix(
        OWNER, RunState(), step=FixedStep(number=0, messages={}, started_at=0), keep=600
    )
    stores.ledger.places.take("0a", OWNER, Place(0, Stage.WAITING), now=1, per=60, runs=1, keep=600)
    item = Notification(id=OWNER, channel="person", recipient=OWNER, template="comments")
    for id in (OWNER, "second", "third"):
        stores.digests.join(
            item.evolve(id=id), OWNER, new_id=OWNER, due=now, max_items=1, retention=600
        )
    stores.digests.withdraw(OWNER, "second")
    stores.digests.mark_read([OWNER])
    stores.versions.keep(OWNER, "files", current_of=OWNER)
    schedule(stores, OWNER)
    start_sequence(stores, OWNER)
    schedule(stores, "gone")
    stores.schedules.remove("gone")
    stores.erasures.mark([OWNER], people=[OWNER])
    stores.tenants.put(Tenant(id=OWNER), by="ada")
    stores.wording.put(OWNER, "visit", "en", {"reminder": "Soon"}, by="ada")
    account = StoredAccount(provider="own", channel="sms", sealed="x", numbers=("1",), changed_at=1)
    stores.accounts.write(OWNER, None, account, by="ada")
    stores.accounts.record_slow_down(OWNER, account)
    stores.batch_contents.keep(OWNER, ["a page"])
    stores.endpoints.write(None, endpoint(OWNER), by="ada")
    delivery = Notification(channel="webhook", recipient=endpoint(OWNER).address, body="x")
    stores.retry_copies.add(Envelope(notification=delivery, first_queued=now), 600)
    stores.tenant_search.repair([OWNER])
    stores.topics.change([(OWNER, OWNER, True)], by="ada")
    stores.fan_outs.advance(OWNER, FanOutProgress(), keep=600)
    stores.people.update(PersonUpdate(key=OWNER, fields={"sms": sms().recipient}), by="ada")
    stores.people.update(PersonUpdate(key=OWNER, register=["android:0123456789abcdef"]), by="ada")
    driver.raw.set(f"{stores.schedules.prefix}:lock", "a beat", ex=600)
    driver.raw.set(f"{driver.prefix}:move", "the lock of a move", ex=600)
    driver.raw.hset(f"{driver.prefix}:closed", "n", 1)
    stores.ledger.worker_notes.begin(RedisSettings())
    stores.ledger.worker_notes.renew()
    driver.raw.set(f"{driver.prefix}:again:{OWNER}", "a copy for a second try", ex=600)
    stores.redis.execute(stores.ledger.latest_codes.record_command(sms()))
    driver.raw.hset(f"{stores.schedules.prefix}:copies", "host:path", "a stamp")

    limits = LimitSettings.model_validate({"rate": "50/s", "concurrency": 5, "daily": 100})
    for priority in ("normal", "urgent"):
        stores.limits.reserve(ACCOUNT, limits, cost=1, priority=priority, lease=600)
    stores.limits.report("email", {"relay": Sample(failed=1)}, {"relay": BreakerSettings()})
    stores.limits.set_mode(ACCOUNT, "disabled", by="ada")
    throttle = ThrottleSettings(per_recipient=(Window(messages=1, per=600),))
    stores.limits.throttle("sms", sms().recipient, "d1", OWNER, throttle)
    stores.limits.count_in([CapWindow("NG", frozenset(), 600, 1)], OWNER, unless="none")
    stores.ledger.throttled.record(Envelope(notification=sms(id=OWNER), first_queued=now), now, 600)
    with patch("notify.stores.ledger.throttled.MAX_WAITS", 1):
        for id in ("noted", "one-too-many"):
            waiting = Envelope(notification=sms(id=id, recipient="+491700000001"))
            stores.ledger.throttled.record_wait(waiting, now, 600)
    silence = stores.limits.report_receiver_command(URL, "silent")
    driver.raw.eval(silence.script, *silence.args[2:])

    hook = Notification(channel="webhook", recipient=URL, data={})
    stores.suppressions.record_failure(hook, TemporaryFailure(Reason.PROVIDER_ERROR), "webhook")
    receipt = DeliveryReceipt(
        channel="sms", provider="texts", state=ReceiptState.OPTED_OUT, at=now, received_at=now
    )
    stores.suppressions.add_for(next(iter(stores.stream)), receipt)
    stop = {"sender": sms().recipient, "keyword": "STOP", "stop": True, "identity": "1"}
    stores.suppressions.apply_reply(Reply(channel="sms", provider="texts", at=now, **stop))


def use_everywhere(text, stores, driver):
    """Passes ``text`` to everything that makes a key from a caller's id or name."""
    stores.admissions.for_test_keys.reserve([(admission(text), True)])
    stores.admissions.for_test_keys.settle([(admission(text), False)])
    stores.admissions.reserve([(admission(text), True)])
    stores.admissions.settle([(admission(text), True)])
    assert stores.ledger.admission(text).content_hash == "d1"
    stores.ledger.forget_admission(text)
    stores.admissions.settle([(admission(text), False)])
    stores.admissions.take_tokens(text, 1, rate=0.001, burst=1)
    stores.admissions.keep_first(f"alerts:{text}", "other", 600, prolong=True)
    assert stores.admissions.available
    if ID_PATTERN.fullmatch(text):
        driver.claim(id=text)
    stores.ledger.erase(text)
    stores.ledger.cancel(cancellation(text))
    with suppress(InvalidInput):
        schedule(stores, text)
    with suppress(NotFound):
        stores.schedules.remove(text)
    start_sequence(stores, text)
    stores.runs.mark_read([text])
    stores.runs.erase([text])
    stores.digests.mark_published(text)
    stores.digests.close(text, retention=600)
    stores.endpoints.write(None, endpoint(text), by="ada")
    stores.tenants.delete(text, by="ada")
    stores.topics.change([(text, "u1", True), (text, "u1", False)], by="ada")
    stores.fan_outs.advance(text, FanOutProgress(), keep=600)
    stores.sessions.end(text)
    stores.sessions.forget_guesses(text)


def dump(driver):
    keys = driver.raw.scan_iter(f"{driver.prefix}:*", count=10_000)
    read = {
        "string": driver.raw.get,
        "hash": driver.raw.hgetall,
        "zset": lambda key: driver.raw.zrange(key, 0, -1),
        "set": driver.raw.smembers,
        "stream": lambda key: [*map(str, driver.raw.xrange(key))],
    }
    return {key.partition(":")[2]: read[driver.raw.type(key)](key) for key in keys}


def families(keys):
    return {key.partition(":")[0] for key in keys}


def test_the_page_on_stored_state_has_each_key_and_is_right_about_its_ttl(stores, driver):
    fill_every_family(stores, driver)
    expiring = {key: driver.raw.ttl(f"{driver.prefix}:{key}") != -1 for key in dump(driver)}
    assert len(expiring) > 60
    assert undocumented(expiring) == []


def test_no_text_of_a_caller_reaches_a_key_of_another_family(stores, driver):
    fill_every_family(stores, driver)
    driver.raw.persist(f"{driver.prefix}:paused:sms.normal")
    before = dump(driver)
    in_source = families(families_in_source())
    assert {"n", "a", "note", "beat"} <= in_source <= families(before), (
        "add it to fill_every_family"
    )

    # Each key, and each of its endings: one of them would spell the key in a family that overlaps.
    endings = {key.split(":", n)[-1] for key in before for n in range(key.count(":") + 1)}
    for text in sorted(endings - {OWNER, ID}):
        use_everywhere(text, stores, driver)

    after = dump(driver)
    assert [key for key in before.keys() - SHARED if after.get(key) != before[key]] == []
    for key in SHARED:
        assert set(before[key]) <= set(after[key])
    added = families(after.keys() - before.keys())
    own = {"n", "api-rate", "alerts", "fan-out", "cancellation", "schedule-stop", "sequence"}
    assert added <= own
    assert stores.limits.states("email", ["relay"])["relay"].mode == "disabled"


@pytest.mark.parametrize("end", ["claim", "erasure", "cancellation"])
def test_a_note_of_an_earlier_release_counts_until_it_ends(end, stores, driver):
    key = f"{driver.prefix}:a:{ID}"
    driver.raw.set(key, "accepted|d1||1790000000.000|sms|urgent", ex=600)
    assert stores.ledger.admission(ID).priority == "urgent"
    uses = stores.admissions.reserve(
        [(admission(ID), True), (admission(ID, content_hash="d2"), True)]
    )
    assert uses == [IdUse.ACCEPTED, IdUse.CONFLICT]

    if end == "claim":
        driver.claimed()
    elif end == "erasure":
        stores.ledger.forget_admission(ID)
    else:
        schedule(stores, ID)
        stores.schedules.cancel(ID)
    assert (driver.raw.exists(key), stores.ledger.admission(ID)) == (0, None)
