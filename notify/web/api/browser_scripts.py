"""Serves the JavaScript modules of the inbox element, which are also in the npm package."""

import gzip
import hashlib
from functools import cache
from typing import Final, NamedTuple

from fastapi import APIRouter, Request, Response

from notify.config.links import LINKS_PATH
from notify.config.shipped import shipped_config

SCRIPTS: Final = ("inbox.js", "inbox-client.js", "inbox-events.js", "inbox-style.js", "web-push.js")
_HEADERS: Final = {
    # A browser fetches a module with CORS. The code is public.
    "Access-Control-Allow-Origin": "*",
    "Cross-Origin-Resource-Policy": "cross-origin",
    # The modules import each other, so a browser must not keep some of any earlier release.
    "Cache-Control": "no-cache",
    "Vary": "Accept-Encoding",
    "X-Content-Type-Options": "nosniff",
}


class _Script(NamedTuple):
    plain: bytes
    compressed: bytes
    tag: str


@cache
def _read(name: str) -> _Script:
    plain = (shipped_config().parent / "ops/client-js/browser" / name).read_bytes()
    return _Script(
        plain, gzip.compress(plain, mtime=0), f'"{hashlib.sha256(plain).hexdigest()[:32]}"'
    )


def serve_script(request: Request) -> Response:
    script = _read(request.scope["path"].rpartition("/")[2])
    headers = {**_HEADERS, "ETag": f"W/{script.tag}"}
    if script.tag in request.headers.get("if-none-match", ""):
        return Response(status_code=304, headers=headers)
    body = script.plain
    if "gzip" in map(str.strip, request.headers.get("accept-encoding", "").split(",")):
        body, headers["Content-Encoding"] = script.compressed, "gzip"
    return Response(body, headers=headers, media_type="text/javascript")


router = APIRouter(prefix=LINKS_PATH, include_in_schema=False)
for _name in SCRIPTS:
    router.add_api_route(f"/{_name}", serve_script, methods=["GET", "HEAD"])
