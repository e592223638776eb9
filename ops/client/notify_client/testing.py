"""Clients for an application's tests, which need no server."""

import json
import time
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict
from datetime import UTC, datetime
from hashlib import sha256
from os import PathLike
from typing import Any, Final, Literal, Unpack
from urllib.parse import unquote
from uuid import UUID, uuid4

from notify_client.async_client import AsyncClient
from notify_client.callbacks import sign
from notify_client.client import Client
from notify_client.errors import InvalidRequest, NotAllowed, NotifyError, from_problem
from notify_client.fake_accounts import FakeAccounts
from notify_client.fake_checks import (
    check_broadcast,
    check_fields,
    check_notification,
    check_tenant_id,
    require,
)
from notify_client.fake_emails import notifications_in
from notify_client.fake_endpoints import FakeEndpoints
from notify_client.fake_families import with_family, without_family
from notify_client.fake_inbox import FakeInbox
from notify_client.fake_people import FakePeople
from notify_client.fake_schedules import FakeSchedules
from notify_client.fake_sequences import FakeSequences
from notify_client.fake_site import ExportedSite
from notify_client.fake_suppressions import FakeSuppressions
from notify_client.fake_tenants import FakeTenants
from notify_client.fake_texts import FakeTexts
from notify_client.fake_topics import FakeTopics
from notify_client.fake_usage import usage_of
from notify_client.people import PERSON_CHANNELS, Person, PersonFields, person_id
from notify_client.per_process import PerProcess
from notify_client.preferences import Category
from notify_client.request import Notification
from notify_client.topics import BroadcastFields
from notify_client.transport import Reply, Transport

_BROADCAST: Final = "notify.broadcast"
_CANCELLABLE: Final = ("queued", "scheduled", "waiting", "cancelled")


