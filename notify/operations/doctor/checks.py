"""The table of the doctor's checks, and the findings that they produce."""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime
from enum import IntEnum
from typing import Final


@dataclass(frozen=True, slots=True)
class Check:
    """``name`` identifies the check in JSON, monitoring and runbooks, and never changes.
    ``runbook`` is a file in ops/runbooks, without its suffix. ``impact`` says what happens if
    nobody acts. ``causes`` names the checks whose failure can make this one fail."""

    name: str
    runbook: str
    impact: str
    causes: tuple[str, ...] = ()


class Severity(IntEnum):
    """A ``NOTE`` needs no action: something could not be checked, or is good to know."""

    FINE = 0
    NOTE = 1
    WARNING = 2
    CRITICAL = 3


@dataclass(frozen=True, kw_only=True, slots=True)
class Finding:
    """The result of a check. ``message`` is one line without secrets and personal data.

    A message about one of several things begins with that thing and a colon, so that equal messages
    can be folded: "queue notify.dead: the archiver does not consume it".
    """

    check: Check
    severity: Severity
    message: str

    def to_dict(self) -> dict[str, str]:
        severe = self.severity >= Severity.WARNING
        return {
            "check": self.check.name,
            "severity": self.severity.name.lower(),
            "what": self.message,
            "why": self.check.impact if severe else "",
            "runbook": self.check.runbook if severe else "",
        }


def fine(check: str, message: str) -> Finding:
    return Finding(check=_BY_NAME[check], severity=Severity.FINE, message=message)


def note(check: str, message: str) -> Finding:
    return Finding(check=_BY_NAME[check], severity=Severity.NOTE, message=message)


def warning(check: str, message: str) -> Finding:
    return Finding(check=_BY_NAME[check], severity=Severity.WARNING, message=message)


def critical(check: str, message: str) -> Finding:
    return Finding(check=_BY_NAME[check], severity=Severity.CRITICAL, message=message)


def unless_fine(check: str, findings: Iterable[Finding], message: str) -> list[Finding]:
    """Returns the findings or, if there are none, a fine one with this message."""
    return [*findings] or [fine(check, message)]


def clock_skew(asked: datetime, server_time: datetime, answered: datetime) -> float:
    """Seconds by which a server's clock is at least ahead of ours; negative if it is behind.

    The server read its clock at some moment between ``asked`` and ``answered``.
    """
    if server_time > answered:
        return (server_time - answered).total_seconds()
    return min(0.0, (server_time - asked).total_seconds())


def check_clock(check: str, server: str, skew: float | None, tolerance: float) -> Finding:
    if skew is None:
        return note(check, f"{server} does not say what time it is")
    if abs(skew) > tolerance:
        direction = "ahead of" if skew > 0 else "behind"
        return warning(check, f"{server}'s clock is {abs(skew):.1f} s {direction} this machine's")
    return fine(check, f"{server}'s clock agrees with this machine's within {tolerance:g} s")


def worst(findings: list[Finding]) -> Severity:
    """The highest severity among the findings."""
    return max((finding.severity for finding in findings), default=Severity.FINE)


def causes_first(findings: Iterable[Finding]) -> list[Finding]:
    """Sorts the worst first, except that a possible cause stands before its effects.

    Findings of the same check and severity end up next to each other.
    """
    remaining = sorted(findings, key=lambda each: (-each.severity, ALL_CHECKS.index(each.check)))
    ordered = []
    while remaining:
        finding = remaining[0]
        while found := possible_causes(finding, remaining):
            finding = found[0]
        remaining.remove(finding)
        ordered.append(finding)
    return ordered


def possible_causes(effect: Finding, findings: Iterable[Finding]) -> list[Finding]:
    """Those of the findings that may explain ``effect``."""
    return [
        each
        for each in findings
        if each.check.name in effect.check.causes
        and effect.severity >= Severity.WARNING
        # A stopped unit is only a warning, because another host may do its work.
        and each.severity >= (Severity.WARNING if each.check.name == "units" else Severity.CRITICAL)
    ]


_REDIS_REFUSES: Final = ("redis-answers", "redis-memory", "redis-persistence", "redis-replicas")

