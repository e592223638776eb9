"""Changes the settings of a running console."""

import re
import signal

from tests.support.deployment import Deployment
from tests.support.waiting import eventually


def without_console(site: Deployment) -> str:
    text = (site.settings.directory / "notify.toml").read_text()
    return re.sub(r"(?ms)^\[console\].*?(?=^\[(?!\[?console)|\Z)", "", text)


def configure(site: Deployment, console: str, until: str = "configuration read again") -> None:
    """Gives the running console these keys of ``[console]``. By default, it has no login."""
    console = console if "login" in console else f'login = "none"\n{console}'
    text, process = f"{without_console(site)}[console]\n{console}\n", site.processes[0]
    (site.settings.directory / "notify.toml").write_text(text)
    before = process.text().count(until)
    process.popen.send_signal(signal.SIGHUP)
    eventually(lambda: process.text().count(until) > before, until)
