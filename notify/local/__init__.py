"""A whole site on this machine: ``notify up`` and the demo.

``servers`` runs a private RabbitMQ and Redis, and ``processes`` runs Notify's own processes between
them and the sandbox. ``application`` plays a user of the HTTP API, and ``viewer`` shows what the
sandbox received. ``up``, ``demo`` and the package ``drills`` build on these.

Touches RabbitMQ and Redis (private ones, or its own virtual host and key prefix on given ones),
loopback ports, child processes and a data directory. Workers never load this package.
"""
