"""The process ``notify api``."""

import pytest
import requests

from tests.deployment import Deployment

pytestmark = [pytest.mark.broker, pytest.mark.redis]


def test_the_api_and_the_console_each_have_an_address(deployment: Deployment) -> None:
    deployment.api(console=True)
    assert requests.get(f"{deployment.api_url}/v1/openapi.json", timeout=10).status_code == 200
    assert requests.get(f"{deployment.console_url}/v1/openapi.json", timeout=10).status_code == 404
