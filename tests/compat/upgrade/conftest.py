"""A deployment with people, whose configuration both today's code and the previous release take."""

from pathlib import Path

import pytest

from notify.config import load_settings
from tests.compat.upgrade.releases import release
from tests.support.release_data import PREVIOUS
from tests.support.workflows.shop import FILES, Shop

CONDITIONAL = {
    **{
        name.replace("/login/", "/choice/"): text
        for name, text in FILES.items()
        if "/login/" in name
    },
    "templates/choice/workflow.toml": (
        'category = "news"\n'
        'steps = [{ send = ["sms"], if = "number == 2", wait = "5m" },'
        ' { send = ["email"], if = "number == 1" }]'
    ),
}


@pytest.fixture
def previous():
    return release(PREVIOUS)


@pytest.fixture
def shop(deploy, empty_url) -> Shop:
    """Its archive has no tables yet, so the first process decides which release makes them."""
    deployment = deploy(providers={"person": "\n", "inbox": "\n"}, give_up_after="10m")
    config = Path(deployment.environ["NOTIFY_CONFIG"])
    for name, text in (FILES | CONDITIONAL).items():
        (config / name).parent.mkdir(parents=True, exist_ok=True)
        (config / name).write_text(text)
    deployment.environ |= {
        "NOTIFY_ARCHIVE_URL": empty_url,
        "NOTIFY_RECEIPTS_URL": f"{deployment.api_url}/receipts",
        "NOTIFY_RECEIPTS_SECRET_FILE": str(config / "secret"),
        "NOTIFY_LINKS_URL": f"{deployment.api_url}/p",
        "NOTIFY_LINKS_SECRET_FILE": str(config / "secret"),
        "STATE_DIRECTORY": str(deployment.directory),
    }
    deployment.settings = load_settings(environ=deployment.environ)
    return Shop(deployment)
