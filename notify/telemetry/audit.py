"""The audit log's copy in the system log, which needs no server and survives a killed command."""

import json
import syslog


def log_action(*, user: str, by: str, command: str) -> None:
    """Writes one line for ``journalctl -t notify-audit``. It must hold no personal data.

    ``user`` is the authenticated person, and ``by`` the name under which they act.
    """
    syslog.openlog("notify-audit", syslog.LOG_PID, syslog.LOG_AUTHPRIV)
    syslog.syslog(syslog.LOG_NOTICE, json.dumps({"user": user, "by": by, "command": command}))
