"""What a user needs in a second terminal while ``notify up`` or the demo runs in the first."""

import json
import os
import shlex
import sys
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Final

from notify.config.folders import private_file
from notify.local.application import SampleApplication

# The file ``env`` also sets this variable: JSON with the value before and after of each other one.
_CHANGES: Final = "NOTIFY_UP_CHANGES"


def write_instructions(
    directory: Path,
    environ: Mapping[str, str],
    application: SampleApplication,
    real: Collection[str] = (),
) -> str:
    """Writes the variables for another terminal to a file, and returns what the user can try.

    If there are ``real`` channels, the example has a placeholder, so that it reaches no stranger.
    """
    variables = {name: value for name, value in environ.items() if name.startswith("NOTIFY_")}
    variables |= {"NOTIFY_API_URL": application.url, "NOTIFY_API_KEY": application.key}
    changes = {name: (os.environ.get(name), value) for name, value in variables.items()}
    variables |= {"API": f"{application.url}/v1", "KEY": application.key}
    variables[_CHANGES] = json.dumps(changes)
    lines = [f"export {name}={shlex.quote(value)}\n" for name, value in variables.items()]
    lines.append(f'export PATH={shlex.quote(str(Path(sys.executable).parent))}:"$PATH"\n')
    with private_file(directory / "env") as file:
        file.write("".join(lines).encode())
    console = f"http://{environ['NOTIFY_CONSOLE_LISTEN']}/"
    text = {"channel": "sms", "recipient": "+491701234567", "body": "Your order has shipped"}
    what = "an SMS"
    if "email" in real:
        what = "yourself an email"
        text = {"channel": "email", "recipient": "YOUR_ADDRESS", "subject": "Test", "body": "Hello"}
    elif real:
        what, text = "yourself an SMS", text | {"recipient": "YOUR_NUMBER", "body": "Hello"}
    return (
        "\nNotify runs until you press Ctrl-C."
        f" In another terminal, send {what} and look it up:\n\n"
        f"  curl {application.url}/v1/notifications \\\n"
        f"    --oauth2-bearer {application.key} \\\n"
        f"    --json '{json.dumps(text)}'\n"
        f"  . {shlex.quote(str(directory.absolute() / 'env'))}\n"
        f"  notify find {text['recipient']}\n\n"
        f"The console: {console}\nWhat the sandbox receives: {console}sandbox"
        f"\nThe API's reference: {application.url}/v1/docs"
        f"{_smtp_line(environ)}"
    )


def _smtp_line(environ: Mapping[str, str]) -> str:
    if not (listen := environ.get("NOTIFY_SMTP_LISTEN")):
        return ""
    host, _, port = listen.rpartition(":")
    return f"\nSMTP: host {host}, port {port}, no TLS, any user name, the key above as the password"


def forget_earlier_run() -> None:
    """Undoes what the ``env`` file of another run has set in this process's environment.

    Otherwise a run started in that terminal would use the other run's servers and configuration.
    """
    for name, (before, after) in json.loads(os.environ.pop(_CHANGES, "{}")).items():
        if os.environ.get(name) != after:
            continue  # The user has changed it since.
        if before is None:
            del os.environ[name]
        else:
            os.environ[name] = before
