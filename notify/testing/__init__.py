"""What applications use in their tests, as Notify does in its own.

``FakeClient`` records what an application sends, without any server. ``sandbox`` plays the
providers on loopback ports, with aiosmtpd for email.

Workers never load this package.
"""

from typing import TYPE_CHECKING, Any

__all__ = ["FakeClient"]

if TYPE_CHECKING:
    from notify.testing.fake import FakeClient
else:
    # Imported when first used: the sandbox needs no client.
    def __getattr__(name: str) -> Any:
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from notify.testing.fake import FakeClient

        return FakeClient
