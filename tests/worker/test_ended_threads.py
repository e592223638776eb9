"""A process survives the end of a thread whose call to ``in_thread`` is still in a traceback."""

import subprocess
import sys

import pytest

FAILED_THREAD = """
import gc, threading, time
from notify.runtime.loop import in_thread

errors, failed, may_end = [], threading.Event(), threading.Event()

def fail():
    try:
        in_thread(int, "not a number")
    except ValueError as error:
        errors.append(error)
    failed.set()
    may_end.wait()

def end_thread():
    may_end.set()
    thread.join()
    for _ in range(20):  # greenlet cleans up a little later, in the main thread.
        time.sleep(0.01)

gc.disable()
thread = threading.Thread(target=fail)
thread.start()
failed.wait()
"""
DURING_A_COLLECTION = """
class Garbage:
    def __init__(self):
        self.cycle = self, errors.pop()

    def __del__(self):
        end_thread()

Garbage()
gc.collect()
"""
AFTER_A_FREEZE = """
gc.freeze()
end_thread()
gc.unfreeze()
gc.collect()
"""


@pytest.mark.parametrize(
    "ending", [DURING_A_COLLECTION, AFTER_A_FREEZE], ids=["during a collection", "after a freeze"]
)
def test_a_thread_can_end_while_the_collector_hides_its_traceback(ending):
    script = FAILED_THREAD + ending + "print(thread.is_alive())"
    # Development mode overwrites freed memory, so that using it crashes every time.
    command = [sys.executable, "-X", "dev", "-c", script]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert (done.returncode, done.stdout) == (0, "False\n"), done.stderr
