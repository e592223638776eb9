"""Certificates and providers, for all folders of this group."""

import os
import ssl
from collections.abc import Callable
from pathlib import Path

import pytest

from notify.providers import Provider, build_provider
from notify.testing.sandbox import Sandbox
from tests.support.providers.peers import make_certificate, server_side
from tests.support.providers.values import hook_settings, mail_settings


@pytest.fixture(scope="session")
def certificate(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, Path]:
    return make_certificate(tmp_path_factory.mktemp("certificate"))


@pytest.fixture
def server_tls(certificate: tuple[Path, Path]) -> ssl.SSLContext:
    return server_side(*certificate)


@pytest.fixture
def ca_file(certificate: tuple[Path, Path]) -> str:
    """For a provider that is to trust the server."""
    return str(certificate[0])


@pytest.fixture
def open_files() -> Callable[[], int]:
    return lambda: len(os.listdir("/proc/self/fd"))  # noqa: PTH208


@pytest.fixture
def hooks() -> Provider:
    return build_provider(hook_settings())


@pytest.fixture
def mails(sandbox: Sandbox) -> Provider:
    return build_provider(mail_settings(sandbox.smtp_port))
