"""The name, logo and colour of the preference page, and the style sheet that goes with them."""

import hashlib
from base64 import b64encode
from dataclasses import dataclass
from importlib.resources import files
from typing import Final, Self
from urllib.parse import urlsplit

from notify.config.links import LinkSettings
from notify.core.directory.tenant import Tenant

_STYLE: Final = (files(__package__) / "page.css").read_text(encoding="utf-8")
# Black text has the better contrast on a colour whose relative luminance is above this (WCAG 2).
_LIGHT: Final = 0.179


@dataclass(frozen=True, kw_only=True, slots=True)
class Branding:
    """The URL and the colour were checked when they were stored."""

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
