"""Checks for running workers of 0.8 or earlier, which cannot send all that Notify accepts."""

from collections.abc import Iterator
from contextlib import suppress

from notify.broker.connection import REVISION
from notify.config import Settings
from notify.doctor.checks import Finding, fine, note, warning
from notify.errors import ConfigError
from notify.operations.old_workers import CONDITIONS, FINISHED_EMAIL, worker_revisions
from notify.templates import Templates


def check(settings: Settings) -> Finding:
    """Checks for running workers of 0.8 or earlier.

    They are normal during an upgrade, so this warns only if the site uses what they lack.
    """
    if (revisions := worker_revisions(settings)) is None:
        return note("workers-current", "not looked at: RabbitMQ did not list its connections")
    if not (hosts := sorted(host for host, each in revisions.items() if each < REVISION)):
        return fine("workers-current", "no worker of an earlier release runs")
    found = f"an earlier release runs on {', '.join(hosts)}"
    if min(revisions.values()) >= FINISHED_EMAIL:
        return note("workers-current", f"{found}; upgrade it before you use what is new")
    found += ", so the API refuses finished email"
    if min(revisions.values()) < CONDITIONS:
        found += " and runs with channels"
        if names := ", ".join(_with_conditions(Templates(settings.templates))):
            found += f", and these workflows with conditions: {names}"
            return warning("workers-current", found)
    return (warning if settings.smtp.is_on else note)("workers-current", found)


def _with_conditions(templates: Templates) -> Iterator[str]:
    for name in templates.names():
        with suppress(ConfigError):
            if (workflow := templates.get(name).workflow) and workflow.conditional:
                yield name
