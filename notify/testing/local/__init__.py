"""Private RabbitMQ and Redis servers for a demo, for tests and for development."""

from notify.testing.local.servers import PrivateServers, Servers, servers_from_environment

__all__ = ["PrivateServers", "Servers", "servers_from_environment"]