ALL_CHECKS: Final = (
    # Configuration.
    Check(
        "config-valid",
        "worker-does-not-start",
        "no process starts with it, or not that of the channel, and a reload is refused",
    ),
    Check(
        "config-templates",
        "template-is-refused",
        "what names such a template is refused when it is published",
    ),
    Check("config-old", "deploy", "some keys of an earlier release no longer have their effect"),
    Check("config-new", "deploy", "what the new version changed in that file is not in use"),
    Check(
        "providers-real",
        "add-a-provider",
        "what is sent to a provider on this machine reaches nobody",
    ),
    Check("metrics-shown", "go-live", "nobody is told when something breaks"),
    Check("logs-level", "go-live", "at DEBUG libraries may write what they send"),
    # This machine.
    Check(
        "secrets-modes",
        "rotate-a-secret",
        "others on this machine can read passwords, or change what is sent",
    ),
    Check(
        "open-files",
        "worker-does-not-start",
        "a worker that has no file left can neither send nor say so",
    ),
    Check(
        "disk",
        "archive-away",
        "an archive that cannot be written stops the archiver, and dead letters wait",
    ),
    Check(
        "units",
        "worker-does-not-start",
        "a unit that does not run delivers nothing, and one that is not enabled misses a reboot",
        causes=(
            "config-valid",
            "rabbitmq-answers",
            "rabbitmq-topology",
            "redis-answers",
            "redis-eviction",
        ),
    ),
    # RabbitMQ.
    Check(
        "rabbitmq-answers",
        "broker-down",
        "without RabbitMQ nothing can be published or delivered",
    ),
    Check(
        "rabbitmq-version",
        "upgrade-rabbitmq",
        "Notify is tested with 3.10 to 4.3; other versions may treat quorum queues differently",
    ),
    Check(
        "rabbitmq-topology",
        "queue-missing",
        "queues with other arguments or policies can lose messages; workers refuse to start",
    ),
    Check(
        "rabbitmq-policies",
        "rabbitmq-policies",
        "such a policy drops messages, or refuses them, behind Notify's back",
    ),
    Check(
        "rabbitmq-alarms",
        "broker-alarm",
        "with an alarm in force RabbitMQ takes no messages from anybody",
    ),
    Check("rabbitmq-room", "broker-alarm", "at its limit RabbitMQ takes no messages from anybody"),
    Check(
        "rabbitmq-feature-flags",
        "upgrade-rabbitmq",
        "the next upgrade of RabbitMQ refuses to start with stable feature flags disabled",
    ),
    Check(
        "rabbitmq-permissions",
        "rabbitmq-policies",
        "a process that lacks a permission stops at its first use; one with too many is a risk",
    ),
    Check(
        "rabbitmq-consumer-timeout",
        "rabbitmq-policies",
        "RabbitMQ closes the channel of a consumer that holds a message for longer",
    ),
    Check(
        "rabbitmq-members",
        "rabbitmq-node-was-killed",
        "a queue without a majority of its members takes and gives nothing",
    ),
    Check(
        "rabbitmq-consumers",
        "no-consumer",
        "what is published to a queue that nothing consumes waits until it expires",
        causes=(*_REDIS_REFUSES, "config-valid", "rabbitmq-members", "archive-answers", "units"),
    ),
    Check(
        "clock-rabbitmq",
        "clock-skew",
        "times in reports, expiry and schedules differ between machines",
    ),
    Check(
        "rabbitmq-cluster",
        "go-live",
        "with fewer than three nodes the loss of one stops everything",
    ),
    Check("rabbitmq-login", "rotate-a-secret", "everybody knows the password of guest"),
    Check(
        "rabbitmq-tls",
        "go-live",
        "recipients and texts would cross the network readable, or to somebody else",
    ),
    # Redis.
    Check(
        "redis-answers",
        "redis-down",
        "without Redis nothing is sent: workers pause, and queues grow",
    ),
    Check(
        "redis-version",
        "redis-down",
        "Notify is tested with Redis 7; before 6.2 commands are missing",
    ),
    Check(
        "redis-eviction",
        "redis-evicts",
        "an evicted record is a notification that may be sent twice, or a schedule that is gone",
    ),
    Check(
        "redis-persistence",
        "redis-persistence",
        "a restart would forget what was sent, and what is scheduled",
    ),
    Check("redis-memory", "redis-memory", "at its limit Redis refuses claims: nothing is sent"),
    Check(
        "redis-replicas",
        "redis-persistence",
        "what no replica has is lost in a failover, and may then be sent twice",
    ),
    Check(
        "redis-records",
        "records-wait",
        "what was sent is not found by its recipient yet, and never if its record is dropped",
        causes=("archive-schema", "rabbitmq-consumers"),
    ),
    Check(
        "redis-keys-lost",
        "ledger-lost-keys",
        "what the lost records said is not known: some notifications may have been sent twice",
    ),
    Check("clock-redis", "clock-skew", "leases and schedules are timed by this clock"),
    Check(
        "redis-login",
        "rotate-a-secret",
        "who can reach it without a password can read and change what was sent to whom",
    ),
    # Delivery.
    Check(
        "providers",
        "provider-down",
        "the channel's other providers get its notifications; without one, they wait",
    ),
    Check(
        "workers-paused",
        "worker-paused",
        "notifications wait in the queue; the worker resumes by itself when the cause is gone",
        causes=(*_REDIS_REFUSES, "providers"),
    ),
    # The archive and the schedules.
    Check(
        "archive-answers",
        "archive-away",
        "without its database the archiver stops, and dead letters wait in RabbitMQ",
        causes=("disk",),
    ),
    Check(
        "archive-schema",
        "archive-away",
        "a program of another version refuses the archive, or lacks what it looks for",
    ),
    Check(
        "archive-backlog",
        "archiver-late",
        "what died is not found in the archive yet, and RabbitMQ's disk fills",
        causes=("archive-schema", "rabbitmq-consumers"),
    ),
    Check(
        "archive-shared",
        "move-to-postgresql",
        "a file of SQLite is this host's alone: other hosts have other letters and schedules",
    ),
    Check(
        "archive-retention",
        "go-live",
        "personal data that is kept without an end, and a database that only grows",
    ),
    Check(
        "beat-leads",
        "beat-without-leader",
        "no schedule is fired while no beat leads",
        causes=(*_REDIS_REFUSES, "rabbitmq-answers", "rabbitmq-alarms", "units"),
    ),
    Check(
        "schedules-lost",
        "schedules",
        "what Redis has lost is fired no more, until somebody brings it back from the copy",
    ),
    Check("schedules-quarantined", "schedule-quarantined", "what is in quarantine is not fired"),
    # The HTTP API and the console.
    Check(
        "api-answers",
        "api-down",
        "applications cannot send through this host, and providers cannot post receipts to it",
        causes=("config-valid", "rabbitmq-answers", "units"),
    ),
    Check("api-keys", "api-key-expires", "every request with an expired key is refused"),
    Check(
        "api-exposed",
        "go-live",
        "strangers can read keys, passwords and recipients, or act as an operator",
    ),
)
_BY_NAME: Final = {check.name: check for check in ALL_CHECKS}
