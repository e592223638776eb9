"""Checks of this machine: files with secrets, the limit on open files, disk, systemd units."""

import os
import stat
import subprocess
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain
from pathlib import Path
from typing import Final

from notify.config import WORKERS, Settings
from notify.config.platform import in_container, sqlite_file
from notify.config.zone_rules import current_rules
from notify.maintenance.doctor.checks import Finding, critical, fine, note, warning
from notify.runtime.telemetry.open_files import file_limit, files_needed, raise_file_limit

_OTHERS: Final = stat.S_IRWXO
_WRITERS: Final = stat.S_IWGRP | stat.S_IWOTH
_MIB: Final = 1024**2
_SMALL_DISK: Final = 1024 * _MIB
_TINY_DISK: Final = 200 * _MIB
_MAX_RESTARTS: Final = 5
_UNIT_KEYS: Final = "Id,LoadState,ActiveState,UnitFileState,NRestarts,NeedDaemonReload"
_ENABLED: Final = ("enabled", "enabled-runtime", "static", "indirect")
_SYSTEMD: Final = Path("/run/systemd/system")
_SYSTEM_LOG: Final = Path("/dev/log")
_SYSTEMCTL_SECONDS: Final = 10


@dataclass(frozen=True, kw_only=True, slots=True)
class UnitState:
    """What ``systemctl show`` says of one unit."""

    name: str
    loaded: bool
    active: str
    enabled: bool
    restarts: int = 0
    needs_reload: bool = False


def check(settings: Settings) -> Iterator[Finding]:
    queues = [channel.queues for channel in settings.channels.values()]
    largest = max(
        sum(getattr(each, priority).concurrency for each in queues for priority in own)
        for own in WORKERS.values()
    )
    raise_file_limit(files_needed(largest))  # as a worker does
    yield from check_open_files(largest)
    yield check_audit(settings.log.audit)
    rules = current_rules()
    yield fine("time-zones", f"the rules have version {rules.version}, from {rules.source}")
    path = sqlite_file(settings.archive.url)
    if path is not None and path.parent.is_dir():
        yield from check_disk(path.parent)
    others = ("archiver", "beat", "exporter", "api")
    names = ["notify.target", *(f"notify-{name}.service" for name in others)]
    names += _worker_units(settings)
    yield from check_units(_unit_states(names), names)


def check_secrets(paths: Iterable[Path]) -> Iterator[Finding]:
    """Checks that other accounts can neither read nor change these files."""
    exposed, checked = False, 0
    for path in paths:
        try:
            mode = path.stat().st_mode
        except OSError:
            continue
        checked += 1
        if _is_private_mount(path):
            mode &= ~(stat.S_IROTH | stat.S_IXOTH)
        if mode & _OTHERS:
            exposed = True
            yield critical(
                "secrets-modes", f"{path}: mode {stat.S_IMODE(mode):04o}, others may use it"
            )
        elif mode & _WRITERS:
            exposed = True
            yield warning(
                "secrets-modes", f"{path}: mode {stat.S_IMODE(mode):04o}, a group may change it"
            )
    if not checked:
        yield note("secrets-modes", "no secret is stored in a file")
    elif not exposed:
        yield fine("secrets-modes", f"{checked} secrets are not accessible to other users")


def _is_private_mount(path: Path) -> bool:
    """Whether a file is in a container or in a Kubernetes mount.

    No other account sees a container's files, and platforms mount secrets with mode 0644.

    Kubernetes's mounts are known by their link ``..data``.
    """
    return in_container() or any((each / "..data").is_symlink() for each in path.parents[:2])


def check_audit(destination: str) -> Finding:
    if destination == "syslog" and not _SYSTEM_LOG.exists():
        return note("audit-log", f"there is no {_SYSTEM_LOG}; set log.audit to keep the audit log")
    return fine("audit-log", f"log.audit is {destination}")


def check_open_files(concurrency: int) -> Iterator[Finding]:
    enough, message = file_limit(concurrency)
    yield fine("open-files", message) if enough else critical("open-files", message)


