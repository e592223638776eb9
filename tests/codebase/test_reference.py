"""The generated reference pages match the code, and leave nothing out."""

import json
import re
import subprocess
import sys

import notify_client
import pytest

import notify
from notify.cli.main import cli
from notify.config.reference import reference
from notify.core.lifecycle.record import State
from notify.core.outcomes import Reason
from tests.support.manual import MANUAL, REFERENCE
from tests.support.monitoring.documented_metrics import metrics

PAGES = {
    str(path.relative_to(REFERENCE)): path.read_text(encoding="utf-8")
    for path in REFERENCE.rglob("*.md")
}


def test_the_pages_are_up_to_date() -> None:
    # In a new process: click caches a command's help option as its first caller configured it.
    command = [sys.executable, "-c", "import build, json; print(json.dumps(build.pages()))"]
    generated = json.loads(subprocess.check_output(command, cwd=REFERENCE.parent / "dev/reference"))
    not_generated = {"public.md"}
    names = {*generated, *PAGES} - not_generated
    stale = [name for name in names if generated.get(name) != PAGES.get(name)]
    assert not stale, f"run ops/generate to update {sorted(stale)}"


def test_the_table_of_profiles_says_what_was_not_tested() -> None:
    assert "No profile has been tested with a live account" in PAGES["providers.md"]


@pytest.mark.parametrize(
    ("page", "pattern", "names"),
    [
        (
            "commands.md",
            "## notify {}\n",
            [name for name in cli.commands if not cli.commands[name].hidden],
        ),
        ("configuration.md", "| `{}` |", [row["key"] for row in reference()]),
        ("states.md", "| `{}` |", [*State, *Reason]),
    ],
    ids=["commands", "keys", "states"],
)
def test_a_page_has_an_entry_for_every_name(page: str, pattern: str, names: list[str]) -> None:
    missing = [name for name in names if pattern.format(name) not in PAGES[page]]
    assert missing == [], "run ops/generate"


def test_every_route_and_field_of_the_api_is_documented() -> None:
    document = json.loads((REFERENCE.parent / "openapi.json").read_bytes())
    sections = dict(part.split("\n", 1) for part in PAGES["http.md"].split("\n### ")[1:])
    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            queried = [p["name"] for p in operation.get("parameters", ()) if p["in"] == "query"]
            section = sections[f"{method.upper()} {path}"]
            assert re.findall(r"^\| `(.+?)` \| query ", section, flags=re.M) == queried
            assert ("- Scope: `" in section) == path.startswith("/v1/")
    for name, schema in document["components"]["schemas"].items():
        fields = re.findall(r"^\| `(.+?)` \|", sections[name], flags=re.M)
        assert fields == list(schema.get("properties", ()))
    assert "- Scope: `broadcast` or `read`\n" in sections["GET /v1/broadcasts/{id}"]
    assert "| `topics` | array of string (at most 100 items) |" in sections["NewBroadcast"]


def test_every_public_python_name_is_documented() -> None:
    documented = re.findall(r"^(?:## |\| `)(\w+)", PAGES["python.md"], flags=re.M)
    assert set(notify.__all__) <= set(documented)


def test_every_name_of_the_light_client_is_documented() -> None:
    documented = re.findall(r"^(?:###? |\| `)(\w+)", PAGES["python-client.md"], flags=re.M)
    assert set(notify_client.__all__) <= set(documented)


def test_every_method_of_both_clients_has_a_signature_and_an_explanation() -> None:
    def public(owner: object) -> dict[str, object]:
        return {name: getattr(owner, name) for name in dir(owner) if not name.startswith("_")}

    def explained(page: str) -> set[str]:
        return set(re.findall(r"^### (\w+\.\w+)\n\n```[^`]+```\n\n(?!#|See )", PAGES[page], re.M))

    methods = set()
    with notify_client.Client(key="unused") as client:
        for name, member in public(client).items():
            grouped = {f"{name}.{each}" for each in public(member)}
            methods |= {f"Client.{name}"} if callable(member) else grouped
    assert {"Client.erase_person", "inbox.poll"} <= methods <= explained("python-client.md")
    camel_case = {re.sub(r"_(.)", lambda found: found[1].upper(), name) for name in methods}
    assert explained("js-client.md") == camel_case - {"Client.close"}


def test_the_metrics_are_listed_under_the_names_that_prometheus_sees() -> None:
    listed = set(re.findall(r"^\| `(\w+)` \|", PAGES["metrics.md"], flags=re.M))
    assert listed <= metrics()
    families = {name.removesuffix("_total") for name in listed}
    suffix = re.compile(r"_(total|created|bucket|sum|count)$")
    ours = {suffix.sub("", name) for name in metrics() if name.startswith("notify_")}
    assert ours == families


def test_the_index_links_to_every_page() -> None:
    index = MANUAL.read_text(encoding="utf-8")
    index += PAGES["vendors.md"].replace("](vendors/", "](../reference/vendors/")
    assert [name for name in PAGES if f"](../reference/{name})" not in index] == []