class _Fake:
    """What a test reads and controls, in both fakes."""

    _server: "_FakeServer"

    @property
    def sent(self) -> list[dict[str, Any]]:
        """The JSON of each accepted notification, in order and without duplicates.

        A broadcast adds one run for each person whom it reaches at that moment. A finished email
        adds one notification for each recipient, with its ``mime`` and the decoded fields, such as
        ``subject``, ``body``, ``html`` and ``attachments``.
        """
        return list(self._server.accepted.values())

    @property
    def broadcasts(self) -> list[dict[str, Any]]:
        """The JSON of each accepted broadcast."""
        return list(self._server.broadcasts.values())

    @property
    def sequences(self) -> list[dict[str, Any]]:
        """The JSON of each started sequence, in order and without duplicates.

        With a ``site``, a sequence's ``steps`` have their times; otherwise they are empty. No step
        is ever sent, so a sequence adds nothing to ``sent``, and is "running" until it is ended.
        """
        return list(self._server.sequences.started.values())

    @property
    def events(self) -> list[dict[str, Any]]:
        """The JSON of each accepted event, with its ``tenant``."""
        return list(self._server.endpoints.events.values())

    @property
    def suppressed(self) -> list[tuple[str, str]]:
        """The channel and recipient of each call of ``suppress``."""
        return self._server.suppressions.added

    def fail_next(self, error: NotifyError) -> None:
        """Makes the next call fail with this error, as if all its retries had failed."""
        self._server.failures.append(error)

    def set_state(self, id: str, state: str, *, reason: str | None = None) -> None:
        """Sets what ``status`` and lists report, such as ``delivered`` or ``failed``."""
        self._server.change(self._server.find(id)["id"], state=state, reason=reason)

    def set_result(self, id: str, result: str, *, cause: str | None = None) -> None:
        """Ends a run as ``routed``, with a result such as ``reached`` or ``missed``."""
        run = self._server.find(id)["id"]
        self._server.change(run, state="routed", result=result, result_cause=cause)

    def set_clicked(self, id: str) -> None:
        """Sets a notification's ``clicked_at``, unless it has one."""
        status = self._server.find(id)
        if not status.get("clicked_at"):
            self._server.change(status["id"], clicked_at=datetime.now(UTC).isoformat())

    def click_callback(self, id: str, secret: str) -> tuple[bytes, dict[str, str]]:
        """Calls ``set_clicked``, and returns that event as ``callback`` does."""
        self.set_clicked(id)
        status = self._server.find(id)
        data = {name: status.get(name) for name in ("id", "channel", "labels")}
        data |= {"state": "clicked", "sequence": 0, "at": status["clicked_at"]}
        return _signed("notification", data, secret)

    def callback(
        self, id: str, secret: str, *, result: bool = False
    ) -> tuple[bytes, dict[str, str]]:
        """Returns the body and headers of a signed callback with a state, or a run's ``result``."""
        status = without_family(self._server.find(id))
        at = status["changed_at"]
        hidden = ("recipient",) if result else ("recipient", "result", "result_cause")
        data = {name: value for name, value in status.items() if name not in hidden} | {"at": at}
        if result:
            data |= {"state": data["result"], "reason": data.get("result_cause")}
            data |= {"sequence": 0, "result_sequence": data["sequence"]}
        return _signed("run" if result else "notification", data, secret)

    def answer_sequence(
        self, id: str, secret: str, *, declined: bool = False
    ) -> tuple[bytes, dict[str, str]]:
        """Acknowledges or declines a sequence as its first person's reply would, and returns the
        body and headers of the signed callback."""
        return _signed("sequence", self._server.sequences.answer(id, declined=declined), secret)

    def reply_callback(
        self,
        sender: str,
        text: str,
        secret: str,
        *,
        in_reply_to: str | None = None,
        keyword: Literal["stop", "start"] | None = None,
        to: str | None = None,
        has_media: bool = False,
        part_reference: str | None = None,
        part_number: int | None = None,
        part_count: int | None = None,
        button_payload: str | None = None,
        channel: Literal["sms", "whatsapp"] = "sms",
        tenant: str | None = None,
    ) -> tuple[bytes, dict[str, str]]:
        """Like ``callback``, for a reply. It suppresses nobody, whatever its ``keyword``."""
        answered = self._server.find(in_reply_to) if in_reply_to else {}
        data = {
            "id": f"status:{uuid4().hex}",
            "state": "received",
            "sequence": 0,
            "at": datetime.now(UTC).isoformat(),
            "channel": channel,
            "provider": "fake",
            "reason": None,
            "sender": sender,
            "text": text,
            "button_payload": button_payload,
            "to": to,
            "has_media": has_media,
            "partial": (part_count or 1) > 1,
            "part_reference": part_reference,
            "part_number": part_number,
            "part_count": part_count,
            "keyword": keyword,
            "tenant": tenant,
            "in_reply_to": answered.get("id"),
            "labels": answered.get("labels", {}),
        }
        return _signed(channel, data, secret)


class FakeClient(_Fake, Client):
    """Keeps notifications in memory.

    It refuses malformed input and reused ids as the API does, but does not check addresses.
    ``site`` is the path of a file from ``notify config export``. With it, the fake also refuses
    unknown channels, templates, sequences, roles, variables, categories and callbacks. Without it,
    ``categories`` are those of the site.
    """

    def __init__(
        self,
        application: str = "test",
        *,
        categories: Iterable[Category] = (),
        site: str | PathLike[str] | None = None,
    ) -> None:
        if site is not None and categories:
            raise ValueError("Give either site or categories: the site's file has its categories")
        exported = None if site is None else ExportedSite(site)
        self._transport = self._server = _FakeServer(application, categories, exported)

    def put_person(
        self,
        id: str | int | UUID,
        *,
        addresses: Mapping[str, str | None] | None = None,
        **fields: Unpack[PersonFields],
    ) -> Person:
        """Without ``site``, accepts any channel in ``addresses``."""
        if self._server.site is None:
            self._server.people.channels.update(addresses or ())
        return super().put_person(id, addresses=addresses, **fields)

    def update_person(
        self,
        id: str | int | UUID,
        *,
        addresses: Mapping[str, str | None] | None = None,
        **fields: Unpack[PersonFields],
    ) -> Person:
        """Without ``site``, accepts any channel in ``addresses``."""
        if self._server.site is None:
            self._server.people.channels.update(addresses or ())
        return super().update_person(id, addresses=addresses, **fields)


