import os
import ssl
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import pytest

from notify.providers import Provider, build_provider
from notify.providers.http.client import HttpClient
from notify.testing.sandbox import Sandbox
from tests.looping import results

from .peers import make_certificate, server_side
from .values import hook_settings, mail_settings

# The tests of these files run twice: with each request sent from a thread, and from a greenlet.
BOTH_WAYS = {
    *("test_exchange", "test_hostile", "test_http", "test_http_connections", "test_proxies"),
    *("test_stale_connections", "test_tls"),
}
# These are about threads, processes, memory and name lookups; see also test_on_loop.py.
ONLY_IN_THREADS = {
    "test_a_forked_process_leaves_the_connections_of_its_parent_alone",
    "test_a_forked_process_makes_its_own_connection",
    "test_a_name_lookup_that_hangs_is_given_up",
    "test_a_thread_that_ends_hangs_up",
    "test_a_webhook_goes_to_the_address_that_was_checked",
    "test_an_attempt_costs_its_deadline_and_a_little_memory",
    "test_ctrl_c_ends_a_request",
    "test_forbidden_addresses_are_forbidden_through_a_proxy_too",
    "test_never_sent_is_temporary",
}


def pytest_generate_tests(metafunc):
    in_file = metafunc.definition.path.stem in BOTH_WAYS
    if in_file and metafunc.function.__name__ not in ONLY_IN_THREADS:
        metafunc.parametrize("sent_from", ["thread", "greenlet"], indirect=True)


@pytest.fixture(autouse=True)
def sent_from(request, monkeypatch):
    if getattr(request, "param", "thread") == "greenlet":
        loop, send = request.getfixturevalue("loop"), HttpClient.send

        def on_loop(*arguments, **options):
            return results(loop, partial(send, *arguments, **options))[0]

        monkeypatch.setattr(HttpClient, "send", on_loop)


@pytest.fixture
def sandbox() -> Iterator[Sandbox]:
    with Sandbox() as running:
        yield running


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
