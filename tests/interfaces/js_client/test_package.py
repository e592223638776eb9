"""The packed npm package, installed into an empty project, against a real Notify."""

import inspect
import json
import os
import re
import shutil
import typing
from base64 import b64encode
from contextlib import closing
from pathlib import Path
from uuid import uuid4

import notify_client
import pytest

from notify.config.api_keys import KeyScope
from notify.operations.api_keys import create_key
from notify.testing.sandbox import Sandbox
from notify.web.api.browser_scripts import SCRIPTS
from tests.interfaces.js_client.packing import (
    SOURCE,
    TOOLS,
    compile_typescript,
    install_into_empty_project,
    run,
)
from tests.support.deployment import PROVIDERS, ROOT, Deployment
from tests.support.link_settings import links_environ
from tests.support.manual import fenced
from tests.support.providers.push_values import NODE
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.workflows.sequences_site import write_sequence

CASES = Path(__file__).with_name("cases.ts")
GUIDE = dict(fenced(ROOT / "ops/guides/js-client.md", "ts"))
KEYS = {
    "shop": {"scopes": typing.get_args(KeyScope)},
    "billing": {"callback": "billing"},
    "slow": {"rate": "1/s"},
}
WORKFLOW = {
    "template.toml": 'description = "A parcel"\n[variables.order]\ntype = "line"\nsample = "7"\n',
    "workflow.toml": 'category = "orders"\nalways = ["inbox"]\nsteps = [{ send = ["email"] }]\n',
    **dict.fromkeys(("subject.txt", "text.txt", "inbox.txt"), "Order {{ order }} has shipped"),
}
# Prints the methods of the client and of its parts, and the exported names.
SURFACE = """
import * as exported from "notify-client";
const client = new exported.Client({ key: "key" });
const methods = (value) => Object.getOwnPropertyNames(Object.getPrototypeOf(value))
  .filter((name) => name !== "constructor");
const parts = Object.entries(client).flatMap(([n, part]) => methods(part).map((m) => `${n}.${m}`));
console.log(JSON.stringify([[...methods(client), ...parts], Object.keys(exported)]));
"""


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    """The cases and the guide's programs are compiled against the package's declarations."""
    project = install_into_empty_project(tmp_path_factory.mktemp("npm"))
    shutil.copy(CASES, project)
    for name, text in GUIDE.items():
        (project / name).write_text(text)
    node_types = "--typeRoots", TOOLS / "@types", "--types", "node"
    compile_typescript(project, "--module", "nodenext", *node_types, CASES.name, *GUIDE)
    return project


@pytest.fixture(scope="module")
def variables(servers, tmp_path_factory):
    """Runs a site, and returns what a Node program needs to use it."""
    directory = tmp_path_factory.mktemp("site")
    options = {"providers": {"inbox": "\n", "person": "\n"}, "concurrency": 32}
    with (
        new_vhost(servers) as vhost,
        Sandbox() as sandbox,
        closing(Deployment(directory, sandbox, servers, vhost.url, uuid4().hex, options)) as site,
    ):
        config, secret = directory / "config", b64encode(os.urandom(32)).decode()
        (config / "templates/shipped").mkdir(parents=True)
        for name, text in WORKFLOW.items():
            (config / "templates/shipped" / name).write_text(text)
        write_sequence(
            config,
            'desk workflow = "shipped"; before = "2h"; of = "start"; role = "desk"',
            'soon workflow = "shipped"; before = "1h"; of = "start"; even_if_acknowledged = true',
            name="visit",
        )
        shutil.copy(ROOT / "config/categories.toml", config)
        (directory / "secret").write_text(secret)
        (config / "callbacks.toml").write_text(
            f'[billing]\nurl = "{sandbox.http_url}/hook/billing"\n'
            f'secret_file = "{directory}/secret"\nevents = ["sent"]\n'
            f'[desk]\nurl = "{sandbox.http_url}/hook/desk"\nsecret_file = "{directory}/secret"\n'
        )
        assert site.cli("callback", "test", "desk", "--state", "received").returncode == 0
        keys = {
            name: create_key(config, **{"name": name, "scopes": ["send", "read"]} | values)[1]
            for name, values in KEYS.items()
        }
        site.environ |= links_environ(directory, f"{site.api_url}/p")
        site.environ["NOTIFY_ENCRYPTION_KEY"] = b64encode(os.urandom(32)).decode()
        with (config / "channels/sms.toml").open("a") as file:
            file.write(PROVIDERS["sms"].replace("texts", "clinics"))
            file.write('tenant_values = ["sender"]\ntenant_secrets = ["token"]\n')
        site.start("worker", "normal")
        site.api()
        site.archiver()
        yield {
            "NOTIFY_API_URL": site.api_url,
            "NOTIFY_API_KEY": keys["shop"],
            "NOTIFY_CALLBACK_SECRET": secret,
            "KEYS": json.dumps(keys),
            "SANDBOX": sandbox.http_url,
        }