class FakeAsyncClient(_Fake, AsyncClient):
    """``FakeClient`` for code that uses ``AsyncClient``.

    ``sent``, ``fail_next`` and the other additions are the same, and are not awaited.
    """

    def __init__(
        self,
        application: str = "test",
        *,
        categories: Iterable[Category] = (),
        site: str | PathLike[str] | None = None,
    ) -> None:
        fake = FakeClient(application, categories=categories, site=site)
        self._sync, self._server = fake, fake._server
        # One thread runs the calls in their order, as the fake's state has no lock.
        self._threads = PerProcess(lambda: ThreadPoolExecutor(1, "notify-client"))


def _signed(kind: str, data: Mapping[str, Any], secret: str) -> tuple[bytes, dict[str, str]]:
    event_id, now = uuid4().hex, int(time.time())
    event = {"type": f"{kind}.{data['state']}", "timestamp": data["at"], "data": data}
    body = json.dumps(event).encode()
    return body, {
        "webhook-id": event_id,
        "webhook-timestamp": str(now),
        "webhook-signature": sign(body, event_id, now, secret),
    }


class _FakeServer(Transport):
    """Responds to the client's requests as the API would."""

    def __init__(
        self, application: str, categories: Iterable[Category], site: ExportedSite | None
    ) -> None:
        super().__init__("http://notify.invalid", "fake", timeout=0, retry_for=0)
        self._prefix = f"{application}:"
        self._statuses: dict[str, dict[str, Any]] = {}
        self._sequence = 0
        self.people = FakePeople(f"api:{application}")
        self.people.channels.update(site.address_channels if site else ())
        self.site = site
        self._schedules = FakeSchedules()
        self.sequences = FakeSequences(
            application, site, self._full, self._require_tenant, self.people.zone_of
        )
        self._tenants = FakeTenants()
        self._accounts = FakeAccounts(site)
        self._texts = FakeTexts(site)
        self._topics = FakeTopics()
        self.endpoints = FakeEndpoints(self._prefix, self.change)
        self.broadcasts: dict[str, dict[str, Any]] = {}
        self._summaries: dict[str, dict[str, Any]] = {}
        self._categories = site.categories if site else [*categories]
        self._inbox = FakeInbox(self._full)
        self.accepted: dict[str, dict[str, Any]] = {}
        self._emails: dict[str, list[str]] = {}
        self.suppressions = FakeSuppressions()
        self.failures: list[NotifyError] = []

    def request(
        self,
        method: str,
        path: str,
        *,
        body: bytes | None = None,
        query: Mapping[str, Any] | None = None,
        etag: str = "",
        headers: Mapping[str, str] | None = None,
    ) -> Reply:
        if self.failures:
            raise self.failures.pop(0)
        content, result = json.loads(body or b"{}"), None
        tenant = str((query or {}).get("tenant") or "")
        check_tenant_id(tenant or None, "tenant")
        if self.site:
            self.site.check_request(method, path, (query or {}) if method == "GET" else content)
        match method, path.split("/")[1:]:
            case "POST", ["notifications"]:
                result = self._accept(content)
            case "POST", ["emails"]:
                result = self._accept_email(content)
            case "POST", ["notifications", "batch"]:
                result = {"results": [_in_batch(self._accept, e) for e in content["notifications"]]}
            case "POST", ["sequences", "batch"]:
                result = {"results": [_in_batch(self._start, e) for e in content["sequences"]]}
            case ("POST", ["notifications", "search"]) | ("GET", ["notifications"]):
                result = self._list(query or content)
                result["notifications"] = [*map(without_family, result["notifications"])]
            case "GET", ["notifications", id]:
                result = with_family(self.find(unquote(id)), self._statuses.values())
            case "GET", ["notifications", id, "content"]:
                result = self._content(self.find(unquote(id)))
            case "DELETE", ["notifications", id] if self._full(unquote(id)) in self._summaries:
                self._summary(self._full(unquote(id)), cancel=True)
            case "DELETE", ["notifications", id] if (
                self._full(unquote(id)) in self.endpoints.events
            ):
                self.endpoints.cancelled.add(self._full(unquote(id)))
            case "DELETE", ["notifications", id] if self._full(unquote(id)) in self._emails:
                self._cancel_email(self._emails[self._full(unquote(id))])
            case "DELETE", ["notifications", id]:
                self._cancel(self.find(unquote(id)), withdraw="withdraw" in (query or {}))
            case "DELETE", ["notifications"]:
                self._cancel_labelled((query or {})["label"])
            case "POST", ["broadcasts"]:
                result = self._broadcast(content)
            case "GET", ["broadcasts", id, "missed"]:
                result = self._missed(self._summary(self._full(unquote(id)), cancel=False)["id"])
            case _, ["broadcasts", id]:
                result = self._summary(self._full(unquote(id)), cancel=method == "DELETE")
            case _, ["schedules", *below]:
                if content.get("tenant") is not None:
                    self._require_tenant(str(content["tenant"]))
                result = self._schedules.respond(method, below, dict(query or content))
            case _, ["sequences", *below]:
                result = self.sequences.respond(method, below, content)
            case _, ["topics", topic, *_]:
                result = self._topics.respond(method, unquote(topic), content)
            case "GET", ["people", id, "topics"]:
                result = self._topics.of_person(unquote(id))
            case "POST", ["suppressions"]:
                self.suppressions.add(content)
            case ("POST", ["suppressions", "search"]) | ("GET", ["suppressions"]):
                result = self.suppressions.page(query or content)
            case "DELETE", ["suppressions", id]:
                self.suppressions.remove(id, (query or {}).get("reason"))
            case "GET", ["people", id, "inbox"]:
                return self._inbox.page(unquote(id), query or {}, etag)
            case "POST", ["people", id, "inbox", "delete"]:
                result = self._inbox.delete(unquote(id), content["ids"])
            case "POST", ["people", id, "inbox", action]:
                result = self._inbox.mark(unquote(id), action, content, query or {})
            case "POST", ["people", id, "links"]:
                url = f"https://notify.invalid/p/{id}{tenant and f'.{tenant}'}"
                result = {"preferences_url": url, "inbox_url": f"{url}/inbox"}
            case _, ["templates", *_]:
                raise from_problem(_problem(404, "not-found", "The fake has no templates"))
            case "GET", ["usage"]:
                result = usage_of(self._statuses.values(), query or {})
            case "GET", ["categories"]:
                result = {"categories": [*map(asdict, self._categories)]}
            case "GET", ["people", id, "preferences"]:
                found = (self._effective(unquote(id), each, tenant) for each in self._categories)
                result = {"categories": [*found]}
            case _, ["tenants", id, "accounts", *below]:
                if method != "DELETE":
                    self._require_tenant(unquote(id), to_send=False)
                provider = unquote(below[0]) if below else None
                result = self._accounts.respond(method, unquote(id), provider, content)
            case _, ["tenants", id, "texts", template, language]:
                if method != "DELETE":
                    self._require_tenant(unquote(id), to_send=False)
                which = unquote(id), unquote(template), unquote(language)
                result = self._texts.respond(method, *which, content)
            case _, ["tenants", id, *below] if below:
                self._require_tenant(unquote(id), to_send=below == ["events"])
                result = self.endpoints.respond(method, unquote(id), below, content)
                if below == ["events"] and result and result["duplicate"]:
                    result["state"] = self.find(result["id"])["state"]
            case _, ["tenants", *below]:
                if method == "DELETE":
                    self.endpoints.forget(unquote(below[0]))
                    self._accounts.forget(unquote(below[0]))
                    self._texts.forget(unquote(below[0]))
                result = self._tenants.respond(
                    method, unquote(below[0]) if below else None, content
                )
            case _, ["people", id, *below]:
                if (method, below) == ("DELETE", []):
                    self._inbox.erase(unquote(id))
                    self._schedules.erase(unquote(id))
                    self.sequences.erase(unquote(id))
                    self._topics.erase(unquote(id))
                result = self.people.respond(method, unquote(id), below, content, tenant)
        return Reply(result, 0.0)

    def find(self, id: str) -> dict[str, Any]:
        if status := self._statuses.get(self._full(id)):
            return status
        raise from_problem(_problem(404, "not-found", "No notification has this id"))

    def _content(self, status: Mapping[str, Any]) -> dict[str, Any]:
        """Keeps what a request had, once it was sent. The fake renders no templates."""
        request = self.accepted.get(status["id"], {})
        is_sent = status["state"] in ("sent", "delivered", "undelivered")
        if not (request and is_sent) or request.get("priority") == "urgent":
            raise from_problem(_problem(404, "not-found", "There is no content"))
        files = [each["filename"] for each in request.get("attachments") or ()]
        return {**request, "id": status["id"], "files": files}

    def change(self, id: str, **values: Any) -> None:
        self._sequence += 1
        now = datetime.now(UTC).isoformat()
        status = self._statuses.setdefault(id, {"id": id, "created_at": now})
        status.update(values, sequence=self._sequence, changed_at=now)
        if status["state"] == "cancelled" and status.get("result") == "pending":
            status.update(result="not_wanted", result_cause="cancelled")
        if status["state"] != "scheduled":
            status["send_at"] = None

    def _require_tenant(self, id: str, *, to_send: bool = True) -> None:
        is_stored, problem = id in self._tenants.stored, f"there is no tenant {id}"
        if not (is_stored or to_send):
            raise from_problem(_problem(404, "not-found", f"tenant: {problem}"))
        require(is_stored, "tenant", problem)

    def _full(self, id: str) -> str:
        return self._prefix + id.removeprefix(self._prefix)

    def _effective(self, id: str, category: Category, tenant: str) -> dict[str, Any]:
        def decide(channel: str, default: bool) -> tuple[bool, str]:
            chosen = self.people.choice(id, category.name, channel)
            own = self.people.choice(id, category.name, channel, tenant) if tenant else None
            if category.required:
                return True, "required"
            if own is not None and chosen is not False:
                return own, "person_for_tenant"
            if chosen is not None:
                return chosen, "person"
            is_off = default and self._tenants.switches_off(tenant, category.name, channel)
            return (False, "tenant") if is_off else (default, "default")

        channels = {}
        for channel, default in category.channels.items():
            enabled, source = decide(channel, default)
            reachable = self.people.can_be_reached(id, channel)
            channels[channel] = {"enabled": enabled, "source": source, "reachable": reachable}
        return asdict(category) | {"channels": channels}

    def _start(self, new: dict[str, Any]) -> dict[str, Any]:
        return {"sequence": self.sequences.respond("POST", (), new)}

    def _accept(self, new: dict[str, Any]) -> dict[str, Any]:
        check_fields(new, Notification.__annotations__)
        check_notification(new, self._full(new["id"]))
        if self.site:
            self.site.check_send(new)
        channel, given = new["channel"], new["recipient"]
        if channel in PERSON_CHANNELS:
            person_id(given.strip() if isinstance(given, str) else given, "recipient")
        elif channel not in ("sms", "whatsapp", "email"):
            require(new.get("tenant") is None, "tenant", f"is not used by channel {channel}")
        return self._store(new)

    def _accept_email(self, new: dict[str, Any]) -> dict[str, Any]:
        notifications = notifications_in(new)
        ids = [self._full(each["id"]) for each in notifications]
        require(len(ids[-1]) <= 128, "id", "must be at most 128 characters with its prefix")
        if self.site:
            self.site.check_send(notifications[0])
        for id, each in zip(ids, notifications, strict=True):
            if earlier := self.accepted.get(id):
                # A message that was built again has another date and other boundaries.
                each["mime"] = earlier.get("mime")
                _require_same(earlier, each)
        results = [*map(self._store, notifications)]
        self._emails[ids[0]] = ids
        return results[0] | {"ids": ids, "duplicate": all(each["duplicate"] for each in results)}

    def _cancel_email(self, ids: list[str]) -> None:
        unsent = [each for each in ids if self._statuses[each]["state"] in _CANCELLABLE]
        for each in unsent or ids:
            self._cancel(self._statuses[each], withdraw=False)

    def _store(self, new: dict[str, Any]) -> dict[str, Any]:
        id = self._full(new["id"])
        earlier = self.accepted.get(id)
        if earlier:
            _require_same(earlier, new)
        tenant = None if new.get("tenant") is None else str(new["tenant"])
        if earlier is None and tenant is not None:
            self._require_tenant(tenant)
        state = "scheduled" if new.get("send_at") else "queued"
        if earlier is None:
            self.accepted[id] = new
            if new["channel"] == "inbox" and state == "queued":
                self._inbox.add(id, new)
            shown = {name: new.get(name) for name in ("channel", "recipient", "template", "labels")}
            shown |= {"send_at": new.get("send_at"), "tenant": tenant}
            shown["kind"] = "run" if new["channel"] == "person" else "plain"
            shown["result"] = "pending" if shown["kind"] == "run" else None
            shown["parent"] = (new.get("labels") or {}).get(_BROADCAST)
            self.change(id, state=state, priority=new.get("priority", "normal"), **shown)
        return {"id": id, "state": self._statuses[id]["state"], "duplicate": earlier is not None}

    def _broadcast(self, new: dict[str, Any]) -> dict[str, Any]:
        id, tenant = self._full(new["id"]), new.get("tenant")
        check_fields(new, {"template", "variables", *BroadcastFields.__annotations__})
        check_broadcast(new, id)
        state = "scheduled" if new.get("send_at") else "queued"
        if earlier := self.broadcasts.get(id):
            if earlier | {"id": id} != new | {"id": id}:
                raise from_problem(_problem(422, "id-reused", "The id has another broadcast"))
            return {"id": id, "state": self._summaries[id]["state"], "duplicate": True}
        if tenant is not None:
            self._require_tenant(str(tenant))
        audience = self._topics.audience(new)
        reached = sorted(audience - {*new["exclude"]})
        run = {name: new[name] for name in new.keys() - {"topics", "people", "exclude"}}
        run |= {"channel": "person", "labels": new.get("labels", {}) | {_BROADCAST: id}}
        for person in reached:
            own_id = f"{id}:p{sha256(person.encode()).hexdigest()[:24]}"
            self._store(run | {"id": own_id, "recipient": person})
        self.broadcasts[id] = new
        self._summaries[id] = {
            **{name: new.get(name) for name in ("template", "send_at")},
            "id": id,
            "kind": "broadcast",
            "state": "routed" if state == "queued" else state,
            "tenant": None if tenant is None else str(tenant),
            "audience": len(audience),
            "published": len(reached),
            "excluded": len(audience) - len(reached),
            "not_started": 0,
        }
        return {"id": id, "state": state, "duplicate": False}

    def _summary(self, id: str, *, cancel: bool) -> dict[str, Any]:
        if id not in self._summaries:
            raise from_problem(_problem(404, "not-found", "There is no broadcast with this id"))
        if cancel:
            self._summaries[id]["state"] = "cancelled"
            self._cancel_labelled(f"{_BROADCAST}={id}")
        summary = with_family(self._summaries[id], self._statuses.values())
        return summary | {"runs": summary["descendants"]}

    def _missed(self, id: str) -> dict[str, Any]:
        runs = (e for e in self._labelled(f"{_BROADCAST}={id}") if e.get("result") == "missed")
        return {"runs": [each | {"person": each["recipient"]} for each in runs], "next": None}

    def _labelled(self, label: str) -> list[dict[str, Any]]:
        return [each for each in self._statuses.values() if _matches(each, {"label": [label]})]

    def _cancel_labelled(self, label: str) -> None:
        name, _, value = label.partition("=")
        self.sequences.cancel_labelled(name, value)
        for id, event in self.endpoints.events.items():
            if event.get("labels", {}).get(name) == value:
                self.endpoints.cancelled.add(id)
        for id, broadcast in self.broadcasts.items():
            if broadcast.get("labels", {}).get(name) == value:
                self._summaries[id]["state"] = "cancelled"
        for each in self._labelled(label):
            if each["state"] in _CANCELLABLE:
                self.change(each["id"], state="cancelled")

    def _cancel(self, status: Mapping[str, Any], *, withdraw: bool) -> None:
        if withdraw and status["channel"] == "inbox":
            self._inbox.delete(status["recipient"], [status["id"]])
            if status["state"] not in _CANCELLABLE:
                return
        if status["state"] == "failed" and status["channel"] == "person":
            return  # It stays failed, and replays skip its dead letter.
        if status["state"] not in _CANCELLABLE:
            raise from_problem(_problem(409, "too-late", f"Its state is {status['state']}"))
        self.change(status["id"], state="cancelled")

    def _list(self, wanted: Mapping[str, Any]) -> dict[str, Any]:
        if "changed_after" in wanted:
            ordered = sorted(self._statuses.values(), key=lambda each: each["sequence"])
            changed = [each for each in ordered if each["sequence"] > int(wanted["changed_after"])]
            return {"notifications": changed, "next": str(self._sequence)}
        found = [each for each in reversed(self._statuses.values()) if _matches(each, wanted)]
        scheduled = [each for each in found if each["state"] == "scheduled"]
        scheduled.sort(key=lambda each: _time(each["send_at"]))
        if "scheduled" not in wanted.get("state", ()):
            scheduled = []
        others = [each for each in found if each["state"] != "scheduled"]
        return {"notifications": [*scheduled, *others], "next": None}


