"""What applications use in their tests, as Notify does in its own.

``FakeClient`` records what an application sends, without any server. ``sandbox`` plays the
providers on loopback ports, with aiosmtpd for email.

Workers never load this package.
"""

from typing import TYPE_CHECKING

from notify.core.lazy_exports import lazy_exports

__all__ = ["FakeClient"]

if TYPE_CHECKING:
    from notify.testing.fake import FakeClient
else:
    # Imported when first used: the sandbox needs no client.
    __getattr__ = lazy_exports(__name__, {"FakeClient": "notify.testing.fake"})
