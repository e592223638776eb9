"""Runs a Redis command, and interrupts a blocked one."""

import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from notify.stores.redis.connection import Command, SharedRedis
from tests.support.waiting import eventually


def run(shared: SharedRedis, *words: Any) -> Any:
    command: Command[Any] = Command(*words)
    shared.execute(command)
    return command.reply


def check_interrupted(shared: SharedRedis, key: str) -> None:
    """The answer to what was interrupted comes when the connection is free again."""
    main = threading.get_ident()

    def interrupt() -> None:
        eventually(lambda: shared.client.info("clients")["blocked_clients"], "a blocked client")
        signal.pthread_kill(main, signal.SIGINT)

    with ThreadPoolExecutor(1) as threads:
        interrupting = threads.submit(interrupt)
        with pytest.raises(KeyboardInterrupt):
            run(shared, "BLPOP", key, 0)
        interrupting.result(20)
    shared.client.rpush(key, "late")
    assert [run(shared, "ECHO", str(n)) for n in range(20)] == [str(n) for n in range(20)]
