"""A short email: the worker beside Postfix's smtp-source, and beside itself with SMS."""

import os
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Final

from benching.children import Child, ending, program
from benching.deliveries import SECONDS, Place, deliver, refill
from benching.mailing import SESSIONS, fill, follow, send, sizes_of
from benching.mailsink import Post
from benching.ours import READY
from benching.rounds import Contestant, alternate
from benching.stage import Stage
from benching.values import Aim, Facts, Figure, Findings, Run, Unlike
from benching.waiting import until
from benching.work import mail

OURS: Final = "Worker"
SMS: Final = "Worker, SMS"
SOURCE: Final = "Postfix's smtp-source"
AIMS: Final = (Aim(of=OURS, to=SOURCE), Aim(of=f"{OURS}: CPU", to=f"{SMS}: CPU", most=1.4))
# Its letters differ in size from ours by so much at most.
TOLERANCE: Final = 0.02
_GUESS: Final = 1000


class Mails:
    """Both ways to send so many letters of one size."""

    def __init__(self, stage: Stage) -> None:
        self._stage = stage
        self._count = stage.sizes.mails
        self._ours = stage.ours(concurrency=SESSIONS)
        fill(self._ours, mail, 1)
        self._size = self._size_of(partial(self._worker, "mail-first"))
        theirs = self._size_of(lambda: self._source(1, 1, _GUESS))
        self._length = _GUESS + self._size - theirs

    def ours(self, number: int) -> Run:
        fill(self._ours, mail, self._count)
        start = partial(self._worker, f"mail-{number}")
        run, post = send(self._stage, self._stage.url, self._count, start)
        return replace(run, facts=self._facts(post))

    def sms(self, number: int) -> Run:
        stage, count = self._stage, 2 * self._count
        refill(self._ours, stage.url, count)
        start = partial(self._ours.worker, prefix=f"sms-{number}")
        return deliver(stage, count, Place(url=stage.url), lambda: [start()], ready=READY)

    def source(self, _number: int) -> Run:
        post = self._stage.sink.begin()
        child = self._source(self._count, SESSIONS, self._length)
        follow(post, None, self._count)
        child.wait(SECONDS)
        rate = Figure(name="Rate", unit="per second", value=post.pace())
        return Run(figures=(rate,), facts=self._facts(post))

    def _worker(self, prefix: str) -> Child:
        return self._ours.worker("email-normal", prefix=prefix)

    def _size_of(self, start: Callable[[], Child]) -> int:
        """That of one letter."""
        post = self._stage.sink.begin()
        with ending([start()]):
            until(lambda: post.count() == 1, "a letter at smtp-sink", SECONDS)
            return sizes_of(post, 1)[0]

    def _source(self, count: int, sessions: int, length: int) -> Child:
        """Its connections are kept, as ours are."""
        numbers = ("-d", "-s", str(sessions), "-m", str(count), "-l", str(length))
        people = ("-f", "notify@example.com", "-t", "person@example.com")
        address = f"127.0.0.1:{self._stage.sink.port}"
        command = [program("smtp-source"), *numbers, *people, address]
        return Child(command, os.environ, self._stage.new_file("source.log"))

    def _facts(self, post: Post) -> Facts:
        sizes = sizes_of(post, self._count)
        if wrong := [size for size in sizes if abs(size / self._size - 1) > TOLERANCE]:
            raise Unlike(f"letters of {wrong[0]} bytes beside those of {self._size}")
        return {
            "count": self._count,
            "ids": "each once",
            "payload": f"about {self._size} bytes",
            "counted at": "smtp-sink",
        }


def own(stage: Stage) -> list[Contestant]:
    """Each commit's letters have their own size, which ``Mails`` checks."""
    return [Contestant(name=OURS, run=Mails(stage).ours, compared=False)]


def run(stage: Stage) -> Findings:
    mails = Mails(stage)
    contestants = [
        Contestant(name=OURS, run=mails.ours),
        Contestant(name=SMS, run=mails.sms, compared=False),
        Contestant(name=SOURCE, run=mails.source),
    ]
    return Findings(runs=alternate(contestants, stage.sizes.rounds), aims=AIMS)
