"""The application that ``notify up``, the demo and the drills play: it uses the HTTP API."""

import json
import secrets
import time
from base64 import b64encode
from collections.abc import Iterable
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any, Final, get_args

from notify.client import Sent
from notify.config import Settings
from notify.config.api_keys import KEYS_FILE, KeyScope, token_hash
from notify.config.callbacks import CALLBACKS_FILE
from notify.config.editing import set_table
from notify.config.folders import private_file
from notify.config.links import LINKS_PATH
from notify.config.receipts import ReceiptScope
from notify.config.senders import ANY_SENDER
from notify.core.notification import PRIORITIES, Notification
from notify.errors import NotifyError, Unavailable
from notify.local.processes import switched_off
from notify.local.servers.ports import LOOPBACK, choose
from notify.local.servers.process import START_SECONDS
from notify.operations.api_keys import new_key
from notify.testing.sandbox import Received, Sandbox

CALLBACK_PATH: Final = "/hook/callbacks"
"""Where at the sandbox the application gets its callbacks."""
_FIELDS: Final = ("id", "channel", "recipient", "priority", "subject", "body", "labels")
_TIMEOUT: Final = 30.0
_POLL_SECONDS: Final = 0.2


class SampleApplication:
    """Adds its key to ``config``, a directory of our own, and sends to the API at ``address``.

    With ``callbacks_to``, that sandbox is told what becomes of its notifications. With
    ``receipts``, gateways are asked for them. With ``links``, people's links lead to the API.
    Notify's processes need ``environ`` for all this.
    A key and secrets from an earlier run stay valid. Each application needs its own ``key_file``.
    """

    def __init__(
        self,
        name: str,
        config: Path,
        address: str,
        *,
        callbacks_to: Sandbox | None,
        receipts: bool,
        links: bool = True,
        key_file: str = ".api-key",
    ) -> None:
        self.url = f"http://{address}"
        self._address = address
        config = config.absolute()
        self.environ = {"NOTIFY_CONFIG": str(config), "NOTIFY_API_LISTEN": address}
        if receipts:
            self.environ["NOTIFY_RECEIPTS_URL"] = f"{self.url}/receipts"
            self.environ["NOTIFY_RECEIPTS_SECRET_FILE"] = _secret_file(config / ".receipts-secret")
        if links:
            self.environ["NOTIFY_LINKS_URL"] = self.url + LINKS_PATH
            self.environ["NOTIFY_LINKS_SECRET_FILE"] = _secret_file(config / ".links-secret")
        self.environ["NOTIFY_ENCRYPTION_KEY_FILE"] = _secret_file(config / ".encryption-key")
        contents = [name.removesuffix("_FILE") for name in self.environ if name.endswith("_FILE")]
        self.environ |= switched_off("NOTIFY_API_KEYS_FILE", *contents)
        if callbacks_to is not None:
            secret = json.dumps(_secret_file(config / ".callback-secret"), ensure_ascii=False)
            url = callbacks_to.http_url + CALLBACK_PATH
            with (config / CALLBACKS_FILE).open("a", encoding="utf-8") as callbacks:
                callbacks.write(f'\n[{name}]\nurl = "{url}"\nsecret_file = {secret}\n')
            callbacks_to.script(CALLBACK_PATH)

        kept, hashes = config / key_file, config / KEYS_FILE
        self.key = kept.read_text() if kept.exists() else ""
        if not hashes.exists() or token_hash(self.key) not in hashes.read_text(encoding="utf-8"):
            id, self.key, entry = new_key(
                name=name,
                scopes=get_args(KeyScope),
                senders=(ANY_SENDER,),
                priorities=PRIORITIES,
                callback=name if callbacks_to else None,
            )
            # Never into the file that NOTIFY_API_KEYS_FILE names: that is a real site's.
            set_table(config, KEYS_FILE, id, entry, environ={})
            with private_file(kept) as file:
                file.write(self.key.encode())

    def send(self, notification: Notification) -> Sent:
        """Posts a notification. An error is returned if it may be sent again, and else raised."""
        fields = {name: value for name, value in notification.to_dict().items() if name in _FIELDS}
        try:
            answer = self.request("POST", "/v1/notifications", fields)
        except Unavailable as error:
            return Sent(id=notification.id, error=error)
        if "state" in answer:
            return Sent(id=answer["id"])
        if answer["retryable"]:
            return Sent(id=notification.id, error=Unavailable(answer["detail"]))
        raise NotifyError(f"the API has refused {notification.id}: {answer['detail']}")

    def api_answers(self) -> bool:
        """Whether the API answers at all, which it also does while its servers are away."""
        try:
            with closing(HTTPConnection(self._address, timeout=_TIMEOUT)) as connection:
                connection.request("GET", "/ready")
                connection.getresponse().read()
        except (OSError, HTTPException):
            return False
        return True

    def wait_for_api(self) -> None:
        """Returns when the API answers, or raises ``Unavailable``."""
        deadline = time.monotonic() + START_SECONDS
        while not self.api_answers():
            if time.monotonic() > deadline:
                raise Unavailable(f"the API does not answer at {self.url}; see the logs")
            time.sleep(_POLL_SECONDS)

    def request(self, method: str, path: str, fields: object = None) -> Any:
        """Returns the response's JSON, also of an error. Raises ``Unavailable``."""
        body = None if fields is None else json.dumps(fields).encode()
        headers = {"Authorization": f"Bearer {self.key}", "Content-Type": "application/json"}
        try:
            with closing(HTTPConnection(self._address, timeout=_TIMEOUT)) as connection:
                connection.request(method, path, body, headers)
                response = connection.getresponse()
                return {} if response.status == HTTPStatus.NO_CONTENT else json.load(response)
        except (OSError, HTTPException, ValueError) as error:
            raise Unavailable(f"the API does not answer at {self.url}: {error}") from error


def free_address() -> str:
    """Returns HOST:PORT on loopback, with a port that is free."""
    return f"{LOOPBACK}:{choose(['port'])['port']}"


def replies_urls(settings: Settings, channel: str = "sms") -> list[str]:
    """Returns the receipt URL of each of a channel's providers, which takes its replies too."""
    scopes = (ReceiptScope(channel, each.name) for each in settings.channel(channel).providers)
    return [(each and each.url) or "" for each in map(settings.receipts.address, scopes)]


def enter_urls(sandbox: Sandbox, settings: Settings) -> None:
    """Gives the sandbox the URLs that an operator would enter at the vendors."""
    if "sms" in settings.channels:
        sandbox.post_replies_to(*replies_urls(settings))
    if "whatsapp" in settings.channels:
        sandbox.post_whatsapp_to(*replies_urls(settings, "whatsapp"))


def callback_events(received: Iterable[Received]) -> list[dict[str, Any]]:
    """Returns the ``data`` of each callback among a sandbox's requests."""
    return [json.loads(each.body)["data"] for each in received if each.recipient == CALLBACK_PATH]


def _secret_file(path: Path) -> str:
    """Writes a random secret to ``path`` unless it has one, and returns the path."""
    if not path.exists():
        with private_file(path) as file:
            file.write(b64encode(secrets.token_bytes(32)))
    return str(path)
