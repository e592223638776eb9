"""An API with both SMTP ports. A worker sends normal email; urgent email stays in its queue."""

import smtplib
import ssl
from base64 import b64decode, b64encode
from contextlib import contextmanager
from email import message_from_bytes, policy
from email.message import EmailMessage
from email.utils import formatdate, make_msgid
from uuid import uuid4

from notify.local.servers.ports import choose
from notify.operations.api_keys import create_key
from notify.testing.sandbox import Answer
from tests.support.providers.peers import make_certificate
from tests.support.waiting import eventually
from tests.support.web.api_client import Application

HOST = "127.0.0.1"
DEFERRED = Answer(smtp_stage="rcpt", smtp_reply="451 4.3.0 Local error")
UNKNOWN = Answer(smtp_stage="rcpt", smtp_reply="550 5.1.1 No such user")
KEYS = {
    "shop": {"priorities": ["normal", "urgent"]},
    "branded": {"senders": ["*@shop.example"]},
    "login": {"priorities": ["urgent"]},
    "accounts": {"required_email": True, "priorities": ["normal", "bulk"]},
    "tracker": {"required_email_always": True, "senders": ["notify@example.com"]},
    "planner": {"required_email_always": True, "scopes": ["send", "schedules"]},
    "slow": {"rate": "6/h"},
    "team": {"rate": "10/h"},
    "reader": {"scopes": ["read"]},
    "texts": {"channels": ["sms"]},
    "trial": {"test": True},
    "expired": {"expires": "2020-01-01T00:00:00Z"},
}


def address():
    return f"u{uuid4().hex[:12]}@example.org"


def mail(text="Hello", *, sender="Shop <orders@shop.example>", dated=True, **headers):
    """A message as a library builds it. Underscores in the headers' names become hyphens."""
    message = EmailMessage()
    message["From"], message["Subject"] = sender, headers.pop("Subject", "Your order")
    if dated:
        message["Date"], message["Message-ID"] = formatdate(), make_msgid(domain="shop.example")
    for name, value in headers.items():
        message[name.replace("_", "-")] = value
    message.set_content(text)
    return message


def with_image(content_id, image=b"PNG"):
    message = mail()
    message.add_alternative(f'<img src="cid:{content_id}">', "html")
    message.get_payload()[1].add_related(image, "image", "png", cid=f"<{content_id}>")
    return message


def as_bytes(message):
    return message if isinstance(message, bytes) else message.as_bytes(policy=policy.SMTP)


class Site:
    def __init__(self, deployment):
        self.deployment, self.sandbox = deployment, deployment.sandbox
        self.config = deployment.directory / "config"
        self.certificate, private_key = make_certificate(self.config, days=90)
        self.ports = choose(["smtp", "smtps"])
        with (self.config / "notify.toml").open("a") as file:
            file.write(
                f'[smtp]\nlisten = "{HOST}:{self.ports["smtp"]}"\n'
                f'listen_tls = "{HOST}:{self.ports["smtps"]}"\n'
                f'certificate = "{self.certificate.name}"\nprivate_key = "{private_key}"\n'
            )
        with (self.config / "channels/email.toml").open("a") as file:
            file.write('[senders]\nallowed = ["*@shop.example", "notify@example.com"]\n')
        self.keys = {
            name: create_key(self.config, **{"name": name, "scopes": ["send", "read"]} | values)[1]
            for name, values in KEYS.items()
        }
        self.api = deployment.api()

    @property
    def tls(self):
        return ssl.create_default_context(cafile=self.certificate)

    def application(self, name="shop"):
        return Application(self.deployment.api_url, self.keys[name])

    @contextmanager
    def connected(self, name="shop"):
        """A client after STARTTLS and, unless ``name`` is None, after its login."""
        client = smtplib.SMTP(HOST, self.ports["smtp"], timeout=60)
        try:
            client.starttls(context=self.tls)
            client.ehlo()
            if name:
                client.login("anybody", self.keys[name])
            yield client
        finally:
            client.close()

    def submit(self, message, *recipients, name="shop"):
        with self.connected(name) as client:
            return reply_to(client, message, *recipients)

    def post(self, message, *recipients, name="shop", **fields):
        body = {"mime": b64encode(as_bytes(message)).decode(), "recipients": recipients}
        return self.application(name).call("POST", "emails", body | fields)

    def arrivals(self, recipient):
        return [each for each in self.sandbox.received(recipient) if each.accepted]

    def arrived(self, recipient, count=1):
        """Waits for so many emails, and returns the last one."""
        eventually(lambda: len(self.arrivals(recipient)) >= count, f"{count} emails")
        return message_from_bytes(
            b64decode(self.arrivals(recipient)[-1].raw), policy=policy.default
        )

    def settle(self):
        """Returns when the worker has taken all that was published before."""
        marker = address()
        assert self.post(mail(), marker).status_code == 202
        self.arrived(marker)
        self.deployment.until_depth("notify.email.normal", 0)


def reply_to(client, message, *recipients):
    """Returns the reply to the message's end, which ``sendmail`` would hide, as one text."""
    assert client.mail("root")[0] == 250
    for each in recipients:
        assert client.rcpt(each)[0] == 250
    code, text = client.data(as_bytes(message))
    return f"{code} {text.decode()}"
