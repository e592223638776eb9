"""Calls the HTTP API as an application does."""

from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

import requests

# Not the number that error messages give as an example.
NUMBER = "+491707654321"
NEXT_YEAR = datetime.now(UTC).year + 1
LATER = f"{NEXT_YEAR}-07-01T09:00:00Z"
TEXT = {"channel": "sms", "recipient": NUMBER, "body": "Hello"}


@dataclass(frozen=True)
class Application:
    url: str
    key: str

    def call(self, method: str, path: str, json: Any = None, **options: Any) -> requests.Response:
        options["headers"] = {"Authorization": f"Bearer {self.key}"} | options.get("headers", {})
        return requests.request(method, f"{self.url}/v1/{path}", json=json, timeout=60, **options)

    def send(self, id: str | None = None, **fields: Any) -> requests.Response:
        return self.call("POST", "notifications", TEXT | {"id": id} | fields)

    def batch(self, *items: Any, **options: Any) -> requests.Response:
        return self.call("POST", "notifications/batch", {"notifications": items}, **options)

    def get(self, id: str) -> requests.Response:
        return self.call("GET", f"notifications/{id}")

    def state(self, id: str) -> str:
        return str(self.get(id).json()["state"])

    def cancel(self, id: str) -> requests.Response:
        return self.call("DELETE", f"notifications/{id}")

    def page(self, query: str = "") -> Any:
        return self.call("GET", f"notifications?{query}").json()


def problem(answer: requests.Response) -> tuple[int, str]:
    """The status and the type of an answer, which must be a problem that quotes no recipient."""
    assert answer.headers["Content-Type"] == "application/problem+json", answer.text
    body = answer.json()
    assert body["status"] == answer.status_code
    assert body["retryable"] == ("Retry-After" in answer.headers)
    assert NUMBER[3:] not in answer.text
    return answer.status_code, body["type"].removeprefix("/problems/")
