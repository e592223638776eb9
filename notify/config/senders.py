"""Lists of the senders that an email may name: of the channel, a provider or an API key."""

from collections.abc import Iterable
from typing import Annotated, Final

from pydantic import AfterValidator

from notify.config.types import Strict
from notify.core.fields.email_fields import Mailbox

ANY_SENDER: Final = "*"


def _check_pattern(pattern: str) -> str:
    if pattern == ANY_SENDER:
        return pattern
    try:
        local = Mailbox.parse(pattern).address.rpartition("@")[0]
    except ValueError:
        local = ""
    if not local or not local.isascii() or ("*" in local and local != "*"):
        raise ValueError(
            'must be like "shop@example.com", "Shop <shop@example.com>", "*@example.com" or "*"'
        )
    return pattern


SenderPatterns = tuple[Annotated[str, AfterValidator(_check_pattern)], ...]


def allows_sender(patterns: Iterable[str], sender: str) -> bool:
    """Whether a pattern matches a valid sender. A pattern with a display name allows no other."""
    # Imported late, so that reading a configuration does not load ``idna``.
    from notify.formats.recipients import canonical

    address, name = Mailbox.parse(sender)
    address = canonical("email", address)
    matching = (address, f"*@{address.rpartition('@')[2]}")
    for pattern in patterns:
        if pattern == ANY_SENDER:
            return True
        allowed = Mailbox.parse(pattern)
        same_name = not (name and allowed.name) or name == allowed.name
        if same_name and canonical("email", allowed.address) in matching:
            return True
    return False


class SenderList(Strict):
    """The senders that an email may name instead of its provider's."""

    allowed: SenderPatterns = ()
    """Addresses such as "shop@example.com", or "*@example.com" for a whole domain.
    "Shop <shop@example.com>" allows no other display name. Without this list, every email has its
    provider's sender."""

    def problem(self, sender: str | None) -> str | None:
        """Returns why an email must not have this sender, or None."""
        if sender is None or allows_sender(self.allowed, sender):
            return None
        return "is not listed in senders.allowed of channels/email.toml"
