"""How a running process is observed and supervised: logs, metrics, systemd, SIGHUP.

Touches standard error, systemd's notification socket and the metrics port (``prometheus_client``).
"""
