"""Replays on the servers of a deployment."""

from collections.abc import Iterator

import pytest

from notify.batches.replay import Replays
from tests.support.deployment import Deployment
from tests.support.provision import open_replays


@pytest.fixture
def replays(deployment: Deployment) -> Iterator[Replays]:
    with open_replays(deployment.settings) as opened:
        yield opened
