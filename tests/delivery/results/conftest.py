from contextlib import ExitStack

import pytest

from tests.delivery.results.site import Site

_OPTIONS = {"senders", "concurrent", "second_try"}


@pytest.fixture
def start(tmp_path, redis_url, monkeypatch):
    """Starts a site. A keyword is an option of ``Site``, or a provider's name with its lines."""
    with ExitStack() as stack:

        def start(channel="sms", **providers):
            options = {name: providers.pop(name) for name in _OPTIONS & providers.keys()}
            providers = providers or {"main": ""}
            return Site(tmp_path, redis_url, stack, monkeypatch, channel, providers, **options)

        yield start
