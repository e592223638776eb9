"""The HTTP API's reference page, from its OpenAPI description."""

import json
import re
from collections.abc import Iterator, Mapping
from typing import Any

from markup import escaped, table

from notify.web.api import docs

Part = Mapping[str, Any]


def http_page(document: Part) -> Iterator[str]:
    yield "# HTTP routes and fields"
    yield (
        "Send the key as `Authorization: Bearer KEY`, and a body as JSON. [The guide]"
        "(../guides/sending.md) explains keys,\nretries and errors. The"
        " [OpenAPI description](../openapi.json) also has each route's errors."
    )
    sections: dict[str, list[str]] = {}
    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            blocks = _operation(f"{method.upper()} {path}", operation)
            sections.setdefault(operation["tags"][0], []).extend(blocks)
    for name, methods in document["webhooks"].items():
        sections.setdefault("callbacks", []).extend(_operation(name, methods["post"]))
    for tag, section in sections.items():
        yield f"## {tag.capitalize()}"
        yield from section
    yield "## Objects"
    for name, schema in document["components"]["schemas"].items():
        yield f"### {name}"
        yield from _object(schema)


def _operation(title: str, operation: Part) -> Iterator[str]:
    yield f"### {title}"
    yield escaped(operation.get("description", ""))
    scopes = [f"`{scope}`" for each in operation.get("security", ()) for scope in each["ApiKey"]]
    facts = [f"Scope: {' or '.join(scopes)}"] if scopes else []
    if "requestBody" in operation:
        facts.append(f"Body: {_content(operation['requestBody'])}")
    for status, response in operation["responses"].items():
        if status.startswith("2"):
            # FastAPI's placeholder says nothing.
            meaning = _sentence(response).removeprefix("Successful Response")
            facts.append(" ".join(filter(None, (f"{status}:", meaning, _content(response)))))
    yield "\n".join(f"- {fact}" for fact in facts)
    rows = [
        (f"`{each['name']}`", each["in"], _type(each["schema"]), _meaning(each["schema"] | each))
        for each in operation.get("parameters", ())
        if each["in"] != "path" or "description" in each
    ]
    if rows:
        yield table(("Parameter", "In", "Type", "Meaning"), rows)


def _content(message: Part) -> str:
    return " or ".join(_type(each["schema"]) for each in message.get("content", {}).values())


def _object(schema: Part) -> Iterator[str]:
    yield escaped(schema.get("description", ""))
    if "properties" not in schema:
        yield f"Type: {_type(schema)}"
        return
    required = schema.get("required", ())
    rows = [
        (f"`{name}`", _type(field), _meaning(field | {"required": name in required}))
        for name, field in schema["properties"].items()
    ]
    yield table(("Field", "Type", "Meaning"), rows)


def _type(schema: Part) -> str:
    """The words of ``/v1/docs``, with its HTML turned into Markdown."""
    words = re.sub("</?code>", "`", docs._type(schema))
    words = re.sub(r'<a href="#(\w+)">\1</a>', lambda to: f"[{to[1]}](#{to[1].lower()})", words)
    limits = docs._limits(schema)
    return f"{words} ({limits})" if limits else words


def _meaning(field: Part) -> str:
    parts = [_sentence(field)]
    if field.get("required"):
        nullable = {"type": "null"} in field.get("anyOf", ())
        parts.insert(0, "May be null." if nullable else "Required.")
    if field.get("examples"):
        parts.append(f"Example: `{json.dumps(field['examples'][0], ensure_ascii=False)}`.")
    return " ".join(filter(None, parts))


def _sentence(part: Part) -> str:
    return escaped(" ".join(part.get("description", "").split()))
