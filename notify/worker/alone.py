"""Delivers one notification in a child process, which may die without harm to the others.

A poison message kills its worker again and again, so the messages in flight with it reach the
delivery limit too. The archiver sends each of them back once, marked ``alone``. Here the innocent
ones are delivered, and the poison kills only the child.
"""

import logging
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from notify.config import load_settings
from notify.core.message import Envelope, decode, encode_parts
from notify.core.outcomes import Reason
from notify.core.text.exact_json import ascii_json, parse_json
from notify.delivery.claiming import BasePipeline
from notify.delivery.results import Handled, PauseQueue, Requeue, RequeueMarked
from notify.runtime.loop import Flag, in_thread
from notify.runtime.telemetry.logs import set_up_logging
from notify.worker.stopping import GRACE

# The exit codes of the child.
_REQUEUED: Final = 75
_PAUSED: Final = 76
_STUCK: Final = 77
_NOT_ATTEMPTED: Final = 78
_CHECK_EVERY: Final = 1.0
# Longer than the wait for a provider, which is twenty minutes at most.
_CHILD_TIMEOUT: Final = 1500.0


def deliver_alone(
    pipeline: BasePipeline, envelope: Envelope, redelivered: bool, on_trial: bool
) -> Handled:
    """Like ``Pipeline.deliver``, but archives the notification as poison if the child dies."""
    headers, notification = encode_parts(envelope)
    document = {
        "headers": headers,
        "notification": notification,
        "redelivered": redelivered,
        "on_trial": on_trial,
        "moved": envelope.moved,
    }
    code = in_thread(_run_child, pipeline.name, ascii_json(document), pipeline.pause)
    # The worker's SIGTERM kills the child only while that starts, before it has a handler.
    if code == _NOT_ATTEMPTED or (code == -signal.SIGTERM and pipeline.pause(0)):
        raise Requeue("not attempted by the isolated process")
    if code in (_REQUEUED, -signal.SIGTERM, -signal.SIGINT):
        raise RequeueMarked("requeued by the isolated process")
    if code == _PAUSED:
        raise PauseQueue("nothing can be sent now")
    if code != 0:
        detail = f"the process that delivered it alone ended with {code}"
        return pipeline.archive(envelope, Reason.POISON, detail)
    return Handled.ALONE


def _run_child(channel: str, document: str, pause: Callable[[float], bool]) -> int:
    """Runs the child and returns its exit code. Sends it SIGTERM when the worker stops."""
    command = [sys.executable, "-m", "notify.worker.alone", channel]
    give_up = time.monotonic() + _CHILD_TIMEOUT
    # The child has its own process group, so that Ctrl-C reaches only the worker.
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, process_group=0
    ) as child:
        assert child.stdin is not None
        with suppress(BrokenPipeError), child.stdin:
            child.stdin.write(document.encode())
        while True:
            try:
                return child.wait(_CHECK_EVERY)
            except subprocess.TimeoutExpired:
                if time.monotonic() > give_up:
                    child.kill()
                elif pause(0):
                    child.terminate()


def main(channel: str, document: dict[str, Any]) -> int:
    """Delivers the notification in the child, and returns the exit code."""
    from notify.worker.assembly import PipelineFactory

    settings = load_settings()
    set_up_logging(settings.log.level, settings.log.format)
    stopping = Flag()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    envelope = decode(document["headers"], document["notification"])
    envelope = envelope.evolve(moved=document["moved"])
    factory = PipelineFactory(settings, stopping.wait)
    pipelines = factory.pipelines(channel, is_bulk=envelope.moved)
    pipeline = pipelines.of(envelope.kind)
    threading.Thread(target=_end_when_stuck, args=(pipeline,), daemon=True).start()
    try:
        pipeline.deliver(
            envelope, redelivered=document["redelivered"], on_trial=document["on_trial"]
        )
    except PauseQueue:
        return _PAUSED
    except RequeueMarked:
        return _REQUEUED
    except Requeue:
        return _NOT_ATTEMPTED
    finally:
        pipeline.providers.close()
        factory.flush_content()
    return 0


def _end_when_stuck(pipeline: BasePipeline) -> None:
    """Ends the child when its send overruns the deadline: a thread cannot be killed."""
    while True:
        time.sleep(_CHECK_EVERY)
        late = time.monotonic() - GRACE
        if any(deadline < late for deadline in list(pipeline.providers.sending.values())):
            os._exit(_STUCK)


if __name__ == "__main__":
    code = main(sys.argv[1], parse_json(sys.stdin.read()))
    # A provider's stray thread may be writing the log, with our last line in its batch.
    logging.shutdown()
    # Such a thread must not keep the process alive.
    os._exit(code)
