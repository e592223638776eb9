"""The page for a link that no route has answered, such as one that a mail client has cut short."""

from fastapi import Request, Response

from notify.config.links import LINKS_PATH
from notify.web.preferences.rendering import render_page


def error_page(request: Request, status: int) -> Response | None:
    """Returns None unless a recipient reads the response. The inbox's scripts need their JSON."""
    root, _, below = f"{request.scope['path']}//".removeprefix("/").split("/")[:3]
    is_for_script = below == "inbox" and "text/html" not in request.headers.get("accept", "")
    if f"/{root}" != LINKS_PATH or is_for_script:
        return None
    page, outage = "page.html", "unavailable"
    if below.startswith("a"):  # what is left of "acknowledge"
        page, outage = "acknowledge.html", "acknowledge_unavailable"
    problem = "invalid" if status < 500 else outage
    return render_page(page, request, request.app.state.services, status, problem=problem)
