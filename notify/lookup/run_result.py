"""Judges a run or a digest by the present status of its family. Pure.

The rules are in ``core.workflows.results``.
"""

from datetime import datetime

from notify.core.labels import InternalLabels
from notify.core.lifecycle.record import Result, State
from notify.core.workflows.history import read_history
from notify.core.workflows.results import (
    Judgment,
    MemberStatus,
    RunFacts,
    judge_run,
    without_record,
)
from notify.lookup.story import Story


def judge_story(run: Story, kept_since: datetime) -> Judgment:
    """Derives a run's result from its story, which must include its children.

    What is older than ``kept_since`` may be forgotten.
    """
    if run.state is None:
        return Judgment()
    record = run.record
    stored: tuple[Result | None, str | None] = (
        (record.result, record.result_cause) if record else (None, None)
    )

    def outcome(story: Story, parent: Story) -> MemberStatus:
        if story.state is None:
            return without_record(story.id, parent.history, kept_since, stored[0])
        code = story.record.code if story.record else None
        code = code or (story.last_attempt or {}).get("code")
        until = InternalLabels(story.details.labels).until
        state = State.SENT if story.awaits_second_try else story.state  # as in the archive
        return MemberStatus(story.id, state, story.reason, code, until)

    def facts(parent: Story) -> RunFacts:
        messages = {each.id: outcome(each, parent) for each in parent.messages}
        return RunFacts(outcome(parent, run), read_history(parent.history), messages)

    own = facts(run)._replace(stored=stored)
    # 0.4 and earlier did not store which part of a split digest has the item.
    judged = [judge_run(own._replace(digest=facts(each))) for each in run.digests] or [
        judge_run(own)
    ]
    agreed = judged[0] if len({each.result for each in judged}) == 1 else Judgment()
    return agreed._replace(concerns=tuple(id for each in judged for id in each.concerns))
