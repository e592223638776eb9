"""``[receipts]`` in ``notify.toml``: where providers send receipts, and the tokens in those URLs.

A token is an HMAC of what its holder may speak of: one generation of one notification, or all
notifications of one provider, or of one tenant's account there. So it is checked without a lookup,
and whoever sees the URL of one notification can forge no receipt for another.
"""

import hmac
from dataclasses import dataclass, field
from typing import NamedTuple, Self

from pydantic import SecretStr, model_validator

from notify.config.types import BaseUrl, RandomSecret, Strict
from notify.errors import FieldProblem


class ReceiptScope(NamedTuple):
    """The notifications for which a receipt token is valid; without an id, all of the
    provider's."""

    channel: str
    provider: str
    id: str = ""
    generation: str = ""
    tenant: str = ""
    """Set for an account with secrets, with which the vendor signs."""

    def token(self, secret: SecretStr) -> str:
        """Returns the token that authenticates this scope's receipts: 128 bits, in hexadecimal."""
        text = "\n".join(self if self.tenant else self[:-1]).encode(errors="replace")
        return hmac.digest(secret.get_secret_value().encode(), text, "sha256")[:16].hex()


@dataclass(frozen=True, kw_only=True, slots=True)
class ReceiptAddress:
    """What a provider is given, so that its receipts find their way back.

    ``url`` is None at a site that takes only bounces by mail.
    """

    generation: str
    token: str = field(repr=False)
    url: str | None = field(repr=False)


class ReceiptSettings(Strict):
    """Delivery receipts. Without these keys no provider is asked for any, and none is taken."""

    url: BaseUrl | None = None
    """The public URL of the path /receipts of "notify api", such as
    https://notify.example.com/receipts. Bounce emails do not need it."""
    secret_file: RandomSecret | None = None
    """A random secret, identical on all hosts, from which the secret part of each receipt URL is
    derived."""
    previous_secret_file: RandomSecret | None = None
    """The previous secret, during a rotation. Receipt URLs derived from it are still accepted."""

    @model_validator(mode="after")
    def _check(self) -> Self:
        if self.secret_file is None and (self.url or self.previous_secret_file):
            raise FieldProblem("secret_file", "is required, or anybody could send receipts")
        return self

    def address(self, scope: ReceiptScope) -> ReceiptAddress | None:
        """Returns where receipts of this scope go, or None if the site takes none."""
        if self.secret_file is None:
            return None
        token = scope.token(self.secret_file)
        # No character of an id needs escaping, so a vendor cannot sign another spelling of it.
        pairs = [f"id={scope.id}&generation={scope.generation}"] if scope.id else []
        pairs += [f"tenant={scope.tenant}"] if scope.tenant else []
        query = f"?{'&'.join(pairs)}" if pairs else ""
        url = self.url and f"{self.url}/{scope.provider}/{token}{query}"
        return ReceiptAddress(generation=scope.generation, token=token, url=url)

    def allows(self, scope: ReceiptScope, token: str) -> bool:
        """Returns whether the token was made for this scope. Both may come from a stranger."""
        secrets = filter(None, (self.secret_file, self.previous_secret_file))
        return token.isascii() and any(
            hmac.compare_digest(scope.token(secret), token) for secret in secrets
        )
