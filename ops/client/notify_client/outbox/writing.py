"""The methods that write to the outbox."""

import json
import math
from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from email.message import Message
from typing import Any, Generic, TypeVar, Unpack
from uuid import UUID

from notify_client import fake_checks as checks
from notify_client.emails import EmailFields
from notify_client.endpoints import EventFields
from notify_client.outbox.recording import ClientCall, request_of
from notify_client.outbox.rows import (
    URGENT,
    WITH_ROLES,
    NewRow,
    RowKind,
    StoredRequest,
    id_handles,
    label_handle,
    send_handles,
)
from notify_client.people import PERSON_CHANNELS, PersonFields, person_id
from notify_client.request import Fields, Notification
from notify_client.sequences import SequenceFields
from notify_client.topics import BroadcastFields

Id = TypeVar("Id")
Ids = TypeVar("Ids")
Done = TypeVar("Done")


class OutboxWriter(ABC, Generic[Id, Ids, Done]):
    """Stores calls of the ``Client`` methods of the same names, in the caller's transaction.

    A send returns its id, without the application's prefix. Methods raise ``InvalidRequest`` for
    input that no site would accept, and then write nothing.

    ``Id`` is ``str``, ``Ids`` a list of them, and ``Done`` None. With an async session, await them.
    """

    def send(self, channel: str, recipient: str | int | UUID, **fields: Unpack[Fields]) -> Id:
        """Stores one notification."""
        return self._send(_notification(lambda client: client.send(channel, recipient, **fields)))

    def send_to(
        self,
        person: str | int | UUID,
        workflow: str,
        values: Mapping[str, Any] | None = None,
        /,
        **fields: Unpack[Fields],
    ) -> Id:
        """Stores a workflow's run for a person."""
        row = _notification(lambda client: client.send_to(person, workflow, values, **fields))
        return self._send(row)

    def send_many(self, notifications: Iterable[Notification]) -> Ids:
        """Stores a row for each notification. If one is invalid, it raises and stores none."""

        def row_of(notification: Notification) -> NewRow:
            for name in ("channel", "recipient"):
                checks.require(name in notification, name, "is required")
            return _notification(lambda client: client.send(**notification))

        rows = [*map(row_of, notifications)]
        ids: Ids = self._write(rows, [each.send_id for each in rows])
        return ids

    def send_email(
        self,
        message: bytes | Message,
        recipients: str | Iterable[str],
        **fields: Unpack[EmailFields],
    ) -> Id:
        """Stores a finished email as one row, and returns the id of its first recipient."""
        # The client checks the limits of this route.
        request = request_of(
            lambda client: client.send_email(message, recipients, **fields), max_body=math.inf
        )
        return self._send(_send_row(RowKind.EMAIL, request, json.loads(request.body)))

    def broadcast(
        self,
        workflow: str,
        values: Mapping[str, Any] | None = None,
        /,
        **fields: Unpack[BroadcastFields],
    ) -> Id:
        """Stores a broadcast."""
        checks.check_fields(fields, BroadcastFields.__annotations__)
        request = request_of(lambda client: client.broadcast(workflow, values, **fields))
        new = json.loads(request.body)
        checks.check_broadcast(new, new["id"])
        return self._send(_send_row(RowKind.BROADCAST, request, new))

    def send_event(
        self,
        tenant: str | int | UUID,
        type: str,
        data: Mapping[str, Any] | None = None,
        /,
        **fields: Unpack[EventFields],
    ) -> Id:
        """Stores an event for a tenant's endpoints."""
        checks.check_fields(fields, EventFields.__annotations__)
        checks.check_tenant_id(str(tenant), "tenant")
        request = request_of(lambda client: client.send_event(tenant, type, data, **fields))
        new = json.loads(request.body)
        checks.check_event(new, new["id"])
        return self._send(_send_row(RowKind.EVENT, request, new))

    def start_sequence(
        self,
        sequence: str,
        person: str | int | UUID,
        variables: Mapping[str, Any] | None = None,
        **fields: Unpack[SequenceFields],
    ) -> Id:
        """Stores the start of a sequence. Its times count from when Notify accepts it."""
        request = request_of(
            lambda client: client.start_sequence(sequence, person, variables, **fields)
        )
        new = json.loads(request.body)
        checks.check_sequence(new, new["id"])
        return self._send(_send_row(RowKind.SEQUENCE, request, new, new["person"]))

    def acknowledge(self, id: str | UUID, *, missing_ok: bool = False) -> Done:
        """Stores an acknowledgement, which reaches Notify after the sequence's start.

        It is no error if the sequence is unknown or cancelled, even without ``missing_ok``.
        """
        request = request_of(lambda client: client.acknowledge(id))
        handles = id_handles(id, RowKind.SEQUENCE)
        return self._store(NewRow(kind=RowKind.ACKNOWLEDGEMENT, request=request, handles=handles))

    def cancel_sequence(self, id: str | UUID, *, missing_ok: bool = False) -> Done:
        """Stores the cancellation of a sequence, which may be unknown, as for ``acknowledge``."""
        handles = id_handles(id, RowKind.SEQUENCE)
        return self._cancel(lambda client: client.cancel_sequence(id), handles)

    def cancel(self, id: str | UUID, *, withdraw: bool = False) -> Done:
        """Stores a cancellation. It is no error if the id is unknown, or if it comes too late."""
        return self._cancel(lambda client: client.cancel(id, withdraw=withdraw), id_handles(id))

    def cancel_broadcast(self, id: str | UUID, *, withdraw: bool = False) -> Done:
        """Stores the cancellation of a broadcast."""
        handles = id_handles(id)
        return self._cancel(lambda client: client.cancel_broadcast(id, withdraw=withdraw), handles)

    def cancel_labelled(self, name: str, value: str | int | UUID) -> Done:
        """Stores a cancellation by label. It does not affect sends in later rows."""
        checks.check_label(name, str(value))
        handle = label_handle(name, value)
        return self._cancel(lambda client: client.cancel_labelled(name, value), handle)

    def put_person(
        self,
        id: str | int | UUID,
        *,
        addresses: Mapping[str, str | None] | None = None,
        **fields: Unpack[PersonFields],
    ) -> Done:
        """Stores the replacement of a person's fields."""
        request = request_of(lambda client: client.put_person(id, addresses=addresses, **fields))
        return self._change(id, request, fields)

    def update_person(
        self,
        id: str | int | UUID,
        *,
        addresses: Mapping[str, str | None] | None = None,
        **fields: Unpack[PersonFields],
    ) -> Done:
        """Stores a change to some of a person's fields."""
        request = request_of(lambda client: client.update_person(id, addresses=addresses, **fields))
        return self._change(id, request, fields)

    def erase_person(self, id: str | int | UUID) -> Done:
        """Stores an erasure, and deletes the person's other rows, even those set aside."""
        request = request_of(lambda client: client.erase_person(id))
        return self._store(NewRow(kind=RowKind.ERASURE, request=request, person=person_id(id)))

    @abstractmethod
    def _write(self, rows: Sequence[NewRow], result: object) -> Any:
        """Adds the rows in the caller's transaction, and returns ``result`` or its awaitable."""

    def _send(self, row: NewRow) -> Id:
        id: Id = self._write([row], row.send_id)
        return id

    def _store(self, row: NewRow) -> Done:
        done: Done = self._write([row], None)
        return done

    def _cancel(self, call: ClientCall, handles: str) -> Done:
        request = request_of(call)
        return self._store(NewRow(kind=RowKind.CANCELLATION, request=request, handles=handles))

    def _change(self, id: str | int | UUID, request: StoredRequest, fields: PersonFields) -> Done:
        checks.check_fields(fields, PersonFields.__annotations__)
        checks.check_profile(json.loads(request.body))
        return self._store(NewRow(kind=RowKind.CHANGE, request=request, person=person_id(id)))


def _notification(call: ClientCall) -> NewRow:
    request = request_of(call)
    new, person = json.loads(request.body), ""
    checks.check_fields(new, Notification.__annotations__)
    checks.check_notification(new, new["id"])
    if new["channel"] in PERSON_CHANNELS:
        given = new["recipient"]
        person = person_id(given.strip() if isinstance(given, str) else given, "recipient")
    return _send_row(RowKind.NOTIFICATION, request, new, person)


def _send_row(
    kind: RowKind, request: StoredRequest, new: Mapping[str, Any], person: str = ""
) -> NewRow:
    space = kind if kind is RowKind.SEQUENCE else ""
    handles = send_handles(new["id"], new.get("labels") or {}, space)
    if new.get("roles"):
        handles += WITH_ROLES
    if new.get("priority") == "urgent" and kind in (RowKind.NOTIFICATION, RowKind.EMAIL):
        handles += URGENT
    return NewRow(kind=kind, request=request, send_id=new["id"], person=person, handles=handles)
