"""Recipients that stand for something else: an audience, a tenant's endpoints, or a callback.

They are stored, and never change. RFC 2606 reserves the name "invalid", so none is a real address.
"""

from typing import Final

AUDIENCE_RECIPIENT: Final = "broadcast.notify.invalid"
"""The placeholder in a broadcast's ``recipient``."""
ENDPOINT_HOST: Final = "endpoint.notify.invalid"
_ROOT: Final = f"https://{ENDPOINT_HOST}/"


def address_of(tenant: str, endpoint: str = "") -> str:
    """The recipient of a tenant's events, or of the deliveries to one of its endpoints."""
    return f"{_ROOT}{tenant}/{endpoint}" if endpoint else _ROOT + tenant


def read_address(address: str) -> tuple[str, str] | None:
    """Returns the tenant and the endpoint from an endpoint's placeholder URL, or else None."""
    tenant, _, endpoint = address.removeprefix(_ROOT).partition("/")
    return (tenant, endpoint) if address.startswith(_ROOT) and endpoint else None


def callback_host(name: str) -> str:
    """The host that stands for an application in the recipient of its callbacks.

    The worker puts the configured URL in its place, so a retry or a replay follows an application
    that has moved. No host in ``.invalid`` exists (RFC 6761), so a worker that does not know the
    name cannot post the event unsigned.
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
    """Returns a readable name for a placeholder URL, which may be masked.

    None for any other recipient.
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
