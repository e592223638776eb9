"""Waiting without a thread: the worker runs its deliveries as greenlets on one event loop.

A greenlet runs ordinary, synchronous code. Where a thread would block, it parks, and the loop runs
the others. Everything exported here parks in a greenlet and blocks in a thread, so the same code
serves the worker, the API and the command line.

Code that a greenlet runs must follow two rules:

- It passes every blocking call to ``in_thread``, or all deliveries stand still.
- It holds no lock of ``threading`` while it may park, or the next greenlet that wants the lock
  blocks the loop forever. Redis, HTTP and logging all park.

``runner`` has the loop itself. Only the worker imports it, and with it asyncio.
"""

from notify.runtime.loop.greenlets import Batcher, Wakeup, caller_id, in_thread, on_loop
from notify.runtime.loop.locks import Condition, Flag, Lock

__all__ = ["Batcher", "Condition", "Flag", "Lock", "Wakeup", "caller_id", "in_thread", "on_loop"]
