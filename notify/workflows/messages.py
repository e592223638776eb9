"""Builds the messages, such as an email or an SMS, that one step of a workflow sends to a person.

The router (the part of a worker that carries out workflows) calls this module, through the module
``rendering``, once it has chosen a step for a run. A run is one workflow sent to one person, and a
digest is a run that combines several others, its items. Each message is rendered from the template,
cut down if it is too large for its channel, and validated. It also gets labels that tie it to its
run, and that tell its worker what to check again just before sending. The same run and step always
give the same ids and recipients, so a step that is published twice is sent once.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from itertools import takewhile
from typing import Any, NamedTuple

from notify.config import Settings
from notify.config.zonenames import zone
from notify.core.channels import CHANNEL_SPECS, PERSON_ID
from notify.core.directory.person import person_key
from notify.core.directory.tenant import SENDER_FIELDS, Tenant
from notify.core.family import child_request_hash
from notify.core.fields.fitting import largest_fitting, shortened
from notify.core.labels import (
    APPLICATION_LABEL,
    CATEGORY_LABEL,
    CONDITIONS_LABEL,
    PERSON_LABEL,
    RUN_LABEL,
    TENANT_LABEL,
    UNTIL_LABEL,
    as_formerly_urgent,
    as_secret,
    without_labels,
)
from notify.core.notification import Notification
from notify.core.workflows.conditions import Conditions
from notify.core.workflows.history import ALWAYS
from notify.core.workflows.runs import PASSED_TO_MESSAGES
from notify.errors import InvalidNotification
from notify.intake import prepare
from notify.providers.http.content import check_fits, check_template_fits, check_template_values
from notify.providers.webhooks.chats import is_for_program
from notify.stores.ledger.runs import FixedStep
from notify.templates import RenderedContent, Template
from notify.workflows.evaluation import Evaluation
from notify.workflows.phones import sms_follows_marketing


class Rendered(NamedTuple):
    """A built message, and its content, which is reused for the person's other devices."""

    message: Notification
    content: RenderedContent


