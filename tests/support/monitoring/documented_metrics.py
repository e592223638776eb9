"""The metrics that the manual may name."""

from functools import cache

from notify.runtime.telemetry.metrics import (
    ArchiverMetrics,
    BeatMetrics,
    ExporterMetrics,
    WebMetrics,
    WorkerMetrics,
)


@cache
def metrics() -> frozenset[str]:
    """Every name under which Prometheus may see one."""
    kinds = (ArchiverMetrics, BeatMetrics, ExporterMetrics, WebMetrics, WorkerMetrics)
    return frozenset(name for kind in kinds for name in kind().registry._names_to_collectors)
