"""The runbooks as pages, for those who have no shell."""

import re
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
    html = MarkdownIt("js-default").render(_LINK_ELSEWHERE.sub(r"\1", text))
    return render(request, "runbook.html", title=title, html=html, name=path.stem)
