"""The sandbox seen from another process; the same methods as ``Sandbox``."""

import json
from http.client import HTTPConnection, HTTPException
from typing import Any, Final
from urllib.parse import urlencode, urlsplit

from notify.errors import InvalidInput, Unavailable
from notify.testing.sandbox.answers import ACCEPT, Answer
from notify.testing.sandbox.receipts import PostedReceipt
from notify.testing.sandbox.records import Received, wait_for_items

_TIMEOUT: Final = 30.0
_LONGEST_WAIT: Final = 10.0


class SandboxClient:
    """Scripts a running sandbox and reads what it received."""

    def __init__(self, http_url: str) -> None:
        self.http_url = http_url.rstrip("/")
        address = urlsplit(self.http_url)
        if address.scheme != "http" or not address.hostname:
            raise InvalidInput(f"sandbox: {http_url!r} is not an http:// address")
        self._address = address.hostname, address.port or 80

    @property
    def smtp_port(self) -> int:
        """The port mail goes to."""
        return int(self._call("GET", "health")["smtp_port"])

    def script(self, recipient: str, *answers: Answer, then: Answer = ACCEPT) -> None:
        """Answers a recipient's requests with these, one after the other, ``then`` with the
        last."""
        steps = [answer.to_json() for answer in answers]
        self._call(
            "PUT", "script", {"recipient": recipient, "answers": steps, "then": then.to_json()}
        )

    def received(self, recipient: str | None = None) -> list[Received]:
        """Returns what was received, in order of arrival."""
        found: list[Received] = []
        position, following = -1, 0
        while following != position:
            position = following
            items, following = self.page(position, recipient, 0.0)
            found += items
        return found

    def receipts(self, id: str | None = None) -> list[PostedReceipt]:
        """Returns each attempt to post a receipt, for one notification or for all."""
        posted = (PostedReceipt(**each) for each in self._call("GET", "receipts"))
        return [each for each in posted if id in (None, each.id)]

    def reply(self, sender: str, text: str, **fields: str | int) -> None:
        """Answers an SMS as the number ``sender``. Returns when Notify has taken the reply.

        ``fields`` are further fields of the event, such as ``to`` and ``has_media``.
        """
        self._call("POST", "reply", {"from": sender, "text": text, **fields})

    def wait_for(
        self, count: int, timeout: float, recipient: str | None = None, accepted_only: bool = True
    ) -> list[Received]:
        """Returns what matches once there is enough of it, or raises TimeoutError."""
        return wait_for_items(self.page, count, timeout, recipient, accepted_only)

    def clear(self) -> None:
        """Forgets what was received. Scripts stay, and so does the record file."""
        self._call("DELETE", "received")

    def page(self, since: int, recipient: str | None, wait: float) -> tuple[list[Received], int]:
        """Returns some items from position ``since`` on, and the next position."""
        query = {"since": str(since), "wait": f"{min(wait, _LONGEST_WAIT):.3f}"}
        if recipient is not None:
            query["recipient"] = recipient
        answer = self._call("GET", f"received?{urlencode(query)}")
        return [Received.from_json(item) for item in answer["items"]], int(answer["next"])

    def _call(self, method: str, resource: str, data: object = None) -> Any:
        connection = HTTPConnection(*self._address, timeout=_TIMEOUT)
        try:
            body = None if data is None else json.dumps(data)
            connection.request(method, f"/_sandbox/{resource}", body, {"Connection": "close"})
            response = connection.getresponse()
            answer = json.loads(response.read())
        except (OSError, HTTPException) as error:
            raise Unavailable(f"sandbox: {self.http_url} does not answer: {error}") from error
        finally:
            connection.close()
        if response.status != 200:
            raise InvalidInput(f"sandbox: {answer['error']}")
        return answer
