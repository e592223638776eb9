"""Takes one backup. It gets its name, and displaces older ones, only when it is complete."""

import fcntl
import hashlib
import os
import re
import shutil
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import permutations
from pathlib import Path
from typing import Final

from notify.config import Settings, load_settings, state_directory
from notify.config.folders import private_file
from notify.config.platform import sqlite_file
from notify.errors import LedgerUnavailable, NotifyError, UsageError
from notify.maintenance.recovery.backup.continuity import ArchiveSummary
from notify.maintenance.recovery.backup.files import SiteFiles
from notify.maintenance.recovery.backup.postgresql import dump_postgresql
from notify.maintenance.recovery.backup.redis_snapshot import copy_redis
from notify.maintenance.recovery.backup.sqlite import copy_sqlite
from notify.schedules.files import count_lost, write_copy
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.backups import BackupTime
from notify.stores.directory.loss_watch import HOLD_REMEDY

LATEST: Final = "latest"
LATEST_KEYS: Final = "latest.tar"
FILES: Final = "files.tar"
SCHEDULES: Final = "schedules.jsonl"
_NAME: Final = re.compile(r"\d{8}T\d{6}\.\d{6}Z")


@dataclass(frozen=True, kw_only=True, slots=True)
class BackupRequest:
    """The arguments of ``ops/backup``, whose help explains them."""

    config: Path
    directory: Path
    keys: Path | None
    keep: int
    without: Collection[str]
    variables: Sequence[Path]
    new_archive: bool = False
    no_alert: bool = False


def take_backup(request: BackupRequest, warn: Callable[[str], None]) -> Path:
    """Takes a backup, and returns its folder. Raises ``NotifyError`` and ``OSError``."""
    _check_apart(request)
    settings = load_settings(request.config)
    with Stores(settings) as stores:
        last = BackupTime(stores.redis, prefix=settings.redis.prefix)
        (last.forget if request.no_alert else last.record_attempt)()
        folder = _write_backup(stores, request, warn)
        if not request.no_alert:
            with suppress(LedgerUnavailable):  # The backup is complete all the same.
                last.record_success()
    return folder


def _write_backup(stores: Stores, request: BackupRequest, warn: Callable[[str], None]) -> Path:
    settings, directory, summary = stores.settings, request.directory, None
    name = f"{datetime.now(UTC):%Y%m%dT%H%M%S.%fZ}"
    with _unfinished_folder(directory) as folder:
        # The archive comes last, so that it has every record that the snapshot has handed over.
        if "redis" not in request.without:
            copy_redis(settings, folder)
        _copy_schedules(settings, folder, warn)
        if "archive" not in request.without:
            summary = _copy_archive(stores, request, folder, warn)
        _copy_files(settings, request, folder, warn)
        _write_checksums(folder)
        folder.rename(directory / name)
        _link(directory / LATEST, name)
        if summary:
            summary.save(directory)
        older = (e for e in directory.iterdir() if _NAME.fullmatch(e.name) and e.name != name)
        for each in sorted(older, reverse=True)[request.keep - 1 :]:
            shutil.rmtree(each)
    return directory / name


def _check_apart(request: BackupRequest) -> None:
    places = {"the configuration": request.config, "the backups": request.directory}
    places |= {"the keys": request.keys} if request.keys else {}
    for inner, outer in permutations(places, 2):
        if places[inner].resolve().is_relative_to(places[outer].resolve()):
            raise UsageError(f"{places[inner]}: {inner} must be outside the directory of {outer}")


