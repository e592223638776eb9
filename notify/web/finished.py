"""Accepts a finished email for both entrances, SMTP and ``POST /v1/emails``."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from typing import Final

from notify.config import Settings
from notify.config.api_keys import ApiKey
from notify.config.senders import ANY_SENDER
from notify.core.labels import FIRST_ID_LABEL, InternalLabels
from notify.intake.accepting import Submission, accept_together
from notify.intake.building import may_have_senders
from notify.intake.content_ids import hash_without_content_ids, request_hash
from notify.intake.finished import FinishedEmail, requests_of
from notify.intake.finished_limits import RECIPIENTS_PER_TOKEN, check_burst
from notify.intake.permissions import full_id
from notify.intake.request import SendRequest
from notify.ledger.admissions import Allowance, IdUse
from notify.lookup.status import look_up
from notify.recipients import canonical
from notify.web.api.accepting import submit_request
from notify.web.api.publishing import publish
from notify.web.services import Services

# An email takes several times its size for each recipient until RabbitMQ has it. So the large ones
# take turns, in threads of their own, and no small one waits for them.
_LARGE: Final = 2**20
_LARGE_THREADS: Final = ThreadPoolExecutor(1, thread_name_prefix="large-emails")
_SMALL_THREADS: Final = ThreadPoolExecutor(32, thread_name_prefix="emails")


async def accept_email(
    services: Services, key: ApiKey, email: FinishedEmail, trace: str | None = None
) -> tuple[list[Submission], Allowance | None]:
    """Returns a submission for each recipient, and what is left of the key's rate.

    ``Submission.state`` raises the error of one that was not accepted. An email that is invalid
    raises ``InvalidNotification``, ``NotAllowed`` or ``ConfigError`` here.
    """
    is_large = len(email.content) * len(email.recipients) > _LARGE
    threads = _LARGE_THREADS if is_large else _SMALL_THREADS
    accepting = partial(_accept, services, key, email, trace)
    return await asyncio.get_running_loop().run_in_executor(threads, accepting)


def _accept(
    services: Services, key: ApiKey, email: FinishedEmail, trace: str | None
) -> tuple[list[Submission], Allowance | None]:
    requests = requests_of(email, services.settings, keeps_from=_keeps_from(key, services.settings))
    per_token = 1 if email.id is None else RECIPIENTS_PER_TOKEN
    check_burst(len(requests), key, per_token=per_token)
    if email.id is None:
        first_id = {FIRST_ID_LABEL: full_id(key, requests[0].id)}
        requests[1:] = (replace(each, labels={**each.labels, **first_id}) for each in requests[1:])
    submissions = _submit(services, key, requests, trace)
    publishing = partial(publish, services, key.name)
    admissions = services.stores.admissions
    allowance = accept_together(submissions, key, admissions, publishing, per_token=per_token)
    first = submissions[0]
    if email.id is None and submissions[1:] and not (key.test or first.refusal):
        admissions.note_recipients(
            first.id, first.admission.kept, [each.id for each in submissions[1:]]
        )
    may_be_repeat = first.use is IdUse.CONFLICT and email.id and not key.test
    if may_be_repeat and _was_sent_otherwise(services, first):
        first.use, submissions = IdUse.CLAIMED, [first]
    for each in submissions:
        each.notification = None
    return submissions, allowance


def _submit(
    services: Services, key: ApiKey, requests: list[SendRequest], trace: str | None
) -> list[Submission]:
    """Prefers a hash that ignores Content-IDs. 0.8 and ``Client`` store the request's own."""
    first = requests[0]
    # Such an id derives from the email's bytes, so no rebuilt email can have it.
    is_of_bytes = (first.id or "").startswith(f"smtp-{first.mime_hash}")
    stable = None if is_of_bytes else hash_without_content_ids(first.mime or "")
    if stable is None:
        return [submit_request(services, key, each, trace) for each in requests]
    submissions = []
    for each in requests:
        preferred = request_hash(stable, canonical("email", each.recipient))
        submission = submit_request(services, key, replace(each, mime_hash=preferred), trace)
        submission.other_hash = each.mime_hash
        submissions.append(submission)
    return submissions


def _keeps_from(key: ApiKey, settings: Settings) -> bool:
    """A key for any sender, such as that of ``notify up``, has none on a site that allows none."""
    return may_have_senders(settings) if ANY_SENDER in key.senders else bool(key.senders)


def _was_sent_otherwise(services: Services, first: Submission) -> bool:
    """Whether the id belongs to an email for the same recipient that was not a finished one.

    A client that could not use this route, or was older, sent that with the others as copies.
    """
    story = look_up(first.id, services.stores, services.schedules)
    details, known = story.details, story.record and story.record.recipient_key
    if details.channel != "email" or InternalLabels(details.labels).first_id:
        return False
    if known := known or story.accepted_for:
        return known == first.admission.recipient_key
    return details.recipient == first.admission.recipient
