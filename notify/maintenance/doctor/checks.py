"""The table of the doctor's checks, and the findings that they produce."""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime
from enum import IntEnum
from typing import Final


@dataclass(frozen=True, slots=True)
class Check:
    """One of the doctor's checks.

    ``name`` identifies the check in JSON, monitoring and runbooks, and never changes. ``runbook``
    is a file in ops/runbooks, without its suffix. ``impact`` says what happens if nobody acts.
    ``causes`` names the checks whose failure can make this one fail.
    """

    name: str
    runbook: str
    impact: str
    causes: tuple[str, ...] = ()


class Severity(IntEnum):
    """How serious a finding is.

    A ``NOTE`` needs no action: something could not be checked, or is good to know.
    """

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
        return note(check, f"{server} does not report its time")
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
        and each.severity
        >= (Severity.WARNING if each.check.name in _MILD_CAUSES else Severity.CRITICAL)
    ]


# These are only warnings, because another host may do a stopped unit's work, and sending continues
# after a loss of keys. They can still cause a critical finding.
_MILD_CAUSES: Final = ("units", "redis-keys-lost")
_REDIS_REFUSES: Final = ("redis-answers", "redis-memory", "redis-persistence", "redis-replicas")

ALL_CHECKS: Final = (
    # Configuration.
    Check(
        "config-valid",
        "process-down",
        "no process starts (or only that channel stops), and a reload is rejected",
    ),
    Check(
        "config-templates",
        "template-is-refused",
        "sending with an invalid template fails",
    ),
    Check(
        "config-old",
        "maintenance",
        "the configuration still works, but has keys that the reference does not explain",
    ),
    Check(
        "data-converted", "maintenance", "their unfinished batches and some queued messages wait"
    ),
    Check("config-new", "maintenance", "the new version's changes to that file are not in effect"),
    Check(
        "providers-real",
        "provider-down",
        "notifications sent to a provider on this machine reach nobody",
    ),
    Check(
        "providers-rate",
        "provider-down",
        "urgent SMS can expire in the vendor's queue, behind a campaign",
    ),
    Check("allowlist", "not-delivered", "notifications to all other recipients are skipped"),
    Check("flood-limit", "provider-down", "an application in a loop can flood a recipient"),
    Check("metrics-shown", "set-up-alerts", "no alert fires when something breaks"),
    Check("logs-level", "maintenance", "at DEBUG, libraries may log the content that they send"),
    # This machine.
    Check(
        "libcurl",
        "provider-down",
        "notifications for a provider that uses HTTP/2 fail, or get unknown outcomes needlessly",
    ),
    Check(
        "secrets-modes",
        "rotate-a-secret",
        "other users of this machine can read passwords or change notifications",
    ),
    Check("time-zones", "schedules", "local times are wrong where a zone's rules have changed"),
    Check("audit-log", "maintenance", "nobody can tell who has sent or changed something"),
    Check(
        "open-files",
        "process-down",
        "a worker that runs out of file descriptors can neither send nor report the error",
    ),
    Check(
        "disk",
        "archive-away",
        "a full disk stops the archiver: dead letters, receipts and callbacks wait, and records"
        " can be dropped",
    ),
    Check(
        "units",
        "process-down",
        "a stopped unit does no work, and a disabled unit does not start after a reboot",
        causes=(
            "config-valid",
            "rabbitmq-answers",
            "rabbitmq-queues",
            "rabbitmq-topology",
            "redis-answers",
            "redis-eviction",
            "archive-answers",
        ),
    ),
    # RabbitMQ.
    Check(
        "rabbitmq-answers",
        "broker-down",
        "without RabbitMQ nothing can be published or delivered. After a full disk, it can refuse"
        " connections or logins until you restart RabbitMQ",
        causes=("disk",),
    ),
    Check(
        "rabbitmq-queues",
        "broker-down",
        "a queue that is down neither accepts nor delivers messages, and does not recover by"
        " itself",
        causes=("disk",),
    ),
    Check(
        "rabbitmq-version",
        "maintenance",
        "Notify is tested with 3.10 to 4.3; other versions may treat quorum queues differently",
    ),
    Check(
        "rabbitmq-topology",
        "queue-missing",
        "queues with other arguments or policies can lose messages; workers refuse to start",
    ),
    Check(
        "rabbitmq-policies",
        "queue-missing",
        "such a policy drops or rejects messages without Notify's knowledge",
    ),
    Check(
        "rabbitmq-alarms",
        "broker-down",
        "during an alarm, RabbitMQ blocks all publishers",
        causes=("disk",),
    ),
    Check(
        "rabbitmq-room",
        "broker-down",
        "at its limit, RabbitMQ blocks all publishers",
        causes=("rabbitmq-alarms",),
    ),
    Check(
        "rabbitmq-feature-flags",
        "maintenance",
        "the next upgrade of RabbitMQ refuses to start with stable feature flags disabled",
    ),
    Check(
        "rabbitmq-permissions",
        "queue-missing",
        "a process that lacks a permission stops at its first use; one with too many is a risk",
    ),
    Check(
        "rabbitmq-consumer-timeout",
        "queue-missing",
        "RabbitMQ closes the channel of a consumer that holds a message for longer",
    ),
    Check(
        "rabbitmq-members",
        "broker-down",
        "a queue without a majority of its members neither accepts nor delivers messages",
        causes=("rabbitmq-queues",),
    ),
    Check(
        "rabbitmq-consumers",
        "process-down",
        "messages in a queue without a consumer wait until they expire",
        causes=(
            *_REDIS_REFUSES,
            "config-valid",
            "rabbitmq-members",
            "archive-answers",
            "archive-same",
            "archive-writes",
            "units",
            "rabbitmq-queues",
            "rabbitmq-topology",
            "rabbitmq-alarms",
        ),
    ),
    Check(
        "clock-rabbitmq",
        "hosts-disagree",
        "times in reports, expiry and schedules differ between machines",
    ),
    Check(
        "rabbitmq-cluster",
        "maintenance",
        "with fewer than three nodes the loss of one stops everything",
    ),
    Check("rabbitmq-login", "rotate-a-secret", "the password of guest is publicly known"),
    Check(
        "rabbitmq-tls",
        "maintenance",
        "recipients and content could be read or intercepted on the network",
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
        "redis-memory",
        "an evicted key can cause a duplicate notification or a lost schedule",
    ),
    Check(
        "redis-persistence",
        "redis-down",
        "a Redis restart would lose the ledger and the schedules",
        causes=("disk",),
    ),
    Check("redis-memory", "redis-memory", "at its limit, Redis rejects claims and nothing is sent"),
    Check(
        "redis-replicas",
        "redis-down",
        "unreplicated claims are lost in a failover, which can cause duplicates",
    ),
    Check(
        "ledger-shards",
        "redis-down",
        "while a shard of the ledger is down, its share of the notifications waits",
    ),
    Check(
        "redis-records",
        "archive-away",
        "sent notifications cannot be found by recipient yet, and never if their records are"
        " dropped",
        causes=("archive-writes", "archive-schema", "rabbitmq-consumers", "archive-answers"),
    ),
    Check(
        "redis-keys-lost",
        "redis-restore",
        "ledger entries were lost, so some notifications may have been sent twice",
        causes=("redis-eviction", "restore-hold"),
    ),
    Check("clock-redis", "hosts-disagree", "leases and schedules are timed by this clock"),
    Check(
        "redis-login",
        "rotate-a-secret",
        "anyone who can reach Redis can read and change the ledger and the schedules",
    ),
    # Delivery.
    Check(
        "providers",
        "provider-down",
        "the channel's other providers get its notifications; without one, they wait or fail",
    ),
    Check(
        "workers-paused",
        "provider-down",
        "notifications wait in the queue; the worker resumes automatically when the cause is fixed",
        causes=(
            *_REDIS_REFUSES,
            "providers",
            "rabbitmq-alarms",
            "rabbitmq-queues",
            "rabbitmq-topology",
            "ledger-shards",
            "restore-hold",
            "consent-restored",
        ),
    ),
    # The archive and the schedules.
    Check(
        "archive-answers",
        "archive-away",
        "the archiver stops: dead letters, receipts and callbacks wait, and records can be dropped",
        causes=("disk",),
    ),
    Check(
        "archive-writes",
        "archive-away",
        "the archiver stops, and inbox items cannot be marked as read",
        causes=("disk",),
    ),
    Check(
        "archive-schema",
        "archive-away",
        "a different version of Notify rejects the archive, or finds data missing",
    ),
    Check(
        "archive-backlog",
        "archive-away",
        "recent dead letters are not in the archive yet, and they use RabbitMQ's disk",
        causes=("archive-writes", "archive-schema", "rabbitmq-consumers", "archive-answers"),
    ),
    Check(
        "archive-compaction",
        "redis-memory",
        "Redis keeps the full entries of these channels, which take five times the memory",
    ),
    Check(
        "consent-restored",
        "redis-restore",
        "notifications that are not urgent wait, or go to people who have opted out",
        causes=(
            "archive-answers",
            "archive-writes",
            "archive-schema",
            "archive-same",
            "units",
            "restore-hold",
        ),
    ),
    Check(
        "restore-hold",
        "redis-restore",
        "notifications wait, or those that were sent since the snapshot are sent again",
        causes=("archive-answers", "archive-writes", "archive-schema", "archive-same"),
    ),
    Check(
        "archive-restored",
        "restore-from-backup",
        "erased data is back, cursors skip changes, and a loss of Redis would lead to duplicates",
        causes=("archive-same",),
    ),
    Check("workers-concurrency", "sending-late", "notifications wait longer than they need to"),
    Check(
        "queues-recreated",
        "restore-from-backup",
        "what waited in these queues is never sent, and is not reported as lost yet",
        causes=("rabbitmq-topology",),
    ),
    Check(
        "possibly-lost",
        "queue-missing",
        "they stay queued, and are never sent",
        causes=("rabbitmq-topology", "queues-recreated"),
    ),
    Check(
        "consent-backlog",
        "archive-away",
        "these changes would be lost with Redis, and they use its memory",
        causes=("archive-answers", "archive-writes", "archive-schema", "archive-same", "units"),
    ),
    Check(
        "tenant-senders",
        "not-delivered",
        "the runs of these tenants send no email, unless they name another sender",
    ),
    Check("endpoints-key", "rotate-a-secret", "deliveries to these endpoints become dead letters"),
    Check("accounts", "rotate-a-secret", "the messages of these tenants wait, and then fail"),
    Check(
        "archive-same",
        "hosts-disagree",
        "records, dead letters and inbox items that one process stores are missing for the others",
    ),
    Check(
        "archive-shared",
        "maintenance",
        "a SQLite archive is local to this host, so other hosts do not share its data",
    ),
    Check(
        "archive-retention",
        "maintenance",
        "personal data is kept indefinitely, and the database keeps growing",
    ),
    Check(
        "beat-leads",
        "process-down",
        "no schedule fires while no beat is the leader",
        causes=(
            *_REDIS_REFUSES,
            "rabbitmq-answers",
            "rabbitmq-alarms",
            "units",
            "rabbitmq-queues",
            "rabbitmq-topology",
            "restore-hold",
            "consent-restored",
        ),
    ),
    Check(
        "schedules-lost",
        "redis-restore",
        "lost schedules do not fire until they are restored from the backup copy",
        causes=("redis-eviction", "restore-hold", "redis-keys-lost"),
    ),
    Check("schedules-ahead", "hosts-disagree", "a schedule fires nothing before its position"),
    Check("schedules-quarantined", "schedules", "quarantined schedules do not fire"),
    # The exporter.
    Check(
        "exporter-polls",
        "process-down",
        "the alerts for queues, heartbeats, RabbitMQ and Redis have no data",
        causes=(*_REDIS_REFUSES, "units"),
    ),
    # The HTTP API and the console.
    Check(
        "api-answers",
        "process-down",
        "applications cannot send through this host, and providers cannot post receipts to it",
        causes=(
            "config-valid",
            "rabbitmq-answers",
            "units",
            "rabbitmq-alarms",
            "rabbitmq-queues",
            "rabbitmq-topology",
        ),
    ),
    Check("api-keys", "rotate-a-secret", "every request with an expired key is refused"),
    Check("smtp-certificate", "api-errors", "programs that check it cannot submit email"),
    Check(
        "api-exposed",
        "maintenance",
        "others on the network can read keys, passwords and recipients, or act as an operator",
    ),
)
_BY_NAME: Final = {check.name: check for check in ALL_CHECKS}
