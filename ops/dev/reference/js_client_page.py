"""The reference of the npm package's client, read from its source files.

The patterns rely on the files' layout, so that building the manual needs no Node. A test compares
the methods on this page with those of the Python client.
"""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from markup import table

_SOURCES: Final = Path(__file__).parents[2] / "client-js/server"
_COMMENT: Final = r"(?:^ */\*\*(?P<comment>(?:(?!\*/).)*)\*/\n)?"
_CLASS: Final = r"^export class (?P<name>\w+)(?: extends (?P<base>\w+))? \{\n(?P<body>.*?)^\}"
_METHOD: Final = r"^  (?:async )?(?P<code>(?P<name>\w+)[<(].*?) \{$"
_PROPERTY: Final = r"^  (?:readonly )?(?P<name>\w+): (?P<type>[^=;\n]+)(?: = \w+)?;$"
_FUNCTION: Final = r"^export function (?P<code>(?P<name>\w+)\(.*?) \{$"
_INTERFACE: Final = r"^(?:export )?(?P<code>interface (?P<name>\w+) .*?^\})"
_ALIAS: Final = r"^export (?P<code>type (?P<name>\w+) =.*?;)$"


def js_client_page() -> Iterator[str]:
    paths = sorted(path for path in _SOURCES.glob("*.ts") if path.name != "schema.ts")
    files = {path.stem: path.read_text(encoding="utf-8") for path in paths}
    source = "\n".join(files.values())
    classes = _find(_CLASS, source)

    calls = list(_section("Client", classes["Client"]))
    for name, group in _find(_PROPERTY, classes["Client"]["body"]).items():
        calls += _section(name, classes[group["type"]])
    for name, function in _find(_FUNCTION, files["callbacks"]).items():
        calls += [f"## {name}", *_entry(function)]

    yield "# TypeScript client reference"
    yield (
        "This page describes what servers import from the npm package `notify-client`;"
        " [its guide](../guides/js-client.md) has examples.\n"
        "[The inbox element](../guides/inbox.md#reference) describes"
        " `notify-client/element` and `notify-client/browser`."
    )
    yield (
        '`Schemas["NAME"]` is the object of that name in the [HTTP reference](http.md), which'
        " also names the scope that each request needs."
    )
    yield from calls
    yield "## Errors"
    errors = _find(_CLASS, files["errors"]).values()
    rows = [(f"`{each['name']}`", f"`{each['base']}`", _comment(each)) for each in errors]
    yield table(("Error", "Subclass of", "Meaning"), rows)
    fields = _find(_PROPERTY, classes["NotifyError"]["body"]).values()
    rows = [(f"`{each['name']}`", f"`{each['type']}`", _comment(each)) for each in fields]
    yield table(("Property", "Type", "Meaning"), rows)
    yield "## Types"
    signatures = [each for each in calls if each.startswith("```")]
    used = set(re.findall(r"\w+", " ".join((files["types"], *signatures))))
    types = _find(_INTERFACE, source) | _find(_ALIAS, source)
    for name in sorted(used & types.keys()):
        yield f"### {name}"
        yield from _entry(types[name])


def _find(pattern: str, source: str) -> dict[str, re.Match[str]]:
    """Returns the declarations that match, with their comments, by name."""
    found = re.finditer(_COMMENT + pattern, source, re.MULTILINE | re.DOTALL)
    return {each["name"]: each for each in found}


def _section(title: str, kind: re.Match[str]) -> Iterator[str]:
    """Describes a class and its methods. Only a class under its own name shows its constructor."""
    methods = _find(_METHOD, kind["body"])
    constructor = methods.pop("constructor")["code"]
    yield f"## {title}"
    if title == kind["name"]:
        yield f"```ts\n{constructor.replace('constructor', f'new {title}')}\n```"
    yield _comment(kind)
    for name, method in methods.items():
        yield f"### {title}.{name}"
        yield from (text.replace("\n  ", "\n") for text in _entry(method))


def _entry(declaration: re.Match[str]) -> Iterator[str]:
    # How a method unpacks its options does not concern the caller.
    code = re.sub(r"\{ (?:[^{}\n]|\{\})* \}: ", "options: ", declaration["code"])
    yield f"```ts\n{code}\n```"
    yield _comment(declaration)
    if schemas := dict.fromkeys(re.findall(r'Schemas\["(\w+)"\]', code)):
        yield "See " + ", ".join(f"[{each}](http.md#{each.lower()})" for each in schemas) + "."


def _comment(declaration: re.Match[str]) -> str:
    return re.sub(r"(?m)^ *\* ?", "", declaration["comment"] or "").strip()
