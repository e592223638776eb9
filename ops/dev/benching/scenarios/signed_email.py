"""An HTML email of 30 kB with DKIM: the worker against a Celery task with Django and dkimpy."""

import tomllib
from base64 import b64encode
from collections.abc import Callable
from dataclasses import replace
from email import message_from_bytes, policy
from functools import partial
from typing import Final

import dkim
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
)

from benching import newsletter
from benching.children import Child
from benching.comparing import digest
from benching.mailing import SESSIONS, fill, send, sizes_of
from benching.ours import Ours
from benching.peers import settings
from benching.peers.starting import Peers
from benching.rounds import Contestant, alternate
from benching.stage import Stage
from benching.values import Aim, Findings, Run, Unlike
from benching.work import mail
from notify import Notification
from notify_drills.site import to_toml

OURS: Final = "Worker, signed HTML"
CELERY: Final = "Celery task with Django and dkimpy"
# The task computes nearly all the time, so more threads make it slower.
_THREADS: Final = 2


def _newsletter(id: str) -> Notification:
    return replace(mail(id), body=newsletter.TEXT, html=newsletter.HTML)


class SignedMails:
    """Both senders use one RSA key of 2,048 bits."""

    def __init__(self, stage: Stage) -> None:
        self._stage = stage
        self._ours = stage.ours(concurrency=SESSIONS)
        key = rsa.generate_private_key(65537, 2048)
        public = key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
        self._dns_record = b"v=DKIM1; p=" + b64encode(public)
        self._key_file = self._ours.config / "dkim.pem"
        self._key_file.touch(0o600)
        pem = key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
        self._key_file.write_bytes(pem)
        path = self._ours.config / "channels/email.toml"
        values = tomllib.loads(path.read_text(encoding="utf-8"))
        signing = {"domain": "example.com", "selector": "bench", "key_file": str(self._key_file)}
        values["providers"][0]["dkim"] = signing
        path.write_text(to_toml(values), encoding="utf-8")

    def ours(self, number: int) -> Run:
        start = partial(self._ours.worker, "email-normal", prefix=f"signed-{number}")
        return self._measure(self._ours, start)

    def celery(self, number: int) -> Run:
        stage, theirs = self._stage, self._stage.ours(concurrency=1)
        theirs.environ["NOTIFY_BROKER_URLS"] = stage.peers_url
        told = {
            settings.PREFIX: f"celery-{number}",
            settings.SMTP_PORT: str(stage.sink.port),
            settings.DKIM_KEY: str(self._key_file),
        }
        return self._measure(theirs, partial(Peers(stage, theirs).celery_mail, _THREADS, told))

    def _measure(self, publisher: Ours, start: Callable[[], Child]) -> Run:
        count = self._stage.sizes.signed_mails
        fill(publisher, _newsletter, count)
        run, post = send(self._stage, publisher.environ["NOTIFY_BROKER_URLS"], count, start)
        sizes_of(post, count)
        letter = next(post.contents())
        if not dkim.verify(letter, dnsfunc=lambda *_, **__: self._dns_record):
            raise Unlike("the signature of the first letter is not valid")
        parts = message_from_bytes(letter, policy=policy.default).walk()
        texts = (each.get_content().split() for each in parts if not each.is_multipart())
        facts = {"ids": "each once", "payload": digest(map(" ".join, texts))}
        return replace(run, facts={"count": count, "counted at": "smtp-sink", **facts})


def own(stage: Stage) -> list[Contestant]:
    return [Contestant(name=OURS, run=SignedMails(stage).ours, targets={"f1eb9325": 0.35})]


def run(stage: Stage) -> Findings:
    mails = SignedMails(stage)
    contestants = [Contestant(name=OURS, run=mails.ours), Contestant(name=CELERY, run=mails.celery)]
    aims = (Aim(of=f"{OURS}: CPU", to=f"{CELERY}: CPU", most=0.33),)
    return Findings(runs=alternate(contestants, stage.sizes.rounds), aims=aims)
