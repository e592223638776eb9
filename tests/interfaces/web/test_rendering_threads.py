"""No route renders a template, or checks its variables, on the event loop."""

import asyncio
from contextlib import suppress

import pytest
from fastapi.testclient import TestClient

from notify.config import load_settings
from notify.operations.api_keys import create_key
from notify.templates import Template
from notify.web.api.app import build_api
from notify.web.console.app import build_console
from notify.web.services import open_services
from tests.support.web.api_client import LATER, NUMBER
from tests.support.workflows.people_site import people_site

pytestmark = [pytest.mark.broker, pytest.mark.redis]

SMS = {"channel": "sms", "recipient": NUMBER, "template": "code", "variables": {"code": "7"}}
RUN = SMS | {"channel": "person", "recipient": "ada"}
ALERTS = {
    "version": "4",
    "groupKey": "a",
    "status": "firing",
    "alerts": [{"status": "firing", "labels": {"alertname": "Down"}, "startsAt": LATER}],
}
PAGE = {
    "template.toml": 'description = "A page"\nvariables.status = { type = "line", sample = "a" }',
    "sms.txt": "{{ status }}",
}


@pytest.fixture(scope="module")
def clients(tmp_path_factory, servers):
    with people_site(tmp_path_factory.mktemp("threads"), servers) as site:
        templates = site.config / "templates"
        (templates / site.workflow('steps = [{ send = ["sms"] }]')).rename(templates / "code")
        (templates / "page").mkdir()
        for name, text in PAGE.items():
            (templates / "page" / name).write_text(text)
        with (site.config / "notify.toml").open("a") as file:
            file.write('[alertmanager.pager]\ntemplate = "page"\n')
            file.write(f'to = [{{ channel = "sms", recipient = "{NUMBER}" }}]\n')
        _, key = create_key(site.config, name="shop", scopes=["send", "read"])
        environ = site.deployment.environ | {"NOTIFY_CONSOLE_LOGIN": "none"}
        with open_services(load_settings(environ=environ)) as services:
            headers = {"Authorization": f"Bearer {key}"}
            yield {
                "api": TestClient(build_api(services), headers=headers),
                "console": TestClient(build_console(services), base_url="http://127.0.0.1"),
            }


@pytest.mark.parametrize(
    ("app", "path", "body"),
    [
        ("api", "/v1/notifications", SMS),
        ("api", "/v1/notifications", SMS | {"send_at": LATER}),
        ("api", "/v1/notifications", RUN),
        ("api", "/v1/notifications/batch", {"notifications": [SMS, RUN]}),
        ("api", "/v1/alertmanager/pager", ALERTS),
        ("api", "/v1/templates/code/preview", {"channel": "sms", "variables": {"code": "7"}}),
        ("console", "/templates/code", None),
    ],
)
def test_templates_are_used_in_threads(clients, monkeypatch, app, path, body):
    check, on_loop = Template.check_variables, []

    def noting(self, variables):
        on_loop.append(False)
        with suppress(RuntimeError):
            on_loop[-1] = asyncio.get_running_loop().is_running()
        return check(self, variables)

    monkeypatch.setattr(Template, "check_variables", noting)  # rendering begins with it
    response = clients[app].request("POST" if body else "GET", path, json=body)
    assert response.is_success, response.text
    assert set(on_loop) == {False}
