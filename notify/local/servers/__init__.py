"""Private RabbitMQ and Redis servers for a demo, for tests and for development."""

from notify.local.servers.private import PrivateServers, Servers, servers_from_environment

__all__ = ["PrivateServers", "Servers", "servers_from_environment"]
