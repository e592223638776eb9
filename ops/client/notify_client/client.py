"""The client."""

import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import date
from email.message import Message
from typing import Any, Literal, Self, Unpack, overload
from urllib.parse import quote
from uuid import UUID

from notify_client.batches import send_all
from notify_client.emails import EmailFields, encode_email
from notify_client.endpoints import Endpoints, EventFields
from notify_client.errors import InvalidRequest, NotFound, NotifyError, TooLate
from notify_client.inbox import Inbox, inbox_part
from notify_client.people import (
    Person,
    PersonFields,
    path_segment,
    person_id,
    person_path,
    recipient_text,
)
from notify_client.preferences import Category, CategoryPreferences, Links
from notify_client.previews import Preview, PreviewFields
from notify_client.request import Encoded, Fields, Notification, encode
from notify_client.results import Accepted, AcceptedEmail, Content, Status, Suppression
from notify_client.schedules import Schedules
from notify_client.sequences import AcceptedSequence, NewSequence, SequenceFields, SequenceStatus
from notify_client.tenants import Tenants
from notify_client.topics import BroadcastFields, BroadcastStatus, MissedRun, Topics, as_list
from notify_client.transport import Transport, all_items
from notify_client.usage import Usage, UsageDimension


class Client:
    """Talks to Notify's HTTP API. Create one and keep it; it is safe across threads and forks.

    ``url`` and ``key`` default to the environment variables ``NOTIFY_API_URL`` (or
    ``http://127.0.0.1:8460``) and ``NOTIFY_API_KEY``. A request may take ``timeout`` seconds. After
    a timeout, an outage or a rate limit, it is retried until ``retry_for`` seconds have passed.
    Methods raise subclasses of ``NotifyError``.
    """

    def __init__(
        self,
        url: str | None = None,
        key: str | None = None,
        *,
        timeout: float = 15.0,
        retry_for: float = 30.0,
    ) -> None:
        url = url or os.environ.get("NOTIFY_API_URL") or "http://127.0.0.1:8460"
        key = key or os.environ.get("NOTIFY_API_KEY", "")
        self._transport = Transport(url.strip(), key.strip(), timeout=timeout, retry_for=retry_for)

    @property
    def inbox(self) -> Inbox:
        """Lists, marks and deletes the items in people's inboxes."""
        return Inbox(self._transport)

    @property
    def schedules(self) -> Schedules:
        """Stores, lists, pauses and deletes recurring schedules."""
        return Schedules(self._transport)

    @property
    def tenants(self) -> Tenants:
        """Stores, lists and deletes tenants."""
        return Tenants(self._transport)

    @property
    def endpoints(self) -> Endpoints:
        """Manages tenants' webhook endpoints, and lists their deliveries."""
        return Endpoints(self._transport)

    @property
    def topics(self) -> Topics:
        """Subscribes people to topics, and lists the subscriptions."""
        return Topics(self._transport)

    def send(self, channel: str, recipient: str | int | UUID, **fields: Unpack[Fields]) -> Accepted:
        """Sends one notification, and returns once Notify has stored it.

        Without an ``id`` it gets a random one, which every retry uses. An error has it as ``id``.
        """
        return self._submit(
            "/notifications", {"channel": channel, "recipient": recipient, **fields}
        )

    def send_email(
        self,
        message: bytes | Message,
        recipients: str | Iterable[str],
        **fields: Unpack[EmailFields],
    ) -> AcceptedEmail:
        """Sends a finished MIME message to each of the ``recipients``, which are bare addresses.

        Its To, Cc and Bcc add no recipient. Notify accepts all recipients or none, and then sends
        to each separately.
        """
        encoded = encode_email(message, recipients, fields)
        return AcceptedEmail.from_json(self._post_encoded("/emails", encoded))

    def send_to(
        self,
        person: str | int | UUID,
        workflow: str,
        values: Mapping[str, Any] | None = None,
        /,
        **fields: Unpack[Fields],
    ) -> Accepted:
        """Sends a workflow, with these values for its variables, to the person with this id.

        ``to`` gives addresses instead of the stored ones, and needs the scope ``people``.
        """
        fields["template"] = workflow
        if values is not None:
            fields["variables"] = values
        return self.send("person", person, **fields)

    def broadcast(
        self,
        workflow: str,
        values: Mapping[str, Any] | None = None,
        /,
        **fields: Unpack[BroadcastFields],
    ) -> Accepted:
        """Sends a workflow to the subscribers of ``topics`` and to ``people``, one run each.

        Those in ``exclude`` get nothing. The key needs the scope ``broadcast``.
        """
        new: dict[str, Any] = {**fields, "template": workflow, "variables": values or {}}
        new["topics"] = as_list(new.get("topics", ()))
        for name in ("people", "exclude"):
            new[name] = [person_id(each, name) for each in as_list(new.get(name, ()))]
        return self._submit("/broadcasts", new)

    def broadcast_status(self, id: str | UUID) -> BroadcastStatus:
        """Returns a broadcast's progress, and counts its runs and messages. Raises ``NotFound``."""
        return BroadcastStatus.from_json(self._call("GET", _path(id, "broadcasts")))

    def missed_runs(self, id: str | UUID, *, page_size: int = 250) -> Iterator[MissedRun]:
        """Iterates over a broadcast's missed runs. Needs the scopes ``read`` and ``people``."""
        runs = self._transport.items(f"{_path(id, 'broadcasts')}/missed", "runs", limit=page_size)
        return map(MissedRun.from_json, runs)

    def cancel_broadcast(self, id: str | UUID, *, withdraw: bool = False) -> None:
        """Stops a broadcast, and whatever of it has not been sent. Raises ``NotFound``.

        ``withdraw`` also deletes its inbox items. For a large broadcast, that finishes later.
        """
        query = {"withdraw": "true"} if withdraw else None
        self._call("DELETE", _path(id, "broadcasts"), query=query)

    def start_sequence(
        self,
        sequence: str,
        person: str | int | UUID,
        variables: Mapping[str, Any] | None = None,
        **fields: Unpack[SequenceFields],
    ) -> AcceptedSequence:
        """Starts a sequence for a person, and returns once Notify has stored all its steps.

        ``roles`` has the id of the person for each role that the steps name. Without an ``id`` it
        gets a random one, which every retry uses. An error has it as ``id``.
        """
        new: dict[str, Any] = {**fields, "sequence": sequence, "variables": variables or {}}
        encoded = _encode_start(new | {"person": person})
        return AcceptedSequence.from_json(self._post_encoded("/sequences", encoded))

    def start_sequences(
        self, starts: Iterable[NewSequence]
    ) -> list[AcceptedSequence | NotifyError]:
        """Starts any number of sequences; returns a result or an error for each, in order.

        Each ``start_sequence`` waits up to a second for Redis's disk, and this once for every 500.
        """
        items = (_or_error(_encode_start, each) for each in starts)
        return send_all(
            self._transport, "sequences", items, lambda e: AcceptedSequence.from_json(e["sequence"])
        )

    def sequence(self, id: str | UUID) -> SequenceStatus:
        """Returns the state of a sequence and of each step. Raises ``NotFound``."""
        return SequenceStatus.from_json(self._call("GET", _path(id, "sequences")))

    @overload
    def acknowledge(
        self, id: str | UUID, *, missing_ok: Literal[False] = ...
    ) -> SequenceStatus: ...

    @overload
    def acknowledge(self, id: str | UUID, *, missing_ok: bool) -> SequenceStatus | None: ...

    def acknowledge(self, id: str | UUID, *, missing_ok: bool = False) -> SequenceStatus | None:
        """Cancels a sequence's unsent steps, except those with ``even_if_acknowledged``.

        Raises ``NotFound`` if the sequence never started or has expired, and ``TooLate`` if it was
        cancelled. With ``missing_ok``, it returns None in those cases. It is safe to repeat.
        If only its label was cancelled, it succeeds, and the state stays ``cancelled``.
        """
        try:
            found = self._call("POST", f"{_path(id, 'sequences')}/acknowledge")
        except (NotFound, TooLate) as error:
            if missing_ok and not error.foreign:
                return None
            raise
        return SequenceStatus.from_json(found)

    def cancel_sequence(self, id: str | UUID, *, missing_ok: bool = False) -> None:
        """Cancels all unsent steps of a sequence, also after an acknowledgement. The id stays used.

        Raises ``NotFound`` if the sequence never started or has expired, unless ``missing_ok``.
        """
        try:
            self._call("DELETE", _path(id, "sequences"))
        except NotFound as error:
            if error.foreign or not missing_ok:
                raise

    def send_event(
        self,
        tenant: str | int | UUID,
        type: str,
        data: Mapping[str, Any] | None = None,
        /,
        **fields: Unpack[EventFields],
    ) -> Accepted:
        """Sends an event to each of the tenant's enabled endpoints that wants its type.

        The key needs the scope ``endpoints``.
        """
        new = {**fields, "type": type, "data": data or {}}
        return self._submit(f"/tenants/{path_segment(tenant)}/events", new)

    def send_many(self, notifications: Iterable[Notification]) -> list[Accepted | NotifyError]:
        """Sends any number of notifications; returns a result or an error for each, in order."""
        items = (_or_error(encode, each) for each in notifications)
        return send_all(self._transport, "notifications", items, Accepted.from_json)

    def preview(
        self,
        template: str,
        channel: str,
        variables: Mapping[str, Any] | None = None,
        **fields: Unpack[PreviewFields],
    ) -> Preview:
        """Renders a template, and sends nothing. Without ``variables``, it uses the samples."""
        wanted = {"channel": channel, "variables": variables or {}, "sample": variables is None}
        path = f"{_path(template, 'templates')}/preview"
        return Preview.from_json(self._transport.call("POST", path, {**wanted, **fields}))

    def status(self, id: str | UUID) -> Status:
        """Returns a notification's status, attempts and receipt. Raises ``NotFound``."""
        return Status.from_json(self._call("GET", _path(id)))

    def content(self, id: str | UUID) -> Content:
        """Returns a sent message's kept content. Needs the scope ``content``, and is audit-logged.

        Raises ``NotFound``, which says why there is none.
        """
        return Content.from_json(self._call("GET", f"{_path(id)}/content"))

    def cancel(self, id: str | UUID, *, withdraw: bool = False) -> None:
        """Cancels a notification that is not yet sent. Raises ``TooLate`` and ``NotFound``.

        ``withdraw`` also deletes its inbox items, unless it shares one with a digest's other items.
        """
        self._call("DELETE", _path(id), query={"withdraw": "true"} if withdraw else None)

    def cancel_labelled(self, name: str, value: str | int | UUID) -> None:
        """Cancels the unsent notifications with this label. Those submitted later are sent."""
        self._call("DELETE", "/notifications", query={"label": f"{name}={value}"})

    def notifications(
        self,
        *,
        state: str | Sequence[str] = (),
        result: str | None = None,
        clicked: bool | None = None,
        channel: str | None = None,
        template: str | None = None,
        tenant: str | int | UUID | None = None,
        labels: Mapping[str, str] | None = None,
        since: date | None = None,
        until: date | None = None,
        page_size: int = 250,
    ) -> Iterator[Status]:
        """Iterates over the matching notifications, newest first, and fetches pages as needed."""
        query = {
            "state": state,
            "result": result,
            "clicked": None if clicked is None else str(clicked).lower(),
            "channel": channel,
            "template": template,
            "tenant": tenant,
            "label": [f"{name}={value}" for name, value in (labels or {}).items()],
            "since": since and since.isoformat(),
            "until": until and until.isoformat(),
            "limit": page_size,
        }
        return _pages(lambda page: self._call("GET", "/notifications", query=query | page))

    def search(
        self, channel: str, recipient: str | int | UUID, *, page_size: int = 250
    ) -> Iterator[Status]:
        """Iterates over the notifications to one recipient, newest first."""
        wanted = {
            "channel": channel,
            "recipient": recipient_text(channel, recipient),
            "limit": page_size,
        }
        return _pages(lambda page: self._post("/notifications/search", wanted | page))

    def changes(self, after: str = "0") -> tuple[list[Status], str]:
        """Returns the next changed notifications, and the ``after`` for the following call."""
        page = self._call("GET", "/notifications", query={"changed_after": after, "limit": 250})
        return [Status.from_json(each) for each in page["notifications"]], page["next"]

    def usage(
        self, month: str = "this", *, per: UsageDimension | Iterable[UsageDimension] = "application"
    ) -> Usage:
        """Counts what all applications have sent in a month: "this", "last" or such as "2027-01".

        It has a row for each channel and value of ``per``. The key needs the scope ``usage``.
        """
        query = {"month": month, "per": as_list(per)}
        return Usage.from_json(self._call("GET", "/usage", query=query))

    def suppress(
        self,
        channel: str,
        recipient: str | int | UUID,
        *,
        reason: str = "requested",
        scope: str = "all",
    ) -> None:
        """Stops all applications from sending to a recipient.

        With the ``scope`` "optional", urgent messages and those of required categories still go.
        """
        new = {
            "channel": channel,
            "recipient": recipient_text(channel, recipient),
            "reason": reason,
        }
        self._post("/suppressions", new if scope == "all" else new | {"scope": scope})

    def suppression(self, channel: str, recipient: str | int | UUID) -> Suppression | None:
        """Returns a recipient's suppression, or None. The key needs the scope ``suppressions``."""
        wanted = {"channel": channel, "recipient": recipient_text(channel, recipient)}
        page = self._post("/suppressions/search", wanted)
        return next(map(Suppression.from_json, page["suppressions"]), None)

    def suppressions(
        self, channel: str | None = None, *, page_size: int = 250
    ) -> Iterator[Suppression]:
        """Iterates over the suppressions, newest first, and fetches pages as needed."""
        items = self._transport.items(
            "/suppressions", "suppressions", channel=channel, limit=page_size
        )
        return map(Suppression.from_json, items)

    def unsuppress(
        self,
        channel: str,
        recipient: str | int | UUID,
        *,
        reason: str | None = None,
        tenant: str | int | UUID | None = None,
    ) -> bool:
        """Lifts the causes of a suppression, or only those with the ``reason`` and ``tenant``.

        An unsubscribe is lifted only if it is the sole cause, or if ``reason`` names it. Returns
        False if there was none. Raises ``NotAllowed`` for a STOP or a complaint.
        """
        named = {"reason": reason, "tenant": None if tenant is None else str(tenant)}
        seen, query = 0, {name: value for name, value in named.items() if value is not None}
        while (found := self.suppression(channel, recipient)) and any(
            reason in (None, own) and named["tenant"] in (None, whose)
            for own, whose in zip(found.reasons, found.tenants, strict=True)
        ):
            if len(found.reasons) < seen:  # What is left was spared.
                break
            seen = len(found.reasons)
            try:
                self._call("DELETE", f"/suppressions/{quote(found.id, safe='')}", query=query)
            except NotFound:  # It was replaced, or a retry has found it removed: look again.
                continue
            break
        return seen > 0

    def put_person(
        self,
        id: str | int | UUID,
        *,
        addresses: Mapping[str, str | None] | None = None,
        **fields: Unpack[PersonFields],
    ) -> Person:
        """Stores a person. Fields that are left out are removed; preferences and devices stay.

        ``name``, ``properties`` and ``whatsapp`` are replaced only if they are given. But if
        ``whatsapp`` is the same number as ``sms``, another number for ``sms`` removes it.
        ``addresses`` are by channel, for the server's channels that have no keyword here.
        """
        return Person.from_json(self._send("PUT", person_path(id), {**(addresses or {}), **fields}))

    def update_person(
        self,
        id: str | int | UUID,
        *,
        addresses: Mapping[str, str | None] | None = None,
        **fields: Unpack[PersonFields],
    ) -> Person:
        """Changes only the given fields and properties of a person. None removes one.

        Another number for ``sms`` can remove ``whatsapp``, as in ``put_person``.
        """
        return Person.from_json(
            self._send("PATCH", person_path(id), {**(addresses or {}), **fields})
        )

    def person(self, id: str | int | UUID, *, reveal: bool = False) -> Person:
        """Returns a stored person, with masked addresses unless ``reveal``. Raises ``NotFound``."""
        query = {"reveal": "true"} if reveal else None
        return Person.from_json(self._call("GET", person_path(id), query=query))

    def erase_person(self, id: str | int | UUID) -> None:
        """Permanently erases a person, with everything that was sent to them. Opt-outs stay."""
        self._call("DELETE", person_path(id))

    def set_preferences(
        self,
        id: str | int | UUID,
        preferences: Mapping[str, Mapping[str, bool | None]],
        *,
        tenant: str | int | UUID | None = None,
    ) -> Person:
        """Changes preferences such as ``{"news": {"email": False}}``; None removes one.

        With a ``tenant``, they apply only to its runs.
        """
        path = f"{person_path(id)}/preferences"
        return Person.from_json(self._transport.call("PATCH", path, preferences, tenant=tenant))

    def preferences(
        self,
        id: str | int | UUID,
        *,
        tenant: str | int | UUID | None = None,
        language: str | None = None,
    ) -> list[CategoryPreferences]:
        """Returns a person's effective preferences, by default with texts in their language."""
        path = f"{person_path(id)}/preferences"
        found = self._transport.call("GET", path, tenant=tenant, language=language)
        return [*map(CategoryPreferences.from_json, found["categories"])]

    def categories(self, *, language: str | None = None) -> list[Category]:
        """Returns the categories, with their texts in this language or the nearest one."""
        found = self._transport.call("GET", "/categories", language=language)
        return [*map(Category.from_json, found["categories"])]

    def links(
        self,
        id: str | int | UUID,
        *,
        tenant: str | int | UUID | None = None,
        with_general: bool = False,
    ) -> Links:
        """Returns the URLs of a person's preference page and inbox, perhaps for one tenant."""
        return Links.from_json(
            self._transport.call(
                "POST", f"{person_path(id)}/links", **inbox_part(tenant, with_general)
            )
        )

    def add_device(self, id: str | int | UUID, address: str) -> Person:
        """Registers or renews a device, such as ``android:TOKEN``."""
        return Person.from_json(self._post(f"{person_path(id)}/devices", {"address": address}))

    def remove_device(self, id: str | int | UUID, address: str) -> None:
        """Removes a device, given by its address or its key, if the person has it."""
        self._send("DELETE", f"{person_path(id)}/devices", {"address": address})

    def close(self) -> None:
        """Closes the client's connections. Leaving a ``with`` block does the same."""
        self._transport.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _submit(self, path: str, new: Mapping[str, Any]) -> Accepted:
        return Accepted.from_json(self._post_encoded(path, encode(new)))

    def _post_encoded(self, path: str, encoded: Encoded) -> Any:
        try:
            return self._call("POST", path, body=encoded.json)
        except NotifyError as error:
            error.id = encoded.id
            raise

    def _post(self, path: str, content: Mapping[str, Any]) -> Any:
        return self._send("POST", path, content)

    def _send(self, method: str, path: str, content: Mapping[str, Any]) -> Any:
        return self._transport.call(method, path, content)

    def _call(self, method: str, path: str, **content: Any) -> Any:
        transport = self._transport
        return transport.retrying(lambda: transport.request(method, path, **content)).json


def _or_error(
    encoder: Callable[[Mapping[str, Any]], Encoded], item: Mapping[str, Any]
) -> Encoded | NotifyError:
    try:
        return encoder(item)
    except NotifyError as error:
        return error


def _encode_start(start: Mapping[str, Any]) -> Encoded:
    new = {"variables": {}, **start, "person": person_id(start.get("person"), "person")}
    if isinstance(roles := new.get("roles"), Mapping):
        new["roles"] = {role: person_id(each, f"roles/{role}") for role, each in roles.items()}
    return encode(new)


def _path(id: str | UUID, kind: str = "notifications") -> str:
    # These would address the list of notifications, or its parent.
    if not isinstance(id, UUID) and id in (None, "", ".", ".."):
        raise InvalidRequest("id: must not be empty or only full stops", id=id)
    try:
        return f"/{kind}/{quote(str(id), safe=':')}"
    except UnicodeEncodeError:
        raise InvalidRequest("id: must not have unpaired surrogates") from None


def _pages(fetch: Callable[[dict[str, Any]], Any]) -> Iterator[Status]:
    return map(Status.from_json, all_items(fetch, "notifications"))
