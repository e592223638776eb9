"""Placeholder recipients, for notifications that have no single real address when they are queued.

Every notification needs a ``recipient``. A broadcast to many people has a fixed placeholder. A
webhook for a tenant (a customer organization) has a URL that names the tenant, and perhaps one of
its endpoints. A callback (a status report to an application) has a URL that names the application.
The worker looks up the real recipients when it handles the notification.

Placeholders are stored, so their form must not change. All use the domain "invalid", which RFC 2606
reserves, so none is a real address.
"""

from typing import Final

AUDIENCE_RECIPIENT: Final = "broadcast.notify.invalid"
"""The placeholder in a broadcast's ``recipient``."""
ENDPOINT_HOST: Final = "endpoint.notify.invalid"
_ROOT: Final = f"https://{ENDPOINT_HOST}/"


def address_of(tenant: str, endpoint: str = "") -> str:
    """Returns the placeholder URL for all of a tenant's endpoints, or for the given one."""
    return f"{_ROOT}{tenant}/{endpoint}" if endpoint else _ROOT + tenant


def read_address(address: str) -> tuple[str, str] | None:
    """Returns the tenant and the endpoint from an endpoint's placeholder URL, or else None."""
    tenant, _, endpoint = address.removeprefix(_ROOT).partition("/")
    return (tenant, endpoint) if address.startswith(_ROOT) and endpoint else None


def callback_host(name: str) -> str:
    """Returns the placeholder host for the callbacks to the application ``name``.

    The worker replaces it with the configured URL at each attempt, so a retry uses the new URL if
    that has changed. A worker whose configuration lacks the application cannot sign the callback,
    and cannot send it unsigned either, because no host in ``.invalid`` exists (RFC 6761).
    """
    return f"{name}.callback.invalid"


def is_audience(recipient: str) -> bool:
    return recipient == AUDIENCE_RECIPIENT


def is_tenants_address(recipient: str, tenant: str) -> bool:
    return recipient == address_of(tenant)


def is_callback_url(url: str) -> bool:
    return callback_host("") in url


def url_reserved_for(url: str) -> str | None:
    """Returns the purpose for which a canonical URL is reserved, or None for an ordinary URL."""
    if is_callback_url(url):
        return "callbacks"
    return "tenants' endpoints" if ENDPOINT_HOST in url else None


def url_in_words(url: str) -> str | None:
    """Returns a readable name for a placeholder URL, or None for any other recipient.

    The URL may have been masked, with asterisks in place of the tenant.
    """
    host, _, path = url.removeprefix("https://").partition("/")
    if not url.startswith("https://"):
        return None
    if host.endswith(callback_host("")):
        return host.removesuffix(callback_host(""))
    if host != ENDPOINT_HOST:
        return None
    tenant, _, endpoint = path.partition("/")
    if not tenant.strip("*"):
        return "a tenant's endpoint"
    return f"the endpoint {endpoint} of {tenant}" if endpoint else f"the endpoints of {tenant}"
