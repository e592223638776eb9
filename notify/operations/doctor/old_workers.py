"""Checks for workers of an earlier release, which cannot apply conditions and ``channels``."""

from collections.abc import Iterator
from contextlib import suppress

from notify.config import Settings
from notify.errors import ConfigError
from notify.operations.doctor.checks import Finding, fine, note, warning
from notify.operations.old_workers import CONDITIONS, old_worker_hosts
from notify.templates import Templates


def check(settings: Settings) -> Finding:
    """Checks for running workers of an earlier release.

    They are normal during an upgrade, so this warns only if a workflow has conditions.
    """
    if (hosts := old_worker_hosts(settings, CONDITIONS)) is None:
        return note("workers-current", "not looked at: RabbitMQ did not list its connections")
    if not hosts:
        return fine("workers-current", "no worker of an earlier release runs")
    found = f"an earlier release runs on {', '.join(hosts)}, so the API refuses runs with channels"
    if names := ", ".join(_with_conditions(Templates(settings.templates))):
        return warning("workers-current", f"{found}, and these workflows with conditions: {names}")
    return note("workers-current", found)


def _with_conditions(templates: Templates) -> Iterator[str]:
    for name in templates.names():
        with suppress(ConfigError):
            if (workflow := templates.get(name).workflow) and workflow.conditional:
                yield name