def check_disk(directory: Path) -> Iterator[Finding]:
    """Checks the free space for an archive in SQLite."""
    try:
        free = os.statvfs(directory)
    except OSError as error:
        yield critical("disk", f"{directory}: {error.strerror}")
        return
    octets = free.f_bavail * free.f_frsize
    message = f"{directory}: {octets / _MIB:.0f} MiB are free"
    if octets < _TINY_DISK:
        yield critical("disk", message)
    elif octets < _SMALL_DISK:
        yield warning("disk", message)
    else:
        yield fine("disk", message)


def check_units(states: Sequence[UnitState] | None, wanted: Sequence[str]) -> Iterator[Finding]:
    """Checks that the systemd units are installed, enabled and running.

    ``wanted`` names the units that together run the whole configuration on one host.
    """
    if states is None:
        yield note("units", "not looked at: this machine is not run by systemd, or has no D-Bus")
        return
    found = []
    for unit in states:
        if not unit.loaded:
            continue
        name = unit.name
        if unit.active == "failed":
            found.append(critical("units", f"{name}: has failed; systemctl status says why"))
        elif unit.active not in ("active", "reloading", "activating"):
            found.append(warning("units", f"{name}: is {unit.active}"))
        elif unit.restarts > _MAX_RESTARTS:
            found.append(warning("units", f"{name}: was restarted {unit.restarts} times"))
        if not unit.enabled:
            message = f"{name}: is not enabled, so it does not start at boot"
            found.append(warning("units", message))
        if unit.needs_reload:
            found.append(warning("units", f"{name}: its file has changed: systemctl daemon-reload"))
    missing = set(wanted) - {state.name for state in states if state.loaded}
    if missing:
        found.append(note("units", f"not installed on this host: {', '.join(sorted(missing))}"))
    yield from found or [fine("units", f"{len(states)} units run, and are enabled")]


def _worker_units(settings: Settings) -> list[str]:
    """The worker units to expect: the two shared by all channels. If one of them does not run while
    some per-channel unit does, one unit for each channel is expected in its place."""
    units = {
        f"notify-worker@{worker}.service": [
            f"notify-worker@{channel}-{worker}.service" for channel in settings.channels
        ]
        for worker in WORKERS
    }
    states = _unit_states([*units, *chain(*units.values())]) or []
    running = {unit.name for unit in states if unit.active in ("active", "activating")}
    return [
        name
        for shared, single in units.items()
        for name in (single if shared not in running and running & {*single} else [shared])
    ]


def _unit_states(names: list[str]) -> list[UnitState] | None:
    shown = show_units(names, _UNIT_KEYS)
    return None if shown is None else read_units(shown)


def show_units(names: list[str], properties: str) -> str | None:
    """Asks systemctl; returns None if there is no systemd, or it does not answer."""
    if not _SYSTEMD.is_dir():
        return None
    command = ["systemctl", "show", "--property", properties, "--", *names]
    try:
        done = subprocess.run(
            command,
            capture_output=True,
            text=True,
            timeout=_SYSTEMCTL_SECONDS,
            check=True,
            env={**os.environ, "LC_ALL": "C"},
        )
    except (OSError, subprocess.SubprocessError):
        return None
    return done.stdout


def read_units(text: str) -> list[UnitState]:
    """Parses the output of ``systemctl show``: a block of KEY=VALUE lines for each unit."""
    units = []
    for block in filter(str.strip, text.split("\n\n")):
        values = dict(line.split("=", 1) for line in block.splitlines() if "=" in line)
        restarts = values.get("NRestarts", "")
        units.append(
            UnitState(
                name=values.get("Id", ""),
                loaded=values.get("LoadState") == "loaded",
                active=values.get("ActiveState", ""),
                enabled=values.get("UnitFileState") in _ENABLED,
                restarts=int(restarts) if restarts.isdecimal() else 0,
                needs_reload=values.get("NeedDaemonReload") == "yes",
            )
        )
    return units
