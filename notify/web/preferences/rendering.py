"""Renders a link's page in its reader's language, with the brand and the security headers."""

import hashlib
from base64 import b64encode
from dataclasses import dataclass
from importlib.resources import files
from typing import Any, Final, Self
from urllib.parse import urlsplit

from fastapi import Request, Response
from fastapi.responses import HTMLResponse
from jinja2 import Environment, PackageLoader
from markupsafe import Markup

from notify.config.links import LinkSettings
from notify.core.directory.person import Person
from notify.core.directory.tenant import Tenant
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
_STYLE: Final = (files(__package__) / "page.css").read_text(encoding="utf-8")
# Black text has the better contrast on a colour whose relative luminance is above this (WCAG 2).
_LIGHT: Final = 0.179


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


@dataclass(frozen=True, kw_only=True, slots=True)
class Branding:
    """The page's name, logo and colour, which were checked when they were stored."""

    name: str | None
    logo_url: str | None
    color: str | None

    @classmethod
    def of(cls, site: LinkSettings, tenant: Tenant | None) -> Self:
        """A tenant's name never appears with the site's logo, nor its logo with the site's name."""
        named = tenant if tenant and (tenant.name or tenant.logo_url) else site
        color = (tenant and tenant.color) or site.color
        return cls(name=named.name, logo_url=named.logo_url, color=color)

    @property
    def style(self) -> str:
        if self.color is None:
            return _STYLE
        text = "#000" if _luminance(self.color) > _LIGHT else "#fff"
        return f"{_STYLE}body {{ --brand: {self.color}; --on-brand: {text}; }}\n"

    @property
    def content_security_policy(self) -> str:
        style = b64encode(hashlib.sha256(self.style.encode()).digest()).decode()
        logo = f" https://{urlsplit(self.logo_url).netloc}" if self.logo_url else ""
        return (
            f"default-src 'none'; style-src 'sha256-{style}'; img-src data:{logo};"
            " form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
        )


def _luminance(color: str) -> float:
    digits = color[1:] if len(color) == 7 else "".join(each * 2 for each in color[1:])
    shares = (each / 255 for each in bytes.fromhex(digits))
    red, green, blue = (v / 12.92 if v <= 0.04045 else ((v + 0.055) / 1.055) ** 2.4 for v in shares)
    return float(0.2126 * red + 0.7152 * green + 0.0722 * blue)