@pytest.mark.broker
@pytest.mark.redis
@pytest.mark.parametrize("name", re.findall(r"^  async (\w+)\(\)", CASES.read_text(), re.MULTILINE))
def test_case(project, variables, name):
    assert run(NODE, "cases.js", name, cwd=project, **variables).endswith("passed\n")


@pytest.mark.broker
@pytest.mark.redis
def test_the_guides_program_runs(project, variables):
    assert "[]" in run(NODE, "orders.js", cwd=project, **variables).splitlines()


def camel_case(name):
    return re.sub("_(.)", lambda found: found[1].upper(), name)


def python_methods(value):
    for name in dir(value):
        member = getattr(value, name)
        # fetch has no session to close.
        if name.startswith("_") or name == "close":
            continue
        if inspect.ismethod(member):
            yield camel_case(name)
        else:
            yield from (f"{camel_case(name)}.{each}" for each in python_methods(member))


def test_it_has_the_methods_and_errors_of_the_python_client(project):
    methods, exported = json.loads(run(NODE, "--input-type=module", "-e", SURFACE, cwd=project))
    with notify_client.Client(key="key") as client:
        assert sorted(methods) == sorted(python_methods(client))
    public = {name: getattr(notify_client, name) for name in notify_client.__all__}
    assert set(exported) == {"Client"} | {
        camel_case(name)
        for name, each in public.items()
        if inspect.isfunction(each) or (inspect.isclass(each) and issubclass(each, Exception))
    }


def test_the_entry_points_for_browsers_are_the_served_files_and_know_no_key(project):
    """They can also be imported on a server that renders pages."""
    program = """for (const entry of ["browser", "element"])
        console.log(...Object.keys(await import(`notify-client/${entry}`)))"""
    assert run(NODE, "--input-type=module", "-e", program, cwd=project).splitlines() == [
        "InboxClient InboxError subscribeToPush unsubscribeFromPush",
        "NotifyInbox",
    ]
    packed = project / "node_modules/notify-client/dist/browser"
    assert {each.name for each in packed.glob("*.js")} == {"index.js", *SCRIPTS}
    for file in packed.glob("*.js"):
        assert "authorization" not in file.read_text().lower()
        imported = re.findall(r'from "(.*?)";', file.read_text())
        assert [each for each in imported if each.removeprefix("./") not in SCRIPTS] == []


def test_the_generated_types_are_current(tmp_path):
    run(SOURCE / "generate-types", tmp_path / "schema.ts", cwd=tmp_path)
    is_current = (tmp_path / "schema.ts").read_text() == (SOURCE / "server/schema.ts").read_text()
    assert is_current, "run ops/generate"


@pytest.mark.parametrize("folder", [SOURCE, Path(__file__).with_name("frameworks")])
def test_a_lock_names_no_registry(folder):
    packages = json.loads((folder / "package-lock.json").read_text())["packages"]
    assert len(packages) > 10
    assert [name for name, each in packages.items() if "resolved" in each] == []


def test_a_translation_of_the_element_needs_no_text_for_the_preference_link(project):
    keys = (
        "title unreadCount all unread archived markAllRead markRead archive more loading empty"
        " emptyUnread emptyArchived loadFailed changeFailed retry"
    )
    texts = json.dumps(dict.fromkeys(keys.split(), "Text"))
    (project / "translation.ts").write_text(
        'import type { InboxTexts } from "notify-client/element";\n'
        f"const german: InboxTexts = {texts};\n"
        'document.createElement("notify-inbox").texts = { ...german, preferences: "Text" };\n'
    )
    compile_typescript(project, "--module", "nodenext", "--noEmit", "translation.ts")
