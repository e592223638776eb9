"""The calls that the API and the commands make for a history of sequences."""

from contextlib import suppress
from datetime import UTC, datetime

from notify import Schedules
from notify.client import DatedClient
from notify.config.api_keys import ApiKey
from notify.core.workflows.sequences import AcknowledgedBy
from notify.errors import NotFound
from notify.intake.accepting import accept, submit
from notify.intake.request import SendRequest
from notify.intake.sequences.request import SequenceRequest, normalize
from notify.intake.sequences.starting import SequenceStart
from notify.intake.sequences.steps import StepBuilder
from notify.lookup.sequence_status import find_plan, sequence_status
from notify.lookup.states import look_up_states
from notify.operations.cancelling.by_id import cancel_one
from notify.operations.cancelling.by_selector import CancelRequest, cancel, lift
from notify.operations.cancelling.targets import hashes_of_recipient
from notify.operations.sequences.ending import acknowledge, cancel_sequence
from notify.schedules.files import copy_path, write_copy
from tests.simulation.sequence_model import LIFETIME
from tests.support.workflows.sequences_site import write_sequence, write_sms_workflow

_KEY = ApiKey(name="shop", sha256="0" * 64, scopes=("send", "broadcast"))
_CODE = {"code": 'type = "line"\nsample = "1"'}


class ShopApplication:
    def __init__(self, world):
        self._world, self._settings = world, world.settings
        self.stores, self._schedules = world.site.open_stores(), Schedules(world.settings)
        self._client = DatedClient(world.settings, publisher=world.broker)
        self.stores.ledger.mark()
        for name in ("plain", "other", "brief"):
            keys = f'expires_after = "{LIFETIME}s"' if name == "brief" else ""
            write_sms_workflow(world.site.config, name, _CODE, "Code {{ code }}", declaration=keys)

    def close(self):
        self.stores.close()
        self._schedules.close()

    def start(self, request):
        name = request.id.removeprefix("shop:")
        write_sequence(self._world.site.config, *map(_step_text, request.steps), name=name)
        fields = _common_fields(request)
        if any(each.before for each in request.steps):
            fields["variables"]["start"] = datetime.fromtimestamp(request.at, UTC).isoformat()
        if any(each.to == "role" for each in request.steps):
            fields["roles"] = {"backup": request.role}
        wanted = SequenceRequest(sequence=name, person=request.person, **fields)
        builder = StepBuilder(
            request=normalize(wanted, _KEY, self._settings),
            key=_KEY,
            settings=self._settings,
            templates=self._schedules.templates,
            scheduler=self._schedules,
        )
        SequenceStart(builder=builder, stores=self.stores, publish=self._publish, check=len).run()

    def send_at(self, request):
        wanted = SendRequest(
            channel="person",
            recipient=request.person,
            template="plain",
            send_at=datetime.fromtimestamp(request.at, UTC),
            **_common_fields(request),
        )
        schedules = self._schedules
        submission = submit(wanted, _KEY, self._settings, schedules.templates, schedules)
        accept([submission], _KEY, self.stores.admissions, self._publish, schedules)
        submission.state()

    def end(self, request, ending):
        plan = find_plan(request.id, self.stores)
        if ending == "acknowledged":
            acknowledge(plan, self.stores, self._schedules, how=AcknowledgedBy.API)
        else:
            cancel_sequence(plan, self.stores, self._schedules, by="test")

    def cancel(self, selector):
        cancel(self.stores, self._schedules, self._selecting(selector), dry_run=False, search=False)

    def cancel_id(self, item):
        cancel_one(item.id, self.stores.ledger, self._schedules, by="test", dry_run=False)

    def lift(self, selector):
        with suppress(NotFound):  # It has expired, or an interrupted command has lifted it.
            lift(self.stores, self._schedules, self._selecting(selector), dry_run=False)

    def export(self):
        path = copy_path(self._settings)
        write_copy(self._schedules, path, path.open("wb"))

    def look_up(self, request):
        """Returns a sequence's state, and the status and the time of each step."""
        found = sequence_status(find_plan(request.id, self.stores), self.stores, self._schedules)
        steps = [(_status(e.state, e.reason), e.step.at.timestamp()) for e in found.steps]
        return found.state.value, steps

    def status(self, item):
        """The status under the item's own id, which outlasts its sequence."""
        id = item.id
        records = self.stores.records.get_many([id])[id][-1:]
        state = look_up_states([id], lambda _: records, self.stores.ledger, self._schedules)[id]
        state = state or next((each.state for each in records), None)
        reason = next((each.reason for each in records if each.state is state), None)
        return _status(state, "cancelled" if state == "cancelled" else reason)

    # How far a request has come before its crash

    def accepted_at(self, request):
        if not request.steps:
            return self._has_entry(request.id) and self._world.now
        plan = self.stores.sequences.get(request.id)
        return plan and plan.started_at.timestamp()

    def has_stored(self, item):
        return item.id in self._world.observer.envelopes or self._has_entry(item.id)

    def has_ending(self, request, ending):
        return getattr(self.stores.sequences.get(request.id), ending) is not None

    def is_cancelled_by_id(self, item):
        return bool(self.stores.ledger.cancellations(f"id {item.id}"))

    def _has_entry(self, id):
        return self._schedules.read([id])[0].schedule is not None

    def _publish(self, notifications):
        errors = {each.id: each.error for each in self._client.send_many(notifications)}
        return [errors[each.id] for each in notifications]

    def _selecting(self, selector):
        kind, name = selector.split()
        if kind == "label":
            return CancelRequest(kind=kind, value=f"shop:group={name}")
        (value,) = hashes_of_recipient(f"person:{name}", self._settings)
        return CancelRequest(kind=kind, value=value)


def _common_fields(request):
    own = {"id": request.id.removeprefix("shop:"), "labels": {"group": request.group}}
    return own | {"variables": {"code": request.id[-1]}}


def _step_text(step):
    keys = {
        f'workflow = "{step.workflow}"': True,
        f'after = "{step.after}s"': step.after,
        f'before = "{step.before}s"; of = "start"': step.before,
        'role = "backup"': step.to == "role",
        'topic = "desk"': step.to == "topic",
        "even_if_acknowledged = true": step.even_if_acknowledged,
    }
    return f"{step.name} {'; '.join(text for text, applies in keys.items() if applies)}"


def _status(state, reason):
    return f"{state}/{reason}" if reason else str(state)
