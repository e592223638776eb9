"""An application with its workflows. It uses whichever API answers, as behind a load balancer."""

from contextlib import suppress
from dataclasses import dataclass, field

import requests

from notify.local.servers.ports import choose
from tests.support.deployment import Deployment
from tests.support.waiting import eventually

WAIT = 4
"""The seconds between the steps of ``parcel``, and for which a digest is open."""
_NUMBER = 'description = "A test."\n[variables.number]\ntype = "integer"\nsample = 1\n'
_WORKFLOWS = {
    "login": 'steps = [{ send = ["sms"], until = "delivered", wait = "5m" }, { send = ["email"] }]',
    "parcel": (
        f'steps = [{{ send = ["inbox"], until = "read", wait = "{WAIT}s" }},'
        ' { send = ["email"] }]'
    ),
    "letter": 'steps = [{ send = ["email"] }]',
    "comments": f'steps = [{{ send = ["email"] }}]\ndigest = {{ wait = "{WAIT}s" }}',
    "summary": 'steps = [{ send = ["email"] }]\ndigest = { wait = "30s" }',
}
_TEXT = "Number {{ number }}"
_ITEMS = "{% for item in items %}item {{ item.number }};\n{% endfor %}"
FILES = {
    "secret": "0123456789abcdef" * 4,
    "categories.toml": '[news]\ntitle = "News"\n',
    **{f"templates/{name}/template.toml": _NUMBER for name in _WORKFLOWS},
    **{
        f"templates/{name}/workflow.toml": f'category = "news"\n{steps}\n'
        for name, steps in _WORKFLOWS.items()
    },
    **{f"templates/{name}/{x}.txt": _TEXT for name in _WORKFLOWS for x in ("subject", "text")},
    "templates/login/sms.txt": _TEXT,
    "templates/parcel/inbox.txt": _TEXT,
    **{f"templates/{name}/text.txt": _ITEMS for name in ("comments", "summary")},
}
SCOPES = "--scope send --scope read --scope people --scope suppress"


@dataclass
class Shop:
    deployment: Deployment
    key: str = ""
    urls: list[str] = field(default_factory=list)
    """Those of two APIs. Links and receipts name the first."""
    calls: int = 0
    refusals: list[str] = field(default_factory=list)
    """The responses after which a request was repeated."""

    def __post_init__(self) -> None:
        self.urls = [self.deployment.api_url, f"http://127.0.0.1:{choose(['port'])['port']}"]

    def call(self, method, path, body=None, **options) -> requests.Response:
        """Repeats a request, at each API in turn, until it is taken."""

        def taken():
            self.calls += 1
            url = self.urls[self.calls % len(self.urls)] + path
            headers = {"Authorization": f"Bearer {self.key}"}
            with suppress(requests.ConnectionError):
                answer = requests.request(
                    method, url, json=body, headers=headers, timeout=60, **options
                )
                assert answer.ok or answer.status_code == 503, f"{path}: {answer.text}"
                if answer.ok:
                    return answer
                self.refusals.append(f"{path}: {answer.text}")
            return None

        return eventually(taken, f"{method} {path} is taken")

    def send(self, id, channel, recipient, **fields) -> str:
        """Returns the id as Notify knows it."""
        body = {"id": id, "channel": channel, "recipient": recipient, **fields}
        self.call("POST", "/v1/notifications", body)
        return f"shop:{id}"

    def run(self, id, workflow, person, number=1, **fields) -> str:
        return self.send(
            id, "person", person, template=workflow, variables={"number": number}, **fields
        )

    def store(self, person, **addresses) -> str:
        self.call("PUT", f"/v1/people/{person}", {"email": f"{person}@example.com", **addresses})
        return person
