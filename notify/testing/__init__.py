"""Sandbox gateways, private servers, drills and the demo: for our tests and those of users.

``local`` runs a private RabbitMQ and Redis, ``sandbox`` plays the providers, and ``processes``
runs Notify's own processes between the two. ``up``, ``demo`` and ``drill`` build on these three.

Called by the command line (``notify up``, ``notify drill``), by tests and by benchmarks. No worker
imports it.

Touches RabbitMQ and Redis (private ones, or its own virtual host and key prefix on given ones),
loopback ports, child processes and a data directory. It uses aiosmtpd and rich.
"""
