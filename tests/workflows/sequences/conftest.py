from uuid import uuid4

import pytest

from tests.support.deployment import PROVIDERS
from tests.support.workflows.sequences_site import sequences_site
from tests.workflows.sequences.stepped import stepped_sequences


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    """No process runs."""
    providers = {name: f"{text}breaker.enabled = false\n" for name, text in PROVIDERS.items()}
    options = {"providers": providers, "retry_delays": [1, 3600], "give_up_after": "3d"}
    with sequences_site(
        tmp_path_factory.mktemp("sequences"), servers, channels={"inbox": "\n"}, **options
    ) as site:
        yield site


@pytest.fixture
def stepped(site):
    with stepped_sequences(site) as made:
        yield made


@pytest.fixture
def id():
    return f"s{uuid4().hex[:8]}"
