"""Whether processes may be restarted, without an operator, for secrets that have changed."""

from collections.abc import Iterable
from contextlib import closing
from pathlib import Path

from notify.config import Settings
from notify.config.file_values import files_of
from notify.config.secrets import credentials_of
from notify.providers import build_provider
from notify.stores import Stores
from notify.stores.archive.database import Database
from notify.stores.broker.management import Management
from notify.stores.broker.queues import reach


def rotation_problems(settings: Settings, changed: Iterable[str]) -> list[str]:
    """Says why a restart would do harm. Raises ``NotifyError``, such as for a refused login."""
    files = _resolved(changed)
    providers = [each for channel in settings.channels.values() for each in channel.providers]
    keys = {*files_of((settings.links, settings.encryption, settings.receipts))}
    for provider in providers:
        keys |= {*files_of(provider)} - {*files_of(credentials_of(provider))}
    if overwritten := sorted(files & _resolved(keys)):
        advice = "put the old content back and follow its runbook, or restart by hand"
        return [f"{each}: is a signing or encryption key: {advice}" for each in overwritten]
    for provider in providers:
        if files & _resolved(files_of(provider)):
            build_provider(provider, settings.attachments)
    # A running worker survives an outage of these two, but a new one would not start.
    reach(settings.broker)
    with Stores(settings) as stores:
        problems = [f"Redis: {problem}" for problem in stores.ledger.check()]
    if files & _resolved(files_of(settings.broker.management_password_file)):
        Management(settings.broker).version()
    if files & _resolved(files_of(settings.archive)):
        with closing(Database(settings.archive.url)) as archive, archive.reading():
            pass
    return problems


def _resolved(paths: Iterable[str]) -> set[Path]:
    return {Path(each).resolve() for each in paths}
