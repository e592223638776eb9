"""A configuration with categories, on Redis and an SQLite archive, without RabbitMQ."""

import shutil

import pytest

from notify import People, load_settings
from notify.stores import Stores
from tests.support.cli.running import offline, stored
from tests.support.deployment import ROOT

__all__ = ["offline", "stored"]


@pytest.fixture
def run(offline, stored, tmp_path, monkeypatch):
    """Runs a command in the configuration's directory."""
    shutil.copy(ROOT / "config" / "categories.toml", tmp_path)
    (tmp_path / "notify.toml").write_text('[redis]\ntimeout = "30s"\n')
    monkeypatch.chdir(tmp_path)
    return offline


@pytest.fixture
def stores(run):
    with Stores(load_settings()) as opened:
        yield opened


@pytest.fixture
def people(run):
    with People(load_settings(), by="shop") as opened:
        yield opened
