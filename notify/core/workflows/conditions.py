"""The checks that a worker repeats just before it sends a message of a workflow.

A run (one workflow sent to one person) goes through the workflow's steps, and publishes messages
such as an SMS. While a message waits in a queue, the person may change their address or enter quiet
hours, or an earlier step may reach them after all. ``Conditions`` tells the worker what to check
for this message.

The conditions are encoded in one of the message's labels, so that they survive retries, and being
sent again after a failure. A message that release 0.3 or earlier has queued has none, and is not
checked.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any, ClassVar, Final

from notify.core.labels import (
    CONDITIONS_LABEL,
    SECRET_LABEL,
    InternalLabels,
    without_labels,
    without_template_category,
)

_MAX_LABEL_VALUE: Final = 256


@dataclass(frozen=True, kw_only=True, slots=True)
class Conditions:
    """What a worker must check or fill in before it sends one message of a run.

    A run's ``to`` is the field with which a request overrides the person's stored data.
    """

    READ: ClassVar = "read"

    stored: tuple[str, ...] = ()
    """If not empty, the recipient must still be among the person's stored addresses or devices. The
    value lists the channels of the message's step. If the address is no longer the person's, the
    worker uses them to see whether another message of that step was sent.
    """
    waits: bool = False
    """Whether the message waits for the end of quiet hours."""
    quiet: tuple[str, ...] = ()
    """The workflow's quiet hours, which apply unless the person has set their own."""
    own_quiet: bool = False
    """Whether ``quiet`` is from the run's ``to`` instead, and replaces the person's."""
    zone: str = ""
    """The time zone from the run's ``to``, which replaces the person's."""
    optional: bool = False
    """Whether the person may opt out of the message's category, whatever ``categories.toml``
    says.
    """
    after_whatsapp: bool = False
    """Whether the message is a marketing SMS that follows its run's WhatsApp step. Such an SMS also
    obeys the recipient's opt-out of marketing on WhatsApp.
    """
    of_tenant: tuple[str, ...] = ()
    """The fields, such as ``sender``, that an email takes from its tenant (a customer organization)
    at each attempt.
    """
    with_step: bool | None = None
    """Whether the message expires when its step ends, because a later step then takes its place.
    None if the run does not wait for the message's outcome, or if release 0.5 or earlier has queued
    it.
    """
    run_expiry: int | None = None
    """The run's own ``expires_at`` in epoch seconds, if the message expires with its step. The
    message gets this expiry back if no later step replaces it; see ``without_fallback``.
    """
    unless: tuple[str, ...] = ()
    """The events that make a fallback (a message of a later step) unnecessary. An entry that is a
    channel means that an earlier step's message was delivered on that channel. The entry ``READ``
    means that the person has read the run's item in their in-app inbox.
    """

    def to_label(self) -> str:
        """Encodes the conditions as a label, such as "stored=sms|waits|quiet=22:00-07:00".

        If the label would be too long, the last spans of the quiet hours are left out.
        """
        values = {"stored": ",".join(self.stored), "zone": self.zone, "quiet": ";".join(self.quiet)}
        values["of_tenant"] = ",".join(self.of_tenant)
        values["with_step"] = "" if self.with_step is None else str(int(self.with_step))
        values["run_expiry"] = str(self.run_expiry or "")
        values["unless"] = ",".join(self.unless)
        flags = [name for name in ("waits", "own_quiet", "optional") if getattr(self, name)]
        flags += ["after_whatsapp"] if self.after_whatsapp else []
        text = "|".join([*flags, *(f"{name}={value}" for name, value in values.items() if value)])
        if len(text) > _MAX_LABEL_VALUE and self.quiet:
            return replace(self, quiet=self.quiet[:-1]).to_label()
        return text

    @classmethod
    def of(cls, labels: Mapping[str, str]) -> "Conditions":
        """Reads the conditions from a message's labels, ignoring other versions' additions."""
        internal = InternalLabels(labels)
        # A workflow labels its messages with the ``person``. Without that label, conditions are
        # ignored.
        if internal.person is None or not (text := internal.conditions):
            return _NO_CONDITIONS
        found = {name: value for name, _, value in (p.partition("=") for p in text.split("|"))}
        expiry = found.get("run_expiry", "")
        return cls(
            with_step={"0": False, "1": True}.get(found.get("with_step", "")),
            run_expiry=int(expiry) if expiry.isdecimal() else None,
            stored=tuple(filter(None, found.get("stored", "").split(","))),
            waits="waits" in found,
            quiet=tuple(filter(None, found.get("quiet", "").split(";"))),
            own_quiet="own_quiet" in found,
            zone=found.get("zone", ""),
            optional="optional" in found,
            after_whatsapp="after_whatsapp" in found,
            of_tenant=tuple(filter(None, found.get("of_tenant", "").split(","))),
            unless=tuple(filter(None, found.get("unless", "").split(","))),
        )

    @classmethod
    def unless_of(cls, labels: Mapping[str, str]) -> tuple[str, ...]:
        """Returns ``unless``, without parsing the label of a message that is no fallback."""
        is_fallback = "unless=" in (InternalLabels(labels).conditions or "")
        return cls.of(labels).unless if is_fallback else ()


_NO_CONDITIONS: Final = Conditions()


def ends_with_step(labels: Mapping[str, str]) -> bool:
    """Whether a message expires when its workflow step ends.

    A message that release 0.5 or earlier has queued lacks ``with_step``. It is taken to expire with
    its step if its run waits for its outcome.
    """
    stated = Conditions.of(labels).with_step
    # The label ``until`` names the outcome for which the run waits, such as "delivered".
    return InternalLabels(labels).until is not None if stated is None else stated


def without_fallback(labels: Mapping[str, str]) -> dict[str, Any]:
    """Returns the field changes that give a message the run's expiry instead of the step's.

    They apply if no later step replaces the message after all.
    """
    conditions = Conditions.of(labels)
    if conditions.with_step:
        own = replace(conditions, with_step=False, run_expiry=None).to_label()
        with suppress(ValueError, OverflowError, OSError):  # any publisher can write the label
            seconds = conditions.run_expiry
            expires_at = datetime.fromtimestamp(seconds, UTC) if seconds else None
            return {"expires_at": expires_at, "labels": {**labels, CONDITIONS_LABEL: own}}
    return {}


def for_any_recipient(labels: Mapping[str, str]) -> Mapping[str, str]:
    """Returns a message's labels without the condition that the recipient is a stored address.

    This is for a message whose recipient an operator has replaced.
    """
    conditions = Conditions.of(labels)
    if not conditions.stored:
        return labels
    return {**labels, CONDITIONS_LABEL: replace(conditions, stored=()).to_label()}


def without_conditions(labels: Mapping[str, str]) -> Mapping[str, str]:
    """Returns the labels without those that only a worker reads.

    Those are the conditions, the template's category, and the mark of a secret template. Status
    lookups, callbacks and cancellations use the remaining labels.
    """
    if not labels:
        return labels
    labels = without_template_category(labels)
    if InternalLabels(labels).is_secret:
        labels = without_labels(labels, SECRET_LABEL)
    if InternalLabels(labels).person is None:
        return labels
    return without_labels(labels, CONDITIONS_LABEL)