class MessageBuilder:
    """Builds the messages of one step, and checks them against their channels' settings.

    Methods raise ``InvalidNotification``, and ``ConfigError`` if a channel's file is invalid. They
    use no server, so any thread can call them.

    ``evaluation`` has the run, its person and its tenant. ``step`` is the step as stored in Redis.
    Its ``messages`` give the channel and recipient for each message's id. If a later step can take
    over, the run waits until ``ends_at`` for the state ``until``, such as "delivered". With
    ``expires``, unsent messages expire at that time.
    """

    def __init__(self, evaluation: Evaluation, step: FixedStep, settings: Settings) -> None:
        self._evaluation = evaluation
        self._step = step
        self._settings = settings
        self._person = person_key(evaluation.run.recipient)
        category = evaluation.category
        self._is_optional = category is None or not category.required
        # The link to the person's preferences names the category only if they may opt out of it.
        name = evaluation.workflow.category if self._is_optional else None
        self._url = settings.links.preferences_url(self._person, name, evaluation.run.tenant)

    def render(self, id: str, template: Template) -> Rendered:
        """Renders the step's message with this id.

        A tenant (customer organization) can override a template's texts. If the message is invalid
        with those overrides, it is rendered with the default texts instead. The content's
        ``unfit_texts`` then names the overrides that were dropped, for the run's history.
        """
        tenant = self._evaluation.tenant
        try:
            return self._render(id, template, tenant)
        except InvalidNotification:
            if not (tenant and tenant.wording and template.named_texts):
                raise
        message, content = self._render(id, template, replace(tenant, wording={}))
        names = {name for texts in tenant.wording.values() for name in texts}
        unfit = tuple(sorted(names.intersection(template.named_texts)))
        return Rendered(message, replace(content, unfit_texts=unfit))

    def _render(self, id: str, template: Template, tenant: Tenant | None) -> Rendered:
        """Renders a message with as much of its content as fits its channel and its providers."""
        channel, digest = self._step.messages[id][0], self._evaluation.digest
        count = len(digest.items) if digest else 1

        def showing(items: int) -> Rendered:
            rendered = self.address(id, self._content(id, template, tenant, items))
            providers = self._settings.channel(channel).providers
            # Each check raises if the message is too large. ``whole`` demands that it fits every
            # provider uncut: showing fewer of a digest's items is better than a truncated text, or
            # than a message that fits only some of the providers.
            if items > 1:
                check_fits(providers, rendered.message, whole=True)
            if digest:
                check_template_fits(providers, rendered.message, whole=items > 1)
            # If no item fits, a value for the provider's template may be empty, which is invalid.
            # Raising here makes the code below report the size instead, which is the true cause.
            if not items:
                check_template_values(providers, rendered.message)
            return rendered

        try:
            # Show as many items as fit. If even one is too large, shorten a push message's text, or
            # else show a digest without its items.
            return largest_fitting(1, count, showing)
        except InvalidNotification as error:
            if not error.too_large:
                raise
            with suppress(InvalidNotification):
                if channel == "push":
                    return self._shorten(id, self._content(id, template, tenant, 1))
                if digest:
                    return showing(0)
            raise

    def address(self, id: str, content: RenderedContent) -> Rendered:
        """Builds and validates the step's message with this id, from rendered content."""
        run, step = self._evaluation.run, self._step
        channel, recipient = step.messages[id]
        message = Notification(
            id=id,
            channel=channel,
            recipient=recipient,
            priority=run.priority,
            **content.fields,
            **self._passed(channel),
            tenant=run.tenant,
            # ``via`` names the broadcast that has started the run, if any.
            via=run.via,
            unsubscribe=self._url if channel == "email" and self._is_optional else None,
            template=content.name,
            template_version=content.version,
            expires_at=_expiry(run, step),
            labels=self._labels(channel),
            # A cancellation stops what is older than itself. It goes by a message's ``created_at``,
            # but by a run's ``first_queued``. Making these two equal lets one cancellation cover
            # the run and its messages.
            created_at=self._evaluation.envelope.first_queued,
        )
        # Validate as of the step's start, so that a message that is published late is still valid.
        # Its worker then finds that it has expired.
        message = prepare(message, self._settings, datetime.fromtimestamp(step.started_at, UTC))
        # Set after validation: the callback's name was checked when the run was accepted, and this
        # worker's configuration need not have it.
        if run.callback:
            message = message.evolve(callback=run.callback)
        # This hash depends on the run and not on the rendered text, so a repeat of the message is
        # recognized as a duplicate even if the template has changed.
        request_hash = child_request_hash(run.content_hash, id)
        return Rendered(message.for_request(request_hash).with_trace(run.trace), content)

    def _content(
        self, id: str, template: Template, tenant: Tenant | None, items: int
    ) -> RenderedContent:
        """Renders a message's content. A digest shows only its newest ``items`` notifications."""
        channel, recipient = self._step.messages[id]
        step, digest, spec = self._step, self._evaluation.digest, CHANNEL_SPECS[channel]
        # Leave the preferences link out of a webhook's text, because a whole team may read it, and
        # whoever has the link can change the person's preferences. A webhook (``raw_payload``) is
        # rendered as text unless the template has a file for its ``data``.
        is_shared_text = spec.raw_payload and spec.content["data"] not in template.texts
        return template.render(
            channel,
            self._evaluation.variables,
            language=step.language,
            zone=zone(step.zone) if step.zone else None,
            preferences_url="" if is_shared_text else self._url or "",
            digest=digest and replace(digest, items=digest.items[len(digest.items) - items :]),
            person=self._evaluation.person,
            tenant=tenant,
            # True for a webhook whose URL is known not to be a chat's.
            for_program=is_for_program(channel, recipient, self._settings),
        )

    def _passed(self, channel: str) -> dict[str, Any]:
        """The fields that a message takes from its run, or else from its tenant."""
        run, tenant = self._evaluation.run, self._evaluation.tenant
        own = {name: getattr(run, name) for name in PASSED_TO_MESSAGES.get(channel, ())}
        return own | {name: getattr(tenant, name) for name in self._of_tenant(channel)}

    def _of_tenant(self, channel: str) -> tuple[str, ...]:
        """Returns the names of the email's sender fields that the run leaves to its tenant."""
        run = self._evaluation.run
        if channel != "email" or run.tenant is None:
            return ()
        return tuple(name for name in SENDER_FIELDS if getattr(run, name) is None)

    def _shorten(self, id: str, content: RenderedContent) -> Rendered:
        body = content.body or ""
        return largest_fitting(
            0, len(body), lambda n: self.address(id, replace(content, body=shortened(body, n)))
        )

    def _labels(self, channel: str) -> Mapping[str, str]:
        run = self._evaluation.run
        labels = {
            **without_labels(run.labels, UNTIL_LABEL, APPLICATION_LABEL),
            RUN_LABEL: run.id,
            PERSON_LABEL: self._person,
            CATEGORY_LABEL: self._evaluation.workflow.category,
            CONDITIONS_LABEL: self._conditions(channel).to_label(),
        }
        if run.tenant:
            labels[TENANT_LABEL] = run.tenant
        if self._step.until:
            labels[UNTIL_LABEL] = self._step.until
        # ``as_secret`` and ``as_formerly_urgent`` each add a label that keeps the content from
        # being stored after the send. The first also hides a failed message's content in the
        # console. The second is for a digest with an item whose content must not be stored.
        if self._evaluation.template.secret:
            return as_secret(labels)
        return as_formerly_urgent(labels) if self._evaluation.has_secret_item else labels

    def _conditions(self, channel: str) -> Conditions:
        """Returns what the message's worker must check again just before it sends."""
        evaluation, step = self._evaluation, self._step
        run, person = evaluation.run, evaluation.person
        # ``run.to`` has the details with which the request overrides the stored person. Any other
        # address must still be the person's at the send, unless the recipient is simply their id.
        is_stored = channel not in run.to and CHANNEL_SPECS[channel].recipient is not PERSON_ID
        channels = dict.fromkeys(each[0] for each in step.messages.values())
        # ``optional`` lets the person opt out even of a required category, because the workflow's
        # current files no longer name that category (``is_demoted``). ``after_whatsapp`` makes an
        # SMS obey an opt-out of WhatsApp's marketing. ``of_tenant`` names the sender fields that
        # are read from the tenant again at each attempt. ``with_step`` says that the message
        # expires with its step, and ``unless`` what would make it unnecessary. ``ALWAYS`` is the
        # step number of the messages that a workflow sends in addition to its steps.
        conditions = Conditions(
            stored=tuple(channels) if is_stored else (),
            optional=evaluation.is_demoted,
            after_whatsapp=channel == "sms" and sms_follows_marketing(evaluation),
            of_tenant=self._of_tenant(channel),
            with_step=step.expires if step.until else None,
            run_expiry=int(run.expires_at.timestamp()) if step.expires and run.expires_at else None,
            unless=() if step.number == ALWAYS else self._awaited_earlier(),
        )
        # ``ALWAYS`` messages and urgent ones ignore quiet hours. All others wait until those end.
        # Quiet hours from ``run.to`` (``own_quiet``) replace the stored person's, whereas the
        # workflow's apply only if the person has none.
        if step.number == ALWAYS or run.is_urgent:
            return conditions
        return replace(
            conditions,
            waits=True,
            quiet=person.quiet if "quiet" in run.to else evaluation.workflow.quiet,
            own_quiet="quiet" in run.to,
            zone=person.zone or "" if "zone" in run.to else "",
        )

    def _awaited_earlier(self) -> tuple[str, ...]:
        """Returns what the run's earlier steps have waited for, which may still happen.

        Each entry is a channel whose delivery was awaited, or ``READ`` for the in-app inbox.
        """
        awaited: list[str] = []
        for step in takewhile(lambda each: each != self._step, self._evaluation.state.steps):
            if step.until == "delivered":
                awaited += (channel for channel, _ in step.messages.values())
            elif step.until == "read":
                awaited.append(Conditions.READ)
        return tuple(dict.fromkeys(awaited))


def _expiry(run: Notification, step: FixedStep) -> datetime | None:
    if not step.expires or step.ends_at is None:
        return run.expires_at
    end = datetime.fromtimestamp(step.ends_at, UTC)
    return min(end, run.expires_at or end)
