"""Any order of events leaves the causes that a simple model expects, in both stores."""

from copy import deepcopy
from datetime import UTC, datetime, timedelta

import pytest
from hypothesis import HealthCheck, settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    initialize,
    invariant,
    precondition,
    rule,
    run_state_machine_as_test,
)

from notify.core.directory.changes import suppression_subject
from notify.core.time.times import micros
from notify.formats.recipients import hash_recipient
from notify.operations.suppressions.importing import ImportedSuppression, import_suppressions
from notify.operations.suppressions.removal import (
    CauseFilter,
    lift_causes,
    remove_matching,
)
from notify.stores.archive.changes import current_states
from tests.stores.directory.consent.events import (
    ADA,
    NUMBER,
    message,
    new_site,
    reply,
    report,
    store_as_0_7,
)
from tests.support.deployment import new_archive

pytestmark = [pytest.mark.redis, pytest.mark.promise]

RECIPIENTS = {"email": ADA, "sms": NUMBER}
PURPOSES = {"logins": "general", "standby": "general", "campaigns": "news", "clinic": "clinic"}
BEGIN = datetime.now(UTC) - timedelta(days=1)
channels, providers = st.sampled_from([*RECIPIENTS]), st.sampled_from([*PURPOSES])
scopes, minutes = st.sampled_from(["all", "optional"]), st.integers(1, 6)


def at(minute):
    return BEGIN + timedelta(minutes=minute)


