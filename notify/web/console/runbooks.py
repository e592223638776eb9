"""The runbooks as pages, for those who have no shell."""

import re
from itertools import pairwise
from typing import Final

from fastapi import APIRouter, Request, Response

from notify.operations.runbooks import find_runbook
from notify.web.console.access import Viewer
from notify.web.console.pages import render

router = APIRouter()

# Guides and other files are not served, so a link to one becomes its text.
_LINK_ELSEWHERE: Final = re.compile(r"\[([^]]+)\]\(\.\./[^)]+\)")


@router.get("/runbooks/{name}")
def runbook(request: Request, user: Viewer, name: str) -> Response:
    """``name`` may also be that of an alert, a doctor's check or a reason."""
    from markdown_it import MarkdownIt  # Most API processes never show this page.

    path = find_runbook(name)
    title, _, text = path.read_text(encoding="utf-8").removeprefix("# ").partition("\n")
    # This preset has tables, and escapes HTML.
    markdown = MarkdownIt("js-default")
    tokens = markdown.parse(_LINK_ELSEWHERE.sub(r"\1", text))
    for token, following in pairwise(tokens):
        if token.type == "heading_open":  # Links lead to sections, by GitHub's anchors.
            token.attrSet("id", re.sub(r"[^\w -]", "", following.content.lower()).replace(" ", "-"))
    html = markdown.renderer.render(tokens, markdown.options, {})
    return render(request, "runbook.html", title=title, html=html, name=path.stem)
