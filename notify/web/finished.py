"""The threads in which finished email is accepted, from SMTP and ``POST /v1/emails``."""

import asyncio
import re
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final

from notify.config.api_keys import ApiKey
from notify.core.labels import InternalLabels
from notify.intake.accepting import Submission
from notify.intake.finished import FinishedEmail
from notify.intake.finished_accepting import accept_finished, submit_finished
from notify.intake.keyed_requests import accept_requests
from notify.lookup.status import look_up
from notify.stores.ledger.admissions import Allowance
from notify.web.api.grouping import GroupCommit
from notify.web.services import Services

# An email takes several times its size for each recipient until RabbitMQ has it. So the large ones
# take turns, in threads of their own, and no small one waits for them.
_LARGE: Final = 2**20
_LARGE_THREADS: Final = ThreadPoolExecutor(1, thread_name_prefix="large-emails")
_SMALL_THREADS: Final = ThreadPoolExecutor(32, thread_name_prefix="emails")
# An email of up to this size is checked on the event loop, which takes about a millisecond.
_GROUPED: Final = 262_144
_GROUPED_HEADERS: Final = 4096
_PLAIN_BYTES: Final = b"\t\r\n" + bytes(range(ord(" "), ord("~") + 1))
_OTHER_CHARSET: Final = re.compile(rb"=\?(?!utf-8\?)[^?\s]*+\?[bq]\?", re.IGNORECASE)


async def accept_email(
    services: Services, key: ApiKey, email: FinishedEmail, trace: str | None = None
) -> tuple[list[Submission], Allowance | None]:
    """Runs ``accept_finished`` in a thread, and returns or raises what that does."""
    is_large = len(email.content) * len(email.recipients) > _LARGE
    threads = _LARGE_THREADS if is_large else _SMALL_THREADS
    was_sent = partial(_was_sent_otherwise, services)
    accepting = partial(accept_finished, services, key, email, trace, was_sent)
    return await asyncio.get_running_loop().run_in_executor(threads, accepting)


async def accept_relayed(
    services: Services, key: ApiKey, email: FinishedEmail, groups: GroupCommit
) -> list[Submission]:
    """Like ``accept_email``, for SMTP. Small emails with one recipient go out in groups.

    As over HTTP, a group has one key and one priority.
    """
    if len(email.recipients) > 1 or not _is_quick_to_check(email.content):
        return (await accept_email(services, key, email))[0]
    (submission,) = submit_finished(services, key, email, None)
    kind = key, submission.admission.priority
    await groups.join(kind, submission, partial(accept_requests, services, key))
    return [submission]


def _is_quick_to_check(content: bytes) -> bool:
    """Encoding a long subject, or detecting a header's charset, can take up to a second."""
    headers, is_short, _ = content[:_GROUPED_HEADERS].partition(b"\r\n\r\n")
    is_unusual = headers.translate(None, _PLAIN_BYTES) or _OTHER_CHARSET.search(headers)
    return len(content) <= _GROUPED and bool(is_short) and not is_unusual


def _was_sent_otherwise(services: Services, first: Submission) -> bool:
    """Whether the id belongs to an email for the same recipient that was not a finished one.

    A client that could not use this route sent that with the others as copies.
    """
    story = look_up(first.id, services.stores, services.schedules)
    details, known = story.details, story.record and story.record.recipient_key
    if details.channel != "email" or InternalLabels(details.labels).first_id:
        return False
    if known := known or story.accepted_for:
        return known == first.admission.recipient_key
    return details.recipient == first.admission.recipient
