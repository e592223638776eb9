"""Renders a link's page in its reader's language, with the brand and the security headers."""

from typing import Any, Final

from fastapi import Request, Response
from fastapi.responses import HTMLResponse
from jinja2 import Environment, PackageLoader
from markupsafe import Markup

from notify.core.directory.person import Person
from notify.core.directory.tenant import Tenant
from notify.web.preferences.branding import Branding
from notify.web.preferences.translation import translate
from notify.web.services import Services

HEADERS: Final = {
    # The URL is a secret.
    "Cache-Control": "no-store",
    "Referrer-Policy": "no-referrer",
    "X-Robots-Tag": "noindex",
    "X-Content-Type-Options": "nosniff",
}
_PAGES: Final = Environment(
    loader=PackageLoader(__package__, "."), autoescape=True, trim_blocks=True, lstrip_blocks=True
)


def render_page(
    name: str,
    request: Request,
    services: Services,
    status: int,
    person: Person | None = None,
    tenant: Tenant | None = None,
    **values: Any,
) -> Response:
    translation = translate(
        services.settings.links.page,
        person.language if person else None,
        request.headers.get("accept-language", ""),
    )
    page = _PAGES.get_template(name)
    brand = Branding.of(services.settings.links, tenant)
    values |= {"translation": translation, "texts": translation.texts}
    text = page.render(brand=brand, style=Markup(brand.style), **values)
    policy = {"Content-Security-Policy": brand.content_security_policy}
    return HTMLResponse(text, status, HEADERS | policy)
