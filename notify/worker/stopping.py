"""How long a worker may need to stop, and whether its supervisor waits that long."""

from typing import Final

from notify.config import Settings
from notify.config.platform import in_container
from notify.runtime.telemetry.systemd import stop_timeout

# A send may overrun its deadline by so many seconds; the lease is longer still.
GRACE: Final = 3.0


def stop_problem(settings: Settings, channel: str) -> str:
    """Returns why systemd could kill a stopping worker of this channel, or an empty string.

    A stopping worker needs time to finish its sends, and then to publish their next steps.
    """
    deadline, allowed = settings.channel(channel).send.deadline, stop_timeout()
    needed = deadline + GRACE + settings.broker.confirm_timeout
    if needed < allowed:
        return ""
    problem = f"channels/{channel}.toml: send.deadline: stopping may take {needed:g} s, and"
    if in_container():
        return f"{problem} NOTIFY_STOP_TIMEOUT is {allowed:g}: raise it with the grace period"
    remedy = "raise TimeoutStopSec and NOTIFY_STOP_TIMEOUT in a drop-in"
    return f"{problem} systemd waits {allowed:g} s: {remedy}"
