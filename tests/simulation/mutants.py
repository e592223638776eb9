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
        "notify.core.status", "and not is_interruption(attempt, each.kind)", ""
    ),
    "busy-is-a-duplicate": Mutant(
        "notify.delivery.claiming", "if isinstance(claim, Busy):", "if False:"
    ),
    "lease-is-not-checked": Mutant(
        "notify.delivery.claiming", "if time.monotonic() - since >", "if 0 >"
    ),
    "expired-lease-is-granted": Mutant(
        "notify.ledger.scripts",
        "if released then",
        "if released or tonumber(lease_until) <= now then",
    ),
    "unpublished-step-is-forgotten": Mutant(
        "notify.ledger.scripts", "if unpublished then return {", "if false then return {"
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
        "notify.ledger.scripts", "if redelivered ~= '1' then return end", "if true then return end"
    ),
    "stream-is-trimmed-before-the-commit": Mutant(
        "notify.archiver.mover", "removed = self.remove(saved)", "    removed = self.remove(saved)"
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
        "if fails_over and envelope.provider",
        "if False and envelope.provider",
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
        "notify.ledger.runs", "delivered in receipts]", "delivered in receipts if not delivered]"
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
        "notify.directory.stop_replies", "    if reply.stop:\n", "    if False:\n"
    ),
    "a-label-is-cancelled-for-all-applications": Mutant(
        "notify.web.api.tracking", 'value=f"{key.name}:{label[0]}"', "value=label[0]"
    ),
    "an-urgent-run-keeps-quiet-hours": Mutant(
        "notify.workflows.evaluation", "return () if self.run.is_urgent else ", "return "
    ),
    "purposes-are-ignored": Mutant(
        "notify.config.routing", "if not any(each.is_dedicated for each in found):", "if True:"
    ),
    "values-are-mixed-up": Mutant(
        "notify.workflows.messages",
        "self._evaluation.variables,",
        "{name: own['code'] for own in [self._evaluation.variables] for name in own},",
    ),
    "callbacks-go-to-one-application": Mutant(
        "notify.core.callbacks", "{callback_host(name)}", "{callback_host('shop')}"
    ),
}
SCHEDULE_MUTANTS = {
    "an-edit-keeps-nothing": Mutant(
        "notify.schedules.editing", "if anew or new.paused:", "if True:"
    ),
    "a-local-time-fires-again": Mutant(
        "notify.schedules.storage.entry", "if nearest and nearest <= moved:", "if False:"
    ),
    "an-error-is-superseded-silently": Mutant("notify.schedules.planning", "(had_error or ", "("),
    "a-date-begins-twice": Mutant(
        "notify.schedules.begun", "if each.is_daily and _is_daily(rule):", "if False:"
    ),
    "a-paused-schedule-is-replayed": Mutant(
        "notify.schedules.failed.replaying", "elif schedule.paused:", "elif False:"
    ),
    "nobody-is-late": Mutant("notify.workflows.local_times", "if not run.late or", "if True or"),
}
MUTANTS |= RULE_MUTANTS | SCHEDULE_MUTANTS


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
