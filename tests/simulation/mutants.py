"""Deliberate bugs that the simulation must find. They change a module only in memory."""

from importlib.machinery import SourceFileLoader
from typing import NamedTuple


class Mutant(NamedTuple):
    module: str
    old: str
    new: str


MUTANTS = {
    "every-return-is-marked": Mutant(
        "notify.worker.queue", "while self._needs_copy(envelope, reason):", "while False:"
    ),
    "an-evaluation-is-an-attempt": Mutant(
        "notify.core.lifecycle.status", "and not is_interruption(attempt, each.kind)", ""
    ),
    "busy-is-a-duplicate": Mutant(
        "notify.delivery.claiming", "if isinstance(claim, Busy):", "if False:"
    ),
    "lease-is-not-checked": Mutant(
        "notify.delivery.claiming", "if time.monotonic() - since >", "if 0 >"
    ),
    "expired-lease-is-granted": Mutant(
        "notify.stores.ledger.scripts",
        "if released then",
        "if released or tonumber(lease_until) <= now then",
    ),
    "unpublished-step-is-forgotten": Mutant(
        "notify.stores.ledger.scripts", "if unpublished then return {", "if false then return {"
    ),
    "step-is-marked-before-its-publish": Mutant(
        "notify.delivery.step_publisher",
        'if step.do == "delay":',
        "own = id, envelope.generation, envelope.attempt\n"
        "        self._until_durable(lambda: self._ledger.mark_published(*own))\n"
        '        if step.do == "delay":',
    ),
    "failed-publish-is-ignored": Mutant(
        "notify.delivery.step_publisher",
        "self._until_durable(lambda: self._publisher.publish(exchange, message))",
        "with suppress(PublishError, Unavailable): self._publisher.publish(exchange, message)",
    ),
    "fixed-step-is-not-published-again": Mutant(
        "notify.workflows.router", "self._publish_step(evaluation, each)", "pass"
    ),
    "a-lost-send-is-redelivered": Mutant(
        "notify.stores.ledger.scripts",
        "if redelivered ~= '1' then return end",
        "if true then return end",
    ),
    "stream-is-trimmed-before-the-commit": Mutant(
        "notify.archiver.mover", "removed = self.remove(saved)", "    removed = self.remove(saved)"
    ),
}
RESTART_MUTANTS = {
    "a-dead-worker-leaves-no-doubt": Mutant(
        "notify.stores.ledger.scripts", "if is_overdue then set(", "if false then set("
    ),
    "no-message-waits-for-the-workers": Mutant(
        "notify.stores.ledger.scripts", "or open and known_at < open and 'open' or nil", "or nil"
    ),
    "a-lost-retry-is-sent-again": Mutant(
        "notify.stores.ledger.scripts",
        "if not doubt then return grant(",
        "if true then return grant(",
    ),
    "a-lost-second-try-is-sent-again": Mutant(
        "notify.stores.ledger.scripts", "doubt_about(sent[5], intact_since)", "nil"
    ),
    "every-restart-counts": Mutant(
        "notify.stores.ledger.scripts", "local is_overdue = false", "local is_overdue = is_new"
    ),
}
# These bugs may show without any fault in a process or a server.
RULE_MUTANTS = {
    "every-letter-is-superseded": Mutant(
        "notify.batches.replay_rules",
        "if facts.latest > facts.generation or (",
        "if facts.latest >= facts.generation or (",
    ),
    "a-retry-cannot-be-cancelled": Mutant(
        "notify.operations.cancelling.by_id",
        "    # One that a label has cancelled is still stored,",
        "    if record and record.state == State.WAITING and not _is_parent(record):\n"
        "        return False\n"
        "    # One that a label has cancelled is still stored,",
    ),
    "nothing-fails-over": Mutant(
        "notify.delivery.pipeline",
        "if envelope.provider not in tried and",
        "if False and",
    ),
    "delays-are-too-long": Mutant(
        "notify.core.outcomes", "if delay >= seconds)", "if delay > seconds)"
    ),
    "a-message-expires-before-its-step": Mutant(
        "notify.workflows.messages",
        "fromtimestamp(step.ends_at, UTC)",
        "fromtimestamp(step.ends_at - 60, UTC)",
    ),
    "a-receipt-ends-no-run": Mutant(
        "notify.stores.ledger.runs",
        "delivered in receipts]",
        "delivered in receipts if not delivered]",
    ),
    "a-fallback-is-late": Mutant(
        "notify.workflows.routing", "end = step.ends_at + (", "end = step.ends_at + 30 + ("
    ),
    "a-step-awaits-no-receipt": Mutant(
        "notify.workflows.routing",
        "elif now < end:",
        "elif now < end and State.SENT not in states:",
    ),
    "a-stop-stops-nothing": Mutant(
        "notify.stores.directory.stop_replies", "    if reply.stop:\n", "    if False:\n"
    ),
    "a-label-is-cancelled-for-all-applications": Mutant(
        "notify.web.api.tracking", 'value=f"{key.name}:{label[0]}"', "value=label[0]"
    ),
    "an-urgent-run-keeps-quiet-hours": Mutant(
        "notify.workflows.evaluation", "return () if self.run.is_urgent else ", "return "
    ),
    "purposes-are-ignored": Mutant(
        "notify.providers.routing", "if not any(each.is_dedicated for each in found):", "if True:"
    ),
    "values-are-mixed-up": Mutant(
        "notify.workflows.messages",
        "self._evaluation.variables,",
        "{name: own['code'] for own in [self._evaluation.variables] for name in own},",
    ),
    "callbacks-go-to-one-application": Mutant(
        "notify.core.lifecycle.callbacks", "{callback_host(name)}", "{callback_host('shop')}"
    ),
}
CONSENT_MUTANTS = {
    "any-start-lifts-a-stop": Mutant(
        "notify.stores.directory.stop_replies",
        "if not cause.purpose or cause.source == start.provider:",
        "if True:",
    ),
    "a-start-lifts-only-its-providers-stop": Mutant(
        "notify.stores.directory.stop_replies",
        "purposes.get(start.provider) == purpose if",
        "False if",
    ),
    "a-narrow-stop-spares-its-own-provider": Mutant(
        "notify.stores.directory.stop_replies", "for provider in senders", "for provider in ()"
    ),
    "every-stop-stops-everything": Mutant(
        "notify.stores.directory.stop_replies", "scope=provider.stop_scope", 'scope="all"'
    ),
    "a-late-start-lifts-a-newer-stop": Mutant(
        "notify.stores.directory.stop_replies", " or cause.opted_out_at >= start.at:", ":"
    ),
}
RECEIPT_MUTANTS = {
    "any-provider-can-deny-a-message": Mutant(
        "notify.core.lifecycle.settlement",
        "counts &= record.provider in (None, receipt.provider)",
        "pass",
    ),
    "a-failure-overturns-a-delivery": Mutant(
        "notify.core.lifecycle.settlement",
        'overturns = record.channel == "email" or',
        "overturns = True or",
    ),
    "a-late-delivery-counts-for-nothing": Mutant(
        "notify.core.lifecycle.settlement", "and delivery_prevails(record.channel)", "and False"
    ),
}
SECOND_TRY_MUTANTS = {
    "a-second-try-may-use-the-same-provider": Mutant(
        "notify.delivery.claiming", "excluded=self.second_tries.excluded(envelope)", "excluded=()"
    ),
    "a-second-try-fails-over-to-the-first-provider": Mutant(
        "notify.delivery.pipeline",
        "{*tried, *self.second_tries.excluded(envelope)},",
        "tried,",
    ),
    "a-run-falls-back-and-tries-again": Mutant(
        "notify.core.lifecycle.second_tries", "return not labels or", "return True or"
    ),
    "every-priority-gets-a-second-try": Mutant(
        "notify.delivery.second_tries",
        "envelope.notification.priority in self._priorities",
        "bool(self._priorities)",
    ),
    "a-cancellation-leaves-the-copy": Mutant(
        "notify.operations.cancelling.by_id", "ledger.second_tries.drop(id)", "pass"
    ),
    "a-label-spares-a-second-try": Mutant(
        "notify.delivery.verdict",
        "    if facts.cancelled:",
        "    if facts.cancelled and not facts.envelope.undelivered_by:",
    ),
    "a-block-is-an-ordinary-failure": Mutant(
        "notify.core.lifecycle.receipts",
        "if value or name not in _OMITTED_IF_UNSET}",
        'if name != "unwanted" and (value or name not in _OMITTED_IF_UNSET)}',
    ),
    "a-delivery-stops-no-retry": Mutant(
        "notify.archiver.second_tries",
        "if entry and is_second_try(entry, first) and",
        "if False and",
    ),
    "a-receipt-is-finished-before-its-effects": Mutant(
        "notify.archiver.settling",
        "        has_suppressed = False\n",
        "        has_suppressed = bool(due and self._records.finish_receipts(due))\n",
    ),
    "an-unsent-second-try-is-a-dead-letter": Mutant(
        "notify.delivery.pipeline",
        "if step and ends_second_try_unsent(",
        "if False and ends_second_try_unsent(",
    ),
    "a-first-delivery-is-hidden": Mutant(
        "notify.stores.archive.records.writing", "if len(known[record.id]) > 1 and", "if False and"
    ),
    "a-run-is-missed-before-its-second-try": Mutant(
        "notify.stores.archive.records.run_facts",
        "str(State.SENT)), else_",
        "str(State.UNDELIVERED)), else_",
    ),
    "a-callback-announces-no-second-try": Mutant(
        "notify.core.lifecycle.callbacks", "if awaits_second_try(record):", "if False:"
    ),
}
FAILOVER_MUTANTS = {
    "receipts-make-no-streak": Mutant(
        "notify.archiver.streaks", "elif result and each.generation == 1:", "elif False:"
    ),
    "a-streak-withholds-a-login-code": Mutant(
        "notify.delivery.order", "if urgent and not first_attempt:", "if False:"
    ),
    "a-last-attempt-waits-for-a-retry": Mutant(
        "notify.delivery.pipeline", 'if message.priority == "urgent":', "if False:"
    ),
    "a-login-code-is-a-probe": Mutant(
        "notify.delivery.probes", "if may_be_lost and urgent:", "if False:"
    ),
    "silence-loses-no-messages": Mutant(
        "notify.stores.limits.evidence",
        "{FailureKind.SILENCE, FailureKind.UNEXPLAINED}",
        "{FailureKind.UNEXPLAINED}",
    ),
    "a-slow-retry-ignores-the-deadline": Mutant(
        "notify.core.outcomes", " and (expires_at is None or later < expires_at):", ":"
    ),
    "a-slow-retry-ignores-the-policy": Mutant(
        "notify.core.outcomes", "if is_in_time and (", "if ("
    ),
    "a-login-code-retries-slowly": Mutant(
        "notify.core.outcomes", "is_refusal and not urgent and", "is_refusal and"
    ),
    "a-streak-outranks-a-pin": Mutant(
        "notify.delivery.order",
        "if each.name == pinned and",
        "if not ranks and each.name == pinned and",
    ),
    "a-pinned-message-fails-over": Mutant(
        "notify.delivery.pipeline",
        "if envelope.provider not in tried and",
        "if",
    ),
}
RULE_MUTANTS |= CONSENT_MUTANTS | RECEIPT_MUTANTS | SECOND_TRY_MUTANTS | FAILOVER_MUTANTS
SCHEDULE_MUTANTS = {
    "an-edit-keeps-nothing": Mutant(
        "notify.schedules.editing", "if anew or new.paused:", "if True:"
    ),
    "a-local-time-fires-again": Mutant(
        "notify.schedules.storage.entry", "if nearest and nearest <= moved:", "if False:"
    ),
    "an-error-is-superseded-silently": Mutant("notify.schedules.planning", "(had_error or ", "("),
    "a-date-begins-twice": Mutant(
        "notify.schedules.begun", "if each.is_daily and is_daily(rule):", "if False:"
    ),
    "a-paused-schedule-is-replayed": Mutant(
        "notify.schedules.failed.replaying", "elif schedule.paused:", "elif False:"
    ),
    "nobody-is-late": Mutant("notify.workflows.local_times", "if not run.late or", "if True or"),
}
SEQUENCE_MUTANTS = {
    "a-repeat-completes-nothing": Mutant(
        "notify.intake.sequences.starting",
        "self._missing_steps(self._own(self.stored))",
        "self._own(self.stored) and []",
    ),
    "a-repeat-outlasts-the-claims": Mutant(
        "notify.intake.sequences.starting",
        "return min(last, step.at + timedelta(seconds=retention))",
        "return last",
    ),
    "steps-overtake-each-other": Mutant(
        "notify.workflows.series", "if labels.sequence is None or run.is_urgent:", "if True:"
    ),
    "a-repeat-minds-an-ending": Mutant(
        "notify.intake.sequences.starting", " and not self._was_just_ended(each)", ""
    ),
    "an-ending-is-noted-first": Mutant(
        "notify.operations.sequences.ending",
        "    details = {",
        "    first = SequenceEnding(at=stores.ledger.now().astimezone(UTC), by=by, how=how)\n"
        '    stores.sequences.end(plan, "acknowledged", first)\n'
        "    details = {",
    ),
    "an-acknowledgement-stops-every-step": Mutant(
        "notify.operations.sequences.ending", "or not each.even_if_acknowledged", "or True"
    ),
    "an-erasure-spares-the-steps-for-others": Mutant(
        "notify.intake.sequences.steps", "{ABOUT_LABEL: plan.person}", "{}"
    ),
    "a-lift-restores-nothing": Mutant(
        "notify.schedules.ending", "if not covering(entry, in_force):", "if False:"
    ),
    "a-lost-send-at-is-not-reported": Mutant(
        "notify.maintenance.recovery.lost_send_ats",
        "if missing := _without_entry(others, schedules, stores):",
        "if missing := {}:",
    ),
    "a-copy-brings-back-what-was-sent": Mutant(
        "notify.maintenance.recovery.schedules",
        "if record and is_own and record.state is not State.CANCELLED:",
        "if False:",
    ),
}
CODE_MUTANTS = {
    "a-code-stays-normal": Mutant(
        "notify.intake.codes", 'return notification.evolve(priority="urgent")', "pass"
    ),
}
ACCOUNT_MUTANTS = {
    "a-changed-account-is-not-noticed": Mutant(
        "notify.delivery.verdict", "verdict is PROCEED and facts.is_misrouted", "False"
    ),
    "a-deleted-account-falls-back": Mutant(
        "notify.delivery.own_accounts", "if queued_at <= each.deleted_at:", "if False:"
    ),
    "a-corrected-account-stays-failing": Mutant(
        "notify.stores.directory.accounts",
        "if old.changed_at ~= new.changed_at then",
        "if false then",
    ),
    "tenants-share-a-breaker": Mutant(
        "notify.stores.directory.tenants", "account-health:{id}", "account-health:"
    ),
}
MUTANTS |= RESTART_MUTANTS | RULE_MUTANTS | SCHEDULE_MUTANTS | SEQUENCE_MUTANTS | CODE_MUTANTS
MUTANTS |= ACCOUNT_MUTANTS
AIMS = {
    **dict.fromkeys(RESTART_MUTANTS, "lost sends"),
    **dict.fromkeys(CONSENT_MUTANTS, "consent"),
    **dict.fromkeys(RECEIPT_MUTANTS | SECOND_TRY_MUTANTS, "receipts"),
    **dict.fromkeys(FAILOVER_MUTANTS, "failing providers"),
}
"""The aim of the seeds that must find a mutant. The other seeds would only take time."""


def mutated_code(mutant, loader):
    source = loader.get_source(mutant.module)
    assert source.count(mutant.old) == 1, f"{mutant.module} has changed: adapt its mutant"
    return compile(source.replace(mutant.old, mutant.new), loader.path, "exec")


def mutate(name):
    """Takes effect when the mutant's module is imported."""
    mutant, get_code = MUTANTS[name], SourceFileLoader.get_code

    def get_mutated(loader, module):
        return mutated_code(mutant, loader) if module == mutant.module else get_code(loader, module)

    SourceFileLoader.get_code = get_mutated
