"""One run of one publisher, in a process of its own.

    python -m benching.publisher many|one|celery COUNT

Prints, as JSON, the seconds until the last confirm and the CPU time.
"""

import json
import sys
import time

from benching.peers.celeryapp import deliver
from benching.saying import put
from benching.work import ids, plain, publish_all, text
from notify import Client, load_settings


def main(kind: str, count: str) -> None:
    client, notifications = Client(load_settings()), map(text, ids(int(count)))
    begun, used = time.perf_counter(), time.process_time()
    if kind == "many":
        publish_all(client, notifications)
    elif kind == "one":
        for each in notifications:
            client.send(each)
    else:
        for each in notifications:
            deliver.apply_async(kwargs={"notification": plain(each)}, mandatory=True)
    put(json.dumps({"seconds": time.perf_counter() - begun, "cpu": time.process_time() - used}))


if __name__ == "__main__":
    main(*sys.argv[1:])
