"""An archive and a Redis with one person in all their places."""

from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from uuid import uuid4

import pytest

from notify.config import Settings
from notify.operations.privacy.personal_data import PersonalData
from notify.stores.archive import DeadLetterStore
from notify.stores.ledger import Ledger
from tests.support import provision
from tests.support.configs import load

MAIN = """
[broker]
management_url = "http://127.0.0.1:1"
[redis]
url = "{redis}"
prefix = "t{prefix}"
[archive]
url = "{archive}"
"""


@pytest.fixture
def store(archive_url: str) -> Iterator[DeadLetterStore]:
    with closing(DeadLetterStore(archive_url)) as opened:
        opened.create()
        yield opened


@pytest.fixture
def settings_for(tmp_path: Path, redis_url: str) -> Callable[[str], Settings]:
    """For the archive at an URL."""

    def make(url: str) -> Settings:
        values = {"redis": redis_url, "prefix": uuid4().hex[:8], "archive": url}
        return load(tmp_path, {"notify.toml": MAIN.format(**values)})

    return make


@pytest.fixture
def settings(archive_url: str, settings_for: Callable[[str], Settings]) -> Settings:
    return settings_for(archive_url)


@pytest.fixture
def data(settings: Settings, store: DeadLetterStore) -> Iterator[PersonalData]:
    with PersonalData(settings) as opened:
        yield opened


@pytest.fixture
def ledger(settings: Settings) -> Iterator[Ledger]:
    with closing(provision.ledger(settings)) as opened:
        yield opened
