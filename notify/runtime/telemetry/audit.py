"""The audit log's copy outside the archive, which needs no server and survives a killed command."""

import json
import os
import sys
import syslog
from datetime import UTC, datetime

from notify.core.text.key_masking import without_api_keys


def log_action(destination: str, *, user: str, by: str, command: str) -> None:
    """Writes one line to where ``log.audit`` says. It must hold no personal data.

    ``user`` is the authenticated person, and ``by`` the name under which they act. The line goes to
    standard error if its file cannot be written.
    """
    entry = {"user": user, "by": by, "command": command}
    entry = {name: without_api_keys(text) for name, text in entry.items()}
    if destination == "syslog":
        syslog.openlog("notify-audit", syslog.LOG_PID, syslog.LOG_AUTHPRIV)
        syslog.syslog(syslog.LOG_NOTICE, json.dumps(entry))
        return
    now = datetime.now(UTC).isoformat(timespec="milliseconds")
    entry = {"time": now, "level": "INFO", "logger": __name__, "event": "audit", **entry}
    if destination != "stderr":
        try:
            _append(destination, _line(entry))
            return
        except OSError as error:
            entry["problem"] = f"log.audit: {destination}: {error.strerror}"
    sys.stderr.write(_line(entry))
    sys.stderr.flush()


def _line(entry: dict[str, str]) -> str:
    return json.dumps(entry, separators=(",", ":")) + "\n"


def _append(path: str, line: str) -> None:
    """Writes once, so that the lines of several processes do not mix. Never waits for a pipe."""
    descriptor = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_NONBLOCK, 0o640)
    try:
        os.write(descriptor, line.encode())
    finally:
        os.close(descriptor)
