import re

import pytest

from tests.support.workflows.families_site import families_site
from tests.support.workflows.people_site import write_workflow
from tests.support.workflows.weeks import WORKFLOWS, weeks_of


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    options = {"retry_delays": [1, 3600], "give_up_after": "3d"}
    with families_site(tmp_path_factory.mktemp("ageing"), servers, ["app"], **options) as site:
        for name, text in WORKFLOWS.items():
            write_workflow(site.config, name, text, files={"inbox.txt": "Hello"})
        # By default a webhook with an unknown outcome is repeated, which would hide a duplicate.
        path = site.config / "channels/webhook.toml"
        text = re.sub(r"(?m)^unknown = .*\n", "", path.read_text())
        path.write_text(text.replace("[send]\n", '[send]\nunknown = "archive"\n'))
        site.reload()
        assert site.settings.channel("webhook").send.unknown == "archive"
        site.stores.dead_letters.create()
        site.deployment.api()
        yield site


@pytest.fixture
def weeks(site):
    with weeks_of(site) as made:
        yield made
