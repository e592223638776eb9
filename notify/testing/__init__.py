"""A fake client, sandbox gateways, private servers and drills: for our tests and those of users.

``FakeClient`` records what an application sends, without any server.

``local`` runs a private RabbitMQ and Redis, ``sandbox`` plays the providers, and ``processes``
runs Notify's own processes between the two. ``application`` plays a user of the HTTP API. ``up``,
``demo`` and ``drill`` build on these four.

Workers never load this package.

Touches RabbitMQ and Redis (private ones, or its own virtual host and key prefix on given ones),
loopback ports, child processes and a data directory. The drill host-loss also makes network
namespaces, and runs a PostgreSQL in one. It uses aiosmtpd and rich.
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
