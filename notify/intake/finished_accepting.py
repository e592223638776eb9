"""Accepts a *finished email* (a MIME message that another program has built) under an API key.

The SMTP server and ``POST /v1/emails`` use this module. The email becomes one ``Submission``, a
checked request, for each recipient. The submissions are then accepted together: if one is refused,
none is published. An email that came over HTTP has an ``id``; one that came over SMTP has none.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from notify.config import Settings
from notify.config.api_keys import ApiKey
from notify.config.senders import ANY_SENDER
from notify.core.labels import FIRST_ID_LABEL
from notify.formats.recipients import canonical
from notify.intake.accepting import Submission, accept_together
from notify.intake.building import may_have_senders
from notify.intake.content_ids import hash_without_content_ids, request_hash
from notify.intake.finished import FinishedEmail, requests_of
from notify.intake.finished_limits import RECIPIENTS_PER_TOKEN, check_burst
from notify.intake.keyed_requests import submit_request
from notify.intake.permissions import full_id
from notify.intake.publishing import publish
from notify.intake.request import SendRequest
from notify.intake.services import IntakeServices
from notify.stores.ledger.admissions import Allowance, IdUse


def submit_finished(
    services: IntakeServices, key: ApiKey, email: FinishedEmail, trace: str | None
) -> list[Submission]:
    """Checks the email, and returns a submission for each recipient. It contacts no server.

    Raises ``InvalidNotification``, ``NotAllowed`` or ``ConfigError``.
    """
    requests = requests_of(email, services.settings, keeps_from=_keeps_from(key, services.settings))
    check_burst(len(requests), key, per_token=_per_token(email))
    # Label the other recipients' requests with the first one's id, so that cancelling that id
    # cancels them all. With an ``id`` from the caller, they have this label already.
    if email.id is None:
        first_id = {FIRST_ID_LABEL: full_id(key, requests[0].id)}
        requests[1:] = (replace(each, labels={**each.labels, **first_id}) for each in requests[1:])
    return _submit(services, key, requests, trace)


def accept_finished(
    services: IntakeServices,
    key: ApiKey,
    email: FinishedEmail,
    trace: str | None,
    was_sent_otherwise: Callable[[Submission], bool],
) -> tuple[list[Submission], Allowance | None]:
    """Checks and publishes the email. Returns its submissions, and the key's remaining rate limit.

    The call blocks. For a submission that was not accepted, ``Submission.state`` raises the error.
    If the email's id is already in use, ``was_sent_otherwise`` is asked whether the earlier request
    was the same email, sent as an ordinary notification instead of MIME. If so, this one is a
    duplicate, and not a conflict.
    """
    submissions, per_token = submit_finished(services, key, email, trace), _per_token(email)
    publishing = partial(publish, services, key.name)
    admissions = services.stores.admissions
    # ``accept_together`` determines each submission's ``refusal`` (its error, if any) and its
    # ``use``, which says how its id was used before. ``CONFLICT`` means that a different request
    # has the id.
    allowance = accept_together(submissions, key, admissions, publishing, per_token=per_token)
    first = submissions[0]
    # Over SMTP, the other recipients' ids cannot be derived from the first recipient's id, so they
    # are stored under that id. That is not needed for a test key, which sends nothing.
    if email.id is None and submissions[1:] and not (key.test or first.refusal):
        admissions.record_recipients(
            first.id, first.admission.kept, [each.id for each in submissions[1:]]
        )
    may_be_repeat = first.use is IdUse.CONFLICT and email.id and not key.test
    if may_be_repeat and was_sent_otherwise(first):
        # Report the email as a duplicate. ``CLAIMED`` is the use of an id whose request a worker
        # has already handled.
        first.use, submissions = IdUse.CLAIMED, [first]
    # Free the memory of the emails' content, which the results do not need.
    for each in submissions:
        each.notification = None
    return submissions, allowance


def _per_token(email: FinishedEmail) -> int:
    """Returns the recipients per token of the rate limit: one over SMTP, and more over HTTP."""
    return 1 if email.id is None else RECIPIENTS_PER_TOKEN


def _submit(
    services: IntakeServices, key: ApiKey, requests: list[SendRequest], trace: str | None
) -> list[Submission]:
    """Checks each request, and gives it a hash that ignores Content-IDs if the email uses any.

    A retry of such an email may have new random Content-IDs. The hash that includes the Content-IDs
    is kept as ``other_hash``, and is tried if the id seems to conflict, because release 0.8 and the
    Python ``Client`` store that hash.
    """
    first = requests[0]
    # If the caller chose no id, the id begins with ``mime_hash``. A rebuilt email then gets another
    # id anyway, so it needs no hash that ignores Content-IDs.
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
    """Whether the email's From address becomes its sender: only if the key allows some senders.

    A key that allows any sender, such as the key for local development from ``notify up``, counts
    only if the configuration allows some senders too.
    """
    return may_have_senders(settings) if ANY_SENDER in key.senders else bool(key.senders)