class Causes(RuleBasedStateMachine):
    """The model has, for each channel, a cause's minute by its source, reason and scope."""

    def __init__(self, site):
        super().__init__()
        self.site, self.listed = site, site.suppressions
        self.causes = {channel: {} for channel in RECIPIENTS}
        self.events = []
        # Only Redis remembers these, so a restore forgets them.
        self.applied, self.starts = set(), {}
        self.backup = None

    def teardown(self):
        if self.backup:
            self.backup[0]()
        self.site.flush()

    @initialize(email=st.sampled_from([None, "optional", "all"]), sms=st.integers(0, 2))
    def an_earlier_release_has_stored(self, email, sms):
        if email:
            more = {"scope": email} if email == "optional" else {}
            store_as_0_7(self.site, ADA, "requested", "api", **more)
            self.causes["email"]["api", "requested", email] = None
        if sms == 1:
            store_as_0_7(
                self.site, NUMBER, "recipient_refused", "old", "STOP", locked=micros(at(3))
            )
            self.causes["sms"]["old", "recipient_refused", "all"] = 3
        if sms == 2:  # A STOP over another entry.
            store_as_0_7(self.site, NUMBER, "fraud", "operator", locked=micros(at(3)))
            self.causes["sms"]["operator", "fraud", "all"] = None
            self.causes["sms"]["notify", "opted_out", "all"] = 3

    @rule(kind=st.sampled_from(["bounce", "unsubscribe", "complaint"]))
    def the_mail_provider_reports(self, kind):
        reason = "recipient_refused" if kind == "bounce" else "opted_out"
        cause = "mail", reason, "optional" if kind == "unsubscribe" else "all"
        self.happen(("add", "email", cause, None, report(kind)))

    @rule(provider=providers, minute=minutes, is_reply=st.booleans())
    def stop(self, provider, minute, is_reply):
        scope = "optional" if provider == "campaigns" else "all"
        cause = provider, "opted_out" if is_reply else "recipient_refused", scope
        refusal = report("refusal", NUMBER, provider, at(minute))
        event = reply(provider, "STOP", at(minute)) if is_reply else refusal
        self.happen(("add", "sms", cause, minute, event))

    @rule(provider=providers, minute=minutes)
    def start(self, provider, minute):
        self.happen(("start", "sms", provider, minute, reply(provider, "START", at(minute))))

    @precondition(lambda self: self.events)
    @rule(number=st.integers(0, 30))
    def a_provider_repeats_an_event(self, number):
        self.apply(number % len(self.events))

    def happen(self, event):
        self.events.append(event)
        self.apply(len(self.events) - 1)

    def apply(self, number):
        action, channel, subject, minute, event = self.events[number]
        if isinstance(event, tuple):
            self.listed.add_for(*event)
        else:
            self.listed.apply_reply(event)
        if number in self.applied:
            return
        self.applied.add(number)
        causes = self.causes[channel]
        if action == "start":
            purpose = PURPOSES[subject]
            self.starts[purpose] = max(minute, self.starts.get(purpose, 0))
            for cause, stopped in [*causes.items()]:
                if stopped and stopped < minute and PURPOSES.get(cause[0], purpose) == purpose:
                    del causes[cause]
        elif minute is None:
            causes[subject] = None
        elif minute >= self.starts.get(PURPOSES[subject[0]], 0):
            causes[subject] = max(minute, causes.get(subject, 0))

    @rule(channel=channels, scope=scopes)
    def an_application_adds(self, channel, scope):
        self.listed.add(channel, RECIPIENTS[channel], reason="requested", source="api", scope=scope)
        self.causes[channel]["api", "requested", scope] = None

    @rule(channel=channels, scope=scopes, narrow=st.booleans(), reason=st.sampled_from("ab"))
    def a_file_is_imported(self, channel, scope, narrow, reason):
        recipient = RECIPIENTS[channel]
        values = {"recipient": recipient, "recipient_key": hash_recipient(channel, recipient)}
        values |= {"reason": reason, "source": "import", "by": "eve", "scope": scope}
        import_suppressions(
            self.listed, [ImportedSuppression(channel=channel, **values)], narrow=narrow
        )
        if narrow and scope == "optional":
            self.causes[channel].pop(("import", reason, "all"), None)
        self.causes[channel]["import", reason, scope] = None

    @rule(channel=channels, dry_run=st.booleans())
    def bounces_are_undone(self, channel, dry_run):
        wanted = CauseFilter(since=BEGIN)
        remove_matching(self.site, self.listed.scan(channel), wanted, by="eve", dry_run=dry_run)
        if not dry_run:
            self.causes[channel].pop(("mail", "recipient_refused", "all"), None)

    @rule(channel=channels, number=st.integers(0, 9))
    def one_cause_is_lifted(self, channel, number):
        if found := self.listed.get(channel, RECIPIENTS[channel]):
            notes = sorted(self.causes[channel])[number % len(self.causes[channel])]
            names = [e.name for e in found.causes if (e.source, e.reason, e.scope) == notes]
            lift_causes(self.site, found, names, by="eve")
            del self.causes[channel][notes]

    @rule(channel=channels)
    def everything_is_removed(self, channel):
        assert self.listed.remove(channel, RECIPIENTS[channel]) == bool(self.causes[channel])
        self.causes[channel].clear()

    @rule(channel=channels)
    def the_recipient_is_erased(self, channel):
        self.site.erasures.mark([hash_recipient(channel, RECIPIENTS[channel])])
        self.listed.erase(channel, RECIPIENTS[channel], by="eve")
        self.site.archive()
        assert RECIPIENTS[channel] not in str((self.site.consent(), self.archived(channel)))

    @precondition(lambda self: not self.backup)
    @rule()
    def redis_is_backed_up(self):
        self.site.archive()
        self.backup = self.site.back_up(), deepcopy((self.applied, self.starts))

    @rule(meanwhile=st.sampled_from([None, "bounce", "unsubscribe", "stop"]))
    def redis_is_restored(self, meanwhile):
        self.site.archive()
        put_back, memory = self.backup or (self.site.flush, (set(), {}))
        put_back()
        (self.applied, self.starts), self.backup = memory, None
        # A backup may already have the same cause, which the archive has since lost.
        if meanwhile and put_back == self.site.flush:
            self.site.change_sync.mark_lost()
            if meanwhile == "stop":
                self.stop("campaigns", 2, is_reply=True)
            else:
                self.the_mail_provider_reports(meanwhile)
        self.site.archive()

    @rule(channel=channels)
    def the_archive_agrees(self, channel):
        self.site.archive()
        state = self.archived(channel)
        assert state.fields == self.site.redis.client.hgetall(f"{self.site.prefix}:{state.subject}")

    def archived(self, channel):
        subject = suppression_subject(channel, hash_recipient(channel, RECIPIENTS[channel]))
        with self.site.database.reading() as connection:
            return current_states(connection, [subject])[0]

    @invariant()
    def each_message_is_stopped_only_by_a_cause(self):
        for channel, causes in self.causes.items():
            found = self.listed.get(channel, RECIPIENTS[channel])
            stored = {(e.source, e.reason, e.scope) for e in found.causes} if found else set()
            assert (stored, self.listed.count(channel)) == (causes.keys(), bool(causes))
            everything = any(scope == "all" for _, _, scope in causes)
            campaigns = any(source == "campaigns" for source, _, _ in causes)
            expected = {
                (None, "normal"): bool(causes),
                (None, "urgent"): everything,
                ("account", "bulk"): everything,
                ("news", "urgent"): everything or campaigns,
            }
            stopping = self.listed.stopping_many([message(channel, *each) for each in expected])
            assert dict(zip(expected, map(bool, stopping), strict=True)) == expected


def test_any_order_of_events(redis_url, tmp_path):
    with new_site(redis_url, new_archive(tmp_path)) as site:

        def begin():
            for channel, recipient in RECIPIENTS.items():  # This deletes the last run's history.
                site.archive()
                site.suppressions.remove(channel, recipient)
                site.suppressions.erase(channel, recipient)
            site.archive()
            return Causes(site)

        limits = {"max_examples": 60, "stateful_step_count": 30, "deadline": None}
        limits |= {"derandomize": True, "suppress_health_check": list(HealthCheck)}
        run_state_machine_as_test(begin, settings=settings(**limits))
