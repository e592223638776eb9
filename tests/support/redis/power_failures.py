"""Takes from a Redis what a power failure would: the end of its append-only file."""

import os
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from notify.stores.redis.connection import open_redis
from tests.support.waiting import eventually


def last_fsync(url: str) -> Callable[[], None]:
    """Returns a function that removes all later writes from the files of the stopped server."""
    with closing(open_redis(url, 30)) as client:
        client.config_set("auto-aof-rewrite-percentage", 0)  # A rewrite would replace the files.

        def is_written() -> bool:
            info = client.info("persistence")
            return not (info["aof_rewrite_in_progress"] or info["aof_buffer_length"])

        eventually(is_written, "Redis has written its file")
        directory = Path(client.config_get("dir")["dir"])
    sizes = {path: path.stat().st_size for path in directory.rglob("*.aof")}

    def cut() -> None:
        for path, size in sizes.items():
            os.truncate(path, size)

    return cut
