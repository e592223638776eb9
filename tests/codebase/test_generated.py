"""The files that ``ops/generate`` writes are current.

``test_reference.py`` checks the reference pages.
"""

import json
import re
from runpy import run_path

from tests.support.source_code import ROOT

OPS = ROOT / "ops"


def test_the_openapi_document_is_current():
    document = run_path(str(OPS / "dev/reference/openapi_document.py"))["document"]()
    is_current = document == (OPS / "openapi.json").read_text(encoding="utf-8")
    assert is_current, (
        "The API has changed: run ops/generate, and read the diff of ops/openapi.json."
        " /v1 may gain things, but may not lose, rename or newly require any."
    )


def test_the_dashboards_are_current():
    script = run_path(str(OPS / "dev/dashboards.py"))
    generated = {name: script["text_of"](value) for name, value in script["dashboards"]().items()}
    stored = {path.name: path.read_text(encoding="utf-8") for path in OPS.glob("grafana/*.json")}
    stale = sorted(name for name in generated | stored if generated.get(name) != stored.get(name))
    assert not stale, f"run ops/generate to update {stale}"


def test_the_typescript_types_have_every_path_and_field():
    """This needs no npm. ``interfaces/js_client/test_package.py`` compares the whole file."""
    document = json.loads((OPS / "openapi.json").read_bytes())
    types = (OPS / "client-js/server/schema.ts").read_text(encoding="utf-8")
    advice = "run ops/generate, with npm installed"
    assert re.findall(r'(?m)^    "(/.*)": \{$', types) == list(document["paths"]), advice
    bodies = dict(re.findall(r'(?ms)^ {8}"?([\w-]+)"?: \{$(.*?)^ {8}\}', types))
    for name, schema in document["components"]["schemas"].items():
        fields = re.findall(r'(?m)^ {12}(?:readonly )?"?([\w-]+)"?\??:', bodies.get(name, ""))
        assert fields == list(schema.get("properties", ())), f"{name}: {advice}"


def test_no_field_is_a_union_with_a_map_which_java_cannot_compile():
    schemas = json.loads((OPS / "openapi.json").read_bytes())["components"]["schemas"]
    unions = {
        f"{model}.{name}": {each.get("type") for each in field.get("anyOf", ())} - {"null"}
        for model, schema in schemas.items()
        for name, field in schema.get("properties", {}).items()
    }
    assert [name for name, types in unions.items() if "object" in types and len(types) > 1] == []
