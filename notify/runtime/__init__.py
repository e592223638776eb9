"""What a long-running process needs, whatever its job is.

``loop`` is the event loop on which a worker's deliveries wait. ``telemetry`` has the logs, metrics,
traces and probes.
"""
