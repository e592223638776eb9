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
        "if released then return grant(",
        "if released or tonumber(lease_until) <= now then return grant(",
    ),
    "unpublished-step-is-forgotten": Mutant(
        "notify.ledger.scripts", "if unpublished then return {", "if false then return {"
    ),
    "step-is-marked-before-its-publish": Mutant(
        "notify.delivery.outbox",
        'if step.do == "delay":',
        "own = id, envelope.generation, envelope.attempt\n"
        "        self._until_durable(lambda: self._ledger.mark_published(*own))\n"
        '        if step.do == "delay":',
    ),
    "failed-publish-is-ignored": Mutant(
        "notify.delivery.outbox",
        "self._until_durable(lambda: self._publisher.publish(exchange, message))",
        "with suppress(PublishError, Unavailable): self._publisher.publish(exchange, message)",
    ),
    "fixed-step-is-not-published-again": Mutant(
        "notify.workflows.router", "self._publish_step(evaluation, each)", "pass"
    ),
    "stream-is-trimmed-before-the-commit": Mutant(
        "notify.archiver.mover", "removed = self.remove(saved)", "    removed = self.remove(saved)"
    ),
}
SCHEDULE_MUTANTS = {
    "an-edit-keeps-nothing": Mutant(
        "notify.schedules.editing", "if anew or new.paused:", "if True:"
    ),
    "a-local-time-fires-again": Mutant(
        "notify.schedules.entry", "if nearest and nearest <= moved:", "if False:"
    ),
    "an-error-is-superseded-silently": Mutant("notify.schedules.planning", "(had_error or ", "("),
    "nobody-is-late": Mutant("notify.workflows.local_times", "if not run.late or", "if True or"),
}
MUTANTS |= SCHEDULE_MUTANTS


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
