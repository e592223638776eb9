"""Sends requests from a thread, and again from a greenlet."""

from functools import partial

import pytest

from notify.providers.http.client import HttpClient
from tests.support.looping import results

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
