"""One run of a process that empties the queue of emails into smtp-sink."""

from collections.abc import Callable
from typing import Final

from benching.brokers import depth, purge
from benching.children import Child, ending
from benching.deliveries import SECONDS
from benching.mailsink import Post
from benching.meters import Sampler, cpu_seconds, memory_mb
from benching.ours import Ours
from benching.stage import MAILS, Stage
from benching.values import Figure, Run, Unlike
from benching.waiting import until
from benching.work import ids, publish_all
from notify import Notification

SESSIONS: Final = 16
_EVERY: Final = 0.02


def fill(ours: Ours, make: Callable[[str], Notification], count: int) -> None:
    purge(ours.environ["NOTIFY_BROKER_URLS"], MAILS)
    with ours.client() as client:
        publish_all(client, map(make, ids(count)))


def follow(post: Post, sender: Child | None, count: int) -> float:
    """Waits for the letters, and returns the sender's CPU seconds each, after the first tenth."""
    looks = []

    def over() -> bool:
        if sender is not None:
            sender.check()
        looks.append((post.count(), cpu_seconds(sender.pids if sender else ())))
        return looks[-1][0] >= count

    until(over, f"{count} letters at smtp-sink", SECONDS, every=_EVERY)
    # If they all came between two looks, it was too little to measure anyhow.
    first = next((each for each in looks if count // 10 <= each[0] < count), (0, 0.0))
    return (looks[-1][1] - first[1]) / (count - first[0])


def sizes_of(post: Post, count: int) -> list[int]:
    """The sizes of the letters. Raises ``Unlike`` unless there are so many, with distinct ids."""
    post.settle()
    letters = list(post.letters())
    names = {id for id, _ in letters}
    if not len(letters) == len(names - {""}) == count:
        raise Unlike(f"{len(letters)} letters with {len(names)} ids at smtp-sink")
    return [size for _, size in letters]


def send(stage: Stage, url: str, count: int, start: Callable[[], Child]) -> tuple[Run, Post]:
    """Watches a sender whose queue, in the virtual host ``url``, is full."""
    post = stage.sink.begin()
    with ending([start()]) as (sender,), Sampler(lambda: memory_mb(sender.pids), 0.5) as memory:
        cpu = follow(post, sender, count)
    if left := depth(url, MAILS):
        raise Unlike(f"{MAILS}: {left} were delivered and not acknowledged")
    figures = (
        Figure(name="Rate", unit="per second", value=post.pace()),
        Figure(name="CPU", unit="µs each", value=cpu * 1e6),
        Figure(name="Peak memory", unit="MB", value=memory.peak),
    )
    return Run(figures=figures), post
