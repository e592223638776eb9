"""Decides which sequence a person's reply, such as the SMS "YES", acknowledges or declines.

A sequence is a series of timed steps, such as reminders or an escalation, that a reply can stop.
Its plan lists the steps, and the words that acknowledge or decline it. One phone number may be in
several sequences at once. A reply can name its sequence by a four-digit code, and otherwise answers
the latest message to that number.

If the reply is ambiguous, it ends no sequence: one reminder too many does less harm than an
escalation that stops by mistake. Nothing here does I/O.
"""

import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Final, NamedTuple

from notify.core.directory.keywords import is_answer
from notify.core.directory.replies import ReplyText, is_in_conversation
from notify.core.family import ancestor_ids
from notify.core.labels import InternalLabels
from notify.core.lifecycle.record import NotificationRecord
from notify.core.workflows.sequences import PlannedStep, SequencePlan

_LONGEST_TEXT: Final = 100
_DOUBTFUL_FOR: Final = timedelta(days=1)
# Four digits, perhaps with separators. The answer itself may be a digit, so matches must overlap.
_CODE: Final = re.compile(r"(?=(\d(?:\W?\d){3}))")


class SentMessage(NamedTuple):
    """A message that the replying number may have received."""

    at: datetime
    record: NotificationRecord

    @property
    def sequence(self) -> str | None:
        return InternalLabels(self.record.labels).sequence


class AnsweredStep(NamedTuple):
    """The step that a reply answers, and when its message was sent."""

    plan: SequencePlan
    step: PlannedStep
    sent_at: datetime
    declines: bool = False


def may_end_a_sequence(reply: ReplyText) -> bool:
    """A cheap test of whether a reply could be an answer: it is short, whole, and not a STOP."""
    is_short = 0 < len(reply.text or reply.button_payload or "") <= _LONGEST_TEXT
    return is_short and not reply.partial and reply.keyword != "stop"


def coded_texts(reply: ReplyText) -> set[tuple[str, str]]:
    """Returns each way to split the reply into an answer and a four-digit code, as (answer, code).

    Both the reply's text and the payload of a tapped button are read.
    """
    texts = (
        each for each in (reply.text, reply.button_payload or "") if len(each) <= _LONGEST_TEXT
    )
    return {
        (
            f"{text[: code.start(1)]} {text[code.end(1) :]}",
            "".join(str(int(each)) for each in code[1] if each.isdecimal()),
        )
        for text in texts
        for code in _CODE.finditer(text)
    }


def answered_step(
    reply: ReplyText,
    messages: Sequence[SentMessage],
    plans: Mapping[str, SequencePlan],
    *,
    is_secret: Callable[[NotificationRecord], bool],
    is_complete: bool = True,
) -> AnsweredStep | None:
    """Returns the step whose sequence the reply ends, if that is beyond doubt.

    ``messages`` are those sent to the number before the reply, the latest first, except those that
    are known to have come from another sender. ``is_complete`` is false if the number has received
    too many messages to list them all. ``plans`` are by the sequence's id. ``is_secret`` identifies
    messages such as login codes, which are skipped in the search for the latest message.
    """
    # First case: the reply has an answer and the code of a sequence. ``steps`` has each sequence's
    # latest step that was sent to this number.
    coded = coded_texts(reply)
    steps = {each.plan.id: each for each in reversed([*_steps(messages, plans)])}
    named = [
        meant
        for each in steps.values()
        if (meant := _as_answer(each, [text for text, code in coded if code == each.plan.code]))
    ]
    if named:
        return _only_open(named)
    # Second case: without such a code, the reply answers the latest message. That message must come
    # from a sequence, and the reply must be one of that sequence's words.
    visible = (each for each in messages if each.sequence or not is_secret(each.record))
    if not is_complete or (latest := next(visible, None)) is None:
        return None
    step = next(_steps([latest], plans), None)
    if step is None or (answered := _as_answer(step, [reply.text])) is None:
        return None
    # ``plan.reply`` are the words that acknowledge, and ``plan.decline`` those that decline.
    words = (*step.plan.reply, *step.plan.decline)
    if any(is_answer(text, words) for text, _ in coded):  # the reply names another sequence
        return None
    # Last, collect the rivals: the messages that the person could also have meant. These are the
    # last day's messages of sequences that had not ended when the latest message was sent. The
    # reply counts only if all rivals belong to the latest message's sequence.
    rivals = [
        each
        for each in messages
        if each.sequence and reply.at - each.at < _DOUBTFUL_FOR
        if not _had_ended(plans.get(each.sequence), latest.at)
    ]
    # If the reply has arrived through another channel, provider or tenant's account than the latest
    # message used, it may answer the last message that was sent that way, which is a rival too.
    if not is_in_conversation(latest.record, reply):
        rivals += filter(
            None, [next((e for e in visible if is_in_conversation(e.record, reply)), None)]
        )
    return answered if all(each.sequence == latest.sequence for each in rivals) else None


def _as_answer(answered: AnsweredStep, readings: Collection[str]) -> AnsweredStep | None:
    """Returns the step, marked as acknowledged or declined by the reply's possible texts.

    Returns None if those texts, the ``readings``, mean neither or both. Only the person for whom
    the sequence was started can decline it.
    """
    plan = answered.plan
    acknowledges = any(is_answer(each, plan.reply) for each in readings)
    declines = any(is_answer(each, plan.decline) for each in readings)
    if acknowledges == declines or (declines and answered.step.person != plan.person):
        return None
    return answered._replace(declines=declines)


def _steps(
    messages: Sequence[SentMessage], plans: Mapping[str, SequencePlan]
) -> Iterator[AnsweredStep]:
    """Yields the step that sent each message, for the messages that belong to one of the plans.

    A message from before a plan's start belongs to an earlier sequence with the same id.
    """
    for message in messages:
        if (plan := plans.get(message.sequence or "")) and message.at >= plan.started_at:
            ancestors = ancestor_ids(message.record.id, message.record.labels)
            for step in plan.steps:
                if plan.step_id(step) in ancestors:
                    yield AnsweredStep(plan, step, message.at)


def _only_open(named: Collection[AnsweredStep]) -> AnsweredStep | None:
    """Chooses among the steps of sequences that have the same four-digit code.

    Returns the step that was sent last if all the other sequences had ended by then, or else None.
    """
    latest = max(named, key=lambda each: each.sent_at)
    others = (each.plan for each in named if each != latest)
    return latest if all(_had_ended(each, latest.sent_at) for each in others) else None


def _had_ended(plan: SequencePlan | None, at: datetime) -> bool:
    """Whether the sequence was acknowledged or cancelled before this time."""
    ending = (plan.acknowledged or plan.cancelled) if plan else None
    return ending is not None and ending.at < at