@contextmanager
def _unfinished_folder(directory: Path) -> Iterator[Path]:
    """Locks the directory, and yields an empty folder, which is deleted unless it is renamed."""
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    folder = directory / ".unfinished"
    descriptor = os.open(directory / ".lock", os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
    with os.fdopen(descriptor) as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise NotifyError(f"{directory}: another backup is running") from None
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(mode=0o700)
        try:
            yield folder
        finally:
            shutil.rmtree(folder, ignore_errors=True)


def _copy_schedules(settings: Settings, folder: Path, warn: Callable[[str], None]) -> None:
    with Schedules(settings) as schedules:
        if lost := count_lost(schedules):
            warn(f"the backup lacks {lost} schedules that Redis has lost; run: {HOLD_REMEDY}")
        final = folder.with_name(LATEST) / SCHEDULES
        _, unreadable = write_copy(schedules, final, private_file(folder / SCHEDULES))
    if unreadable:
        warn(f"{SCHEDULES} lacks {len(unreadable)} schedules that cannot be read")


def _copy_archive(
    stores: Stores, request: BackupRequest, folder: Path, warn: Callable[[str], None]
) -> ArchiveSummary:
    url, directory = stores.settings.archive.url, request.directory
    earlier = _last_summary(stores, directory)
    if file := sqlite_file(url):
        copy_sqlite(file, folder)
    else:
        dump_postgresql(url, folder, warn)
    summary = ArchiveSummary.of(url)
    if (directory / LATEST).exists() and not request.new_archive:
        _refuse_loss(summary, earlier)
    return summary


def check_archive(settings: Settings, *, new_archive: bool) -> None:
    """For backups with other tools: raises ``NotifyError`` if the archive has lost its content
    since the last call."""
    directory = state_directory(settings)
    with Stores(settings) as stores:
        earlier = _last_summary(stores, directory)
    summary = ArchiveSummary.of(settings.archive.url)
    if not new_archive:
        _refuse_loss(summary, earlier)
    directory.mkdir(mode=0o750, parents=True, exist_ok=True)
    summary.save(directory)


def _last_summary(stores: Stores, directory: Path) -> ArchiveSummary:
    # Releases up to 0.5 left no summary, but Redis knows how far the archive had come.
    checkpoint = stores.change_sync.records_checkpoint()
    return ArchiveSummary.load(directory) or ArchiveSummary(changes=checkpoint)


def _refuse_loss(summary: ArchiveSummary, earlier: ArchiveSummary) -> None:
    if loss := summary.loss_since(earlier):
        raise NotifyError(
            f"the archive {loss}, so the earlier backups stay and no new one was made. Restore it"
            " (notify runbook restore-from-backup), or add --new-archive if that was intended"
        )


def _copy_files(
    settings: Settings, request: BackupRequest, folder: Path, warn: Callable[[str], None]
) -> None:
    files = SiteFiles(settings, request.config, request.variables)
    with private_file(folder / FILES) as output:
        files.pack(output)
    if request.keys:
        request.keys.mkdir(mode=0o700, parents=True, exist_ok=True)
        # Other keys get another name, so those of older backups stay.
        name = f"keys-{files.keys_fingerprint}.tar"
        with private_file(request.keys / name) as output:
            files.pack_keys(output)
        _link(request.keys / LATEST_KEYS, name)
    elif files.has_keys:
        warn(
            "the encryption keys were not backed up, and tenants' endpoints cannot be restored"
            " without them: name a separate directory with --keys"
        )


def _write_checksums(folder: Path) -> None:
    """Writes ``SHA256SUMS`` for the folder's files.

    Also makes the files private and durable, whichever tool has written them.
    """
    lines = []
    for path in sorted(folder.iterdir()):
        path.chmod(0o600)
        _sync(path)
        with path.open("rb") as file:
            lines.append(f"{hashlib.file_digest(file, 'sha256').hexdigest()}  {path.name}\n")
    with private_file(folder / "SHA256SUMS") as output:
        output.write("".join(lines).encode())
    _sync(folder)


def _link(link: Path, target: str) -> None:
    new = link.with_name(f".{link.name}")
    new.unlink(missing_ok=True)
    new.symlink_to(target)
    new.replace(link)
    _sync(link.parent)


def _sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