def _require_same(earlier: dict[str, Any], new: dict[str, Any]) -> None:
    if earlier | {"id": ""} != new | {"id": ""}:
        raise from_problem(_problem(422, "id-reused", "The id belongs to another notification"))


def _matches(status: Mapping[str, Any], wanted: Mapping[str, Any]) -> bool:
    states = wanted.get("state") or status["state"]
    labels = {f"{name}={value}" for name, value in (status.get("labels") or {}).items()}
    created, since, until = _time(status["created_at"]), wanted.get("since"), wanted.get("until")
    return (
        status["state"] in ([states] if isinstance(states, str) else states)
        and all(
            wanted.get(key) in (None, status.get(key))
            for key in ("channel", "recipient", "template", "result")
        )
        and (wanted.get("tenant") is None or str(wanted["tenant"]) == status["tenant"])
        and wanted.get("clicked") in (None, "true" if status.get("clicked_at") else "false")
        and labels >= set(wanted.get("label", ()))
        and (not since or _time(since) <= created)
        and (not until or created < _time(until))
    )


def _time(text: str) -> datetime:
    time = datetime.fromisoformat(text)
    return time if time.tzinfo else time.replace(tzinfo=UTC)


def _in_batch(accept: Callable[[dict[str, Any]], dict[str, Any]], new: Any) -> dict[str, Any]:
    try:
        return accept(new)
    except NotAllowed as error:
        return {"problem": _problem(403, "not-allowed", str(error))}
    except InvalidRequest as error:
        errors = [{"pointer": f"#/{k}", "detail": v} for k, v in error.fields.items()]
        problem = _problem(422, error.type or "invalid", str(error))
        return {"problem": problem | {"errors": errors}}


def _problem(status: int, name: str, detail: str) -> dict[str, Any]:
    return {"type": f"/problems/{name}", "status": status, "detail": detail}
