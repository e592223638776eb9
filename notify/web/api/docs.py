"""The OpenAPI document: as JSON, and as one page without scripts or other resources."""

import json
import re
from collections.abc import Mapping
from functools import cache
from typing import Any, Final

from fastapi import APIRouter, FastAPI, Request
from fastapi.responses import HTMLResponse, JSONResponse, RedirectResponse
from jinja2 import Environment, PackageLoader
from markupsafe import Markup

from notify.config.types import is_loopback
from notify.web.api.prefix import PREFIX_HEADER, path_prefix

router = APIRouter(include_in_schema=False)

_HEADERS: Final = {
    "Content-Security-Policy": "default-src 'none'; style-src 'unsafe-inline'; img-src data:"
}
_LIMITS: Final = {
    "minimum": "at least {}",
    "maximum": "at most {}",
    "maxLength": "at most {} characters",
    "maxItems": "at most {} items",
    "maxProperties": "at most {} entries",
}
_HOST: Final = re.compile(r"[\w.:\[\]-]+", re.ASCII)
_OWN_URL: Final = "https://notify.invalid"
Schema = Mapping[str, Any]


@router.api_route("/v1/openapi.json", methods=["GET", "HEAD"])
def show_document(request: Request) -> JSONResponse:
    document = request.app.openapi()
    server = document["servers"][0] | {"url": path_prefix(request) or "/"}
    return JSONResponse(document | {"servers": [server]}, headers={"Vary": PREFIX_HEADER})


@router.get("/v1/docs")
def show_reference(request: Request) -> HTMLResponse:
    """Only this machine reaches the API without the proxy that adds TLS."""
    host = request.url.netloc if _HOST.fullmatch(request.url.netloc) else "HOST"
    scheme = "http" if is_loopback(request.url.hostname or "") else "https"
    page = _page(request.app).replace(_OWN_URL, f"{scheme}://{host}{path_prefix(request)}")
    return HTMLResponse(page, headers=_HEADERS | {"Vary": PREFIX_HEADER})


@router.get("/")
@router.get("/docs")
@router.get("/v1/docs/")
def find_reference(request: Request) -> RedirectResponse:
    """The location is relative, so that it works behind any proxy."""
    return RedirectResponse("../docs" if request.scope["path"].startswith("/v1") else "v1/docs")


@cache
def _page(app: FastAPI) -> str:
    from markdown_it import MarkdownIt  # Most API processes never show this page.

    markdown = MarkdownIt("commonmark", {"html": False})
    environment = Environment(loader=PackageLoader("notify.web.api", "."), autoescape=True)
    environment.filters |= {
        "markdown": lambda text: Markup(markdown.render(text or "")),
        "type": _type,
        "limits": _limits,
        "example": lambda value: json.dumps(value, indent=2),
    }
    document = app.openapi()
    sections: dict[str, list[Schema]] = {}
    for path, methods in (document["paths"] | document["webhooks"]).items():
        for method, operation in methods.items():
            name = f"{method.upper()} {path}" if path in document["paths"] else path
            first = re.split(r"\.(?:\s|$)", operation["description"])[0]
            listed = sections.setdefault(operation["tags"][0], [])
            listed.append(operation | {"name": name, "brief": Markup(markdown.renderInline(first))})
    page = environment.get_template("docs.html")
    return page.render(document=document, sections=sections, url=_OWN_URL)


def _alternatives(schema: Schema) -> list[Schema]:
    return [each for each in schema.get("anyOf", [schema]) if each.get("type") != "null"]


def _type(schema: Schema) -> Markup:
    """Describes a type in words, with links to named schemas."""
    if "anyOf" in schema:
        return Markup(" or ").join(map(_type, _alternatives(schema)))
    if "allOf" in schema:
        return Markup(" and ").join(map(_type, schema["allOf"]))
    if "$ref" in schema:
        return Markup('<a href="#{0}">{0}</a>').format(schema["$ref"].rpartition("/")[2])
    if values := schema.get("enum", [schema["const"]] if "const" in schema else []):
        return Markup(", ").join(Markup("<code>{}</code>").format(each) for each in values)
    if schema.get("type") == "array":
        return Markup("array of ") + _type(schema.get("items", {}))
    if isinstance(values := schema.get("additionalProperties"), dict):
        return Markup("map of ") + _type(values)
    return Markup.escape(schema.get("format") or schema.get("type", "any JSON"))


def _limits(schema: Schema) -> str:
    found = [
        words.format(int(each[key]))
        for each in _alternatives(schema)
        for key, words in _LIMITS.items()
        if key in each
    ]
    if "default" in schema:
        found.append(f"default {json.dumps(schema['default'])}")
    return ", ".join(found)
