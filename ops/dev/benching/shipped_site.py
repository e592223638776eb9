"""Notify with its shipped files, a provider that takes 200 ms over TLS, and several senders."""

import json
import secrets
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

from benching.brokers import purge
from benching.children import Child, ending
from benching.ours import READY
from benching.posting import post_all, request
from benching.stage import Stage
from benching.waiting import until
from notify import Endpoints, Tenants, load_settings
from notify.core.directory.person import person_key
from notify.core.notification import PRIORITIES
from notify.local.servers.ports import choose
from notify.operations.api_keys import create_key
from notify.stores import Stores, provision
from notify.stores.directory.people import PersonUpdate

BUSY, OTHER, LIMITED = "busy", "other", "limited"
"""Applications. The first two are also tenants of the application ``busy``."""
LIMIT: Final = 10
TEXT: Final = "Your parcel {{ parcel }} has been shipped, and arrives tomorrow between 9 and 12."
_TEMPLATE: Final = {
    "template.toml": 'description = "A parcel."\n[variables.parcel]\ntype = "line"\nsample = "7"\n',
    "workflow.toml": 'category = "orders"\nsteps = [{ send = ["sms"] }]\n',
    "sms.txt": TEXT,
}
_STARTED: Final = {"archiver": "archiver consuming"}


def phone(number: int) -> str:
    return f"+49170{number:08d}"


class ShippedSite:
    """The methods that take an id return a request for ``post``."""

    def __init__(self, stage: Stage, *, with_people: bool = True) -> None:
        self.stage, self.audience = stage, 10 * stage.sizes.burst if with_people else 0
        self._port, url = choose(["api"])["api"], stage.gateway.realistic_url
        self.ours = ours = stage.ours(concurrency=None)
        shutil.copy(ours.config / "channels/optional/person.toml", ours.config / "channels")
        (template := ours.config / "templates/parcel").mkdir()
        for name, text in _TEMPLATE.items():
            (template / name).write_text(text, encoding="utf-8")
        ours.environ |= {
            "NOTIFY_API_LISTEN": f"127.0.0.1:{self._port}",
            "NOTIFY_REDIS_PREFIX": "shipped",
            "NOTIFY_SANDBOX_HTTP": url,
            "NOTIFY_ENCRYPTION_KEY": secrets.token_urlsafe(32),
            "NOTIFY_WEBHOOK_ALLOW": "127.0.0.0/8",
            "SSL_CERT_FILE": str(stage.gateway.certificate),
        }
        allowed = {"scopes": ["send", "broadcast", "endpoints"], "priorities": [*PRIORITIES]}
        rates: dict[str, dict[str, Any]] = {BUSY: {}, OTHER: {}, LIMITED: {"rate": f"{LIMIT}/s"}}
        self._keys = {
            name: create_key(ours.config, name=name, **allowed | rate)[1]
            for name, rate in rates.items()
        }
        ours.declare()
        self._settings = load_settings(environ=ours.environ)
        self._fill(url)

    def _fill(self, url: str) -> None:
        settings, people = self._settings, [f"p{number}" for number in range(self.audience)]
        with Stores(settings) as stores, Tenants(settings) as tenants, Endpoints(settings) as hooks:
            updates = (
                PersonUpdate(key=person_key(id), id=id, fields={"sms": phone(number)})
                for number, id in enumerate(people)
            )
            stores.people.update_many(updates, by="bench")
            stores.topics.change((("all", id, True) for id in people), by="bench")
            for name in (BUSY, OTHER):
                tenants.put(name)
                hooks.create(name, f"{url}/hook/{name}", id="main")

    @contextmanager
    def running(self, *commands: str, **variables: str) -> Iterator[list[Child]]:
        """Runs commands such as "worker normal", and empties the queues afterwards."""
        try:
            with ending(self.ours.start(*e.split(), **variables) for e in commands) as children:
                for command, child in zip(commands, children, strict=True):
                    child.until_said(_STARTED.get(command, READY))
                if "archiver" in commands:
                    with Stores(self._settings) as stores:
                        until(
                            lambda: not len(stores.changes) + len(stores.stream),
                            "the archiver",
                            300,
                        )
                yield children
        finally:
            purge(
                self.stage.vhost(), *(each.name for each in provision.wanted(self._settings).queues)
            )

    def count_records(self) -> int:
        return self.number("SELECT count(*) FROM notifications")

    def number(self, query: str) -> int:
        """Returns the result of an SQL query on the archive."""
        with Stores(self._settings) as stores, stores.database.reading() as connection:
            return int(connection.exec_driver_sql(query).scalar_one())

    def post(self, *requests: bytes, status: int = 202) -> None:
        post_all(self._port, requests, status)

    def sms(self, sender: str, id: str, number: int, priority: str = "normal") -> bytes:
        fields = {"channel": "sms", "recipient": phone(number), "priority": priority}
        return self._rendered(sender, "notifications", id, fields)

    def run(self, tenant: str, id: str, number: int) -> bytes:
        fields = {"channel": "person", "recipient": f"p{number}", "tenant": tenant}
        return self._rendered(BUSY, "notifications", id, fields)

    def event(self, tenant: str, id: str, number: int) -> bytes:
        body = {"id": id, "type": "parcel.shipped", "data": {"parcel": number}}
        return request(f"/v1/tenants/{tenant}/events", json.dumps(body), self._keys[BUSY])

    def broadcast(self, sender: str, id: str) -> bytes:
        return self._rendered(sender, "broadcasts", id, {"topics": ["all"]})

    def _rendered(self, sender: str, path: str, id: str, fields: dict[str, Any]) -> bytes:
        body = {"id": id, "template": "parcel", "variables": {"parcel": id}, **fields}
        return request(f"/v1/{path}", json.dumps(body), self._keys[sender])
