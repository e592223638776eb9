"""The program that works on drafts, within limits on time and memory.

Its standard input is a socket, on which it answers each line of JSON with another. It ends when
that socket closes, so it does not outlive the API.
"""

import resource
import select
import signal
import socket
import sys
from collections.abc import Callable, Mapping
from typing import Any, Final

from notify.core.text.exact_json import ascii_json, parse_json
from notify.runtime.telemetry.logs import safe_traceback
from notify.templates.environment import innermost_place
from notify.web.console.drafts.patches import make_patch
from notify.web.console.drafts.rendering import DraftProblem, render_draft

CPU_SECONDS: Final = 2
WALL_SECONDS: Final = 20
"""The limit for code that the timer for CPU time cannot interrupt."""
MEMORY_MB: Final = 256
ANSWER_MB: Final = 4
IDLE_SECONDS: Final = 300
_TASKS: Final[Mapping[str, Callable[..., Any]]] = {"render": render_draft, "patch": make_patch}


class _OutOfTime(Exception):
    """Not a ``BaseException``, because Jinja2 gives only others the template's line numbers."""


def main() -> None:
    # The systemd unit forbids the system call setrlimit, but allows prlimit.
    hard = resource.getrlimit(resource.RLIMIT_AS)[1]
    memory = MEMORY_MB * 2**20 if hard == resource.RLIM_INFINITY else min(MEMORY_MB * 2**20, hard)
    resource.prlimit(0, resource.RLIMIT_AS, (memory, memory))
    resource.prlimit(0, resource.RLIMIT_CORE, (0, 0))
    signal.signal(signal.SIGPROF, _interrupt)
    with socket.socket(fileno=sys.stdin.fileno()) as api, api.makefile("rb") as requests:
        while select.select([api], [], [], IDLE_SECONDS)[0] and (line := requests.readline()):
            signal.alarm(WALL_SECONDS)
            answer = _answer(**parse_json(line.decode()))
            signal.alarm(0)
            api.sendall(f"{answer}\n".encode())


def _answer(task: str, arguments: Mapping[str, Any]) -> str:
    """Returns JSON with the task's ``result``, a ``refusal``, or the traceback of a ``bug``."""
    try:
        # The timer repeats, because a library may swallow the exception.
        signal.setitimer(signal.ITIMER_PROF, CPU_SECONDS, 0.2)
        try:
            answer = ascii_json({"result": _TASKS[task](**arguments)})
        finally:
            signal.setitimer(signal.ITIMER_PROF, 0)
    except (_OutOfTime, MemoryError) as error:
        is_slow = isinstance(error, _OutOfTime)
        limit = f"{CPU_SECONDS} seconds" if is_slow else f"{MEMORY_MB} MB of memory"
        problem = DraftProblem(text=f"the draft was stopped, because it needs more than {limit}")
        if place := innermost_place(error, arguments.get("texts", ())):
            problem["file"], problem["line"] = place
        return ascii_json({"refusal": problem})
    except Exception as error:
        return ascii_json({"bug": safe_traceback(error)})
    if len(answer) > ANSWER_MB * 2**20:
        return ascii_json({"refusal": {"text": f"the result has more than {ANSWER_MB} MB"}})
    return answer


def _interrupt(*_: object) -> None:
    raise _OutOfTime


if __name__ == "__main__":
    main()
