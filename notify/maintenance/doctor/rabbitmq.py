"""Checks of RabbitMQ. ``gather`` asks the server; the checks are pure functions of its answers."""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final
from urllib.parse import quote, unquote, urlsplit

from notify.config import BrokerSettings, Settings
from notify.config.types import is_loopback
from notify.errors import BrokerUnavailable, BrokerUntrusted, LedgerUnavailable
from notify.lookup.queues import DOWN_REMEDY, describe_down, paused_queues
from notify.maintenance.doctor.checks import (
    Finding,
    check_clock,
    clock_skew,
    critical,
    fine,
    note,
    unless_fine,
    warning,
)
from notify.stores import Stores, provision
from notify.stores.broker import reach
from notify.stores.broker.management import Management, is_down
from notify.stores.broker.queues import consumers
from notify.stores.broker.topology import (
    ARCHIVER_QUEUES,
    CONTENT,
    Topology,
    archiver_queues,
    work_queue,
)
from notify.worker.stopping import GRACE

_OLDEST: Final = (3, 10)
_NEWEST: Final = (4, 3)
# These require the permission "configure" for a passive declaration.
_EXCLUDED: Final = ((4, 2, 6), (4, 3, 0))
_GIB: Final = 1024**3
_WARN_USAGE: Final = 0.8
# No policy may set these on our queues: each drops messages or refuses them.
_HARMFUL_POLICY_KEYS: Final = (
    "expires",
    "message-ttl",
    "max-length",
    "max-length-bytes",
    "max-age",
)
_DEFAULT_CONSUMER_TIMEOUT: Final = 1800.0
_CLOCK_TOLERANCE: Final = 5.0
# A worker holds a message for at most this long while it waits for a provider.
_RESERVATION_SECONDS: Final = 5.0


@dataclass(frozen=True, kw_only=True, slots=True)
class RabbitFacts:
    """The answers of the management API; None where our user may not see something."""

    version: tuple[int, ...]
    differences: Sequence[str]
    alarms: Sequence[str]
    nodes: Sequence[Mapping[str, Any]]
    queues: Sequence[Mapping[str, Any]]
    topology: Topology
    flags: Sequence[Mapping[str, Any]] | None
    permissions: Mapping[str, str] | None
    user: str
    hosts: Sequence[str]
    """Remote hosts that are reached without TLS."""
    longest_hold: float
    """Seconds for which a worker may keep a message unacknowledged."""
    skew: float | None
    """Seconds by which its clock is ahead of this one."""
    consumers: Mapping[str, int]
    """The number of consumers of each queue that needs one."""
    paused: Mapping[str, str] | None
    """Why a worker has paused, by queue; None if Redis, which knows that, does not answer."""
    untrusted: Sequence[str] = ()
    """An error for each AMQP URL whose certificate is not accepted."""
    stopped: Collection[str] = ()
    """The queues that are down, although they are listed as running."""


def gather(settings: Settings) -> RabbitFacts:
    """Collects the facts about RabbitMQ.

    Raises ``BrokerUnavailable`` and ``ManagementUnavailable``.
    """
    broker = settings.broker
    answering = reach(broker)
    plan = provision.wanted(settings)
    urls = [urlsplit(url) for url in broker.urls]
    user = unquote(urls[0].username or "guest")
    plaintext_hosts = {url.hostname or "" for url in urls if url.scheme != "amqps"}
    sends = [channel.send for channel in settings.channels.values()]
    longest_send = max((max(send.deadline + GRACE, send.lease) for send in sends), default=0.0)
    paused = None
    with suppress(LedgerUnavailable), Stores(settings) as stores:
        paused = paused_queues(settings, stores.ledger)
    consumed = {
        *archiver_queues(
            settings.queues(), replies=settings.forwards_replies, content=settings.keeps_content
        ),
        *(work_queue(channel, each) for channel, each in settings.queues()),
    }
    with closing(Management(settings.broker)) as api:
        # The clock comes first, because the other requests are slow.
        asked, server_time, answered = datetime.now(UTC), api.clock(), datetime.now(UTC)
        queues = api.ask("/queues/{vhost}") or []
        counts = {q["name"]: q.get("consumers") or 0 for q in queues if q["name"] in consumed}
        # Those counts are seconds old. The queues know the present ones, if they have a leader.
        with suppress(BrokerUnavailable):
            counts = consumers(answering, [*counts])
        return RabbitFacts(
            version=api.version(),
            differences=api.differences(plan),
            alarms=api.alarms(),
            nodes=api.ask("/nodes") or [],
            queues=queues,
            topology=plan,
            flags=api.ask("/feature-flags"),
            permissions=api.ask(f"/permissions/{{vhost}}/{quote(user, safe='')}"),
            user=user,
            hosts=sorted(host for host in plaintext_hosts if not is_loopback(host)),
            untrusted=list(certificate_errors(broker)),
            longest_hold=_RESERVATION_SECONDS + longest_send + 2 * broker.confirm_timeout,
            skew=None if server_time is None else clock_skew(asked, server_time, answered),
            consumers=counts,
            stopped=api.stopped(counts),
            paused=paused,
        )


def certificate_errors(broker: BrokerSettings) -> Iterator[str]:
    """Tries every TLS URL. Clients skip a bad one unnoticed, until the others are down."""
    for url in broker.urls:
        if urlsplit(url).scheme == "amqps":
            try:
                reach(broker.model_copy(update={"urls": (url,)}))
            except BrokerUntrusted as error:
                yield str(error)
            except BrokerUnavailable:
                continue


def check(facts: RabbitFacts) -> Iterator[Finding]:
    version = f"RabbitMQ {'.'.join(map(str, facts.version))}"
    if facts.version[:2] < _OLDEST:
        yield critical("rabbitmq-version", f"{version} is older than 3.10")
    elif facts.version[:3] in _EXCLUDED:
        yield critical(
            "rabbitmq-version",
            f"{version} does not let notify-worker count the delay queues or notify.dead;"
            " upgrade to a later patch release",
        )
    elif facts.version[:2] > _NEWEST:
        yield warning("rabbitmq-version", f"{version} is newer than what Notify was tested with")
    else:
        yield fine("rabbitmq-version", version)
    yield _check_running(facts)
    different = [critical("rabbitmq-topology", line) for line in facts.differences]
    existing = {each["name"] for each in facts.queues}
    if different and any(each.name not in existing for each in facts.topology.queues):
        remedy = "queues are missing, with their messages; run: notify queues declare"
        different.append(critical("rabbitmq-topology", remedy))
    as_wanted = f"{len(facts.topology.queues)} queues match the expected topology"
    yield from unless_fine("rabbitmq-topology", different, as_wanted)
    harmless = "no policy drops or refuses messages"
    yield from unless_fine("rabbitmq-policies", _check_policies(facts), harmless)
    alarms = (critical("rabbitmq-alarms", alarm) for alarm in facts.alarms)
    yield from unless_fine("rabbitmq-alarms", alarms, "no alarm is active")
    running = [node for node in facts.nodes if node.get("running")]
    shortages = (
        warning("rabbitmq-room", line) for node in running for line in _resource_shortages(node)
    )
    yield from unless_fine(
        "rabbitmq-room", shortages, "memory, disk and file descriptors have headroom"
    )
    yield from _check_feature_flags(facts)
    yield from _check_permissions(facts)
    short = f"no message is held for longer than {facts.longest_hold:g} s"
    yield from unless_fine("rabbitmq-consumer-timeout", _check_consumer_timeout(facts), short)
    complete = "every queue has all its members"
    yield from unless_fine("rabbitmq-members", _check_members(facts), complete)
    consumed = "every queue has its worker, and the archiver runs"
    yield from unless_fine("rabbitmq-consumers", _check_consumers(facts), consumed)
    if facts.paused is not None:
        yield from unless_fine(
            "workers-paused", _check_pauses(facts.paused, facts), "no worker is paused"
        )
    yield check_clock("clock-rabbitmq", "RabbitMQ", facts.skew, _CLOCK_TOLERANCE)
    for line in facts.untrusted:
        yield critical("rabbitmq-tls", line)


def check_go_live(facts: RabbitFacts) -> Iterator[Finding]:
    running = [node for node in facts.nodes if node.get("running")]
    message = f"{len(running)} of {len(facts.nodes)} nodes run"
    enough = len(running) >= 3 and len(facts.nodes) % 2 == 1
    yield (
        fine("rabbitmq-cluster", message)
        if enough
        else warning("rabbitmq-cluster", f"{message}; have 3 or 5")
    )
    yield (
        critical("rabbitmq-login", "Notify logs in as guest")
        if facts.user == "guest"
        else fine("rabbitmq-login", "Notify logs in as its own user")
    )
    yield (
        warning("rabbitmq-tls", f"no TLS to {', '.join(facts.hosts)}: use amqps://")
        if facts.hosts
        else fine("rabbitmq-tls", "connections are encrypted, or stay on this machine")
    )


def _check_running(facts: RabbitFacts) -> Finding:
    down = [each["name"] for each in facts.queues if is_down(each) or each["name"] in facts.stopped]
    if not down:
        return fine("rabbitmq-queues", "no queue is down")
    stopped = sorted(node["name"] for node in facts.nodes if not node.get("running"))
    remedy = f"start RabbitMQ on {', '.join(stopped)}" if stopped else DOWN_REMEDY
    return critical("rabbitmq-queues", f"{describe_down(down)}; {remedy}")


def _check_policies(facts: RabbitFacts) -> Iterator[Finding]:
    """Reports the queues that have a harmful policy.

    Delay queues are no exception: their time to live is an argument, not a policy.
    """
    for queue in facts.queues:
        policy = queue.get("effective_policy_definition") or {}
        for key in sorted(policy.keys() & set(_HARMFUL_POLICY_KEYS)):
            message = f"queue {queue['name']}: a policy sets {key}={policy[key]}"
            yield critical("rabbitmq-policies", message)


def _resource_shortages(node: Mapping[str, Any]) -> Iterator[str]:
    name = node["name"]
    free, limit = node.get("disk_free"), node.get("disk_free_limit", 0)
    if isinstance(free, int) and free < max(2 * limit, 2 * _GIB):
        yield f"{name}: {free / _GIB:.1f} GiB of its disk are free, stops at {limit / _GIB:.2f}"
    for used_key, total_key, resource in (
        ("mem_used", "mem_limit", "memory limit"),
        ("fd_used", "fd_total", "open files"),
        ("sockets_used", "sockets_total", "sockets"),
    ):
        used, total = node.get(used_key), node.get(total_key)
        if isinstance(used, int) and isinstance(total, int) and 0 < total * _WARN_USAGE < used:
            yield f"{name}: {used / total:.0%} of its {resource} in use"


def _check_feature_flags(facts: RabbitFacts) -> Iterator[Finding]:
    if facts.flags is None:
        yield note("rabbitmq-feature-flags", "not looked at: this needs the tag administrator")
        return
    off = [
        flag["name"]
        for flag in facts.flags
        if flag.get("stability") in ("stable", "required") and flag.get("state") == "disabled"
    ]
    if off:
        yield warning("rabbitmq-feature-flags", f"stable, and disabled: {', '.join(sorted(off))}")
    else:
        yield fine("rabbitmq-feature-flags", "all stable feature flags are enabled")


def _check_permissions(facts: RabbitFacts) -> Iterator[Finding]:
    if facts.permissions is None:
        yield note("rabbitmq-permissions", "not looked at: this needs the tag administrator")
        return
    names = [queue.name for queue in facts.topology.queues]
    exchanges = [exchange.name for exchange in facts.topology.exchanges]
    lacking = [
        f"may not {action} {name}"
        for action, wanted in (("read", names), ("write", exchanges))
        for name in wanted
        if not _allows(facts.permissions.get(action, ""), name)
    ]
    if lacking:
        more = f" and {len(lacking) - 1} more" if len(lacking) > 1 else ""
        yield critical("rabbitmq-permissions", f"the user of broker.urls {lacking[0]}{more}")
    else:
        yield fine("rabbitmq-permissions", "the user of broker.urls has the required permissions")


def _allows(pattern: str, name: str) -> bool:
    """Whether a permission's pattern matches a name.

    RabbitMQ's patterns are Erlang's, and the empty one matches nothing but the empty name.
    """
    try:
        return bool(pattern) and re.search(pattern, name) is not None
    except re.error:
        return True


def _check_consumer_timeout(facts: RabbitFacts) -> Iterator[Finding]:
    """Checks that the consumer timeout is longer than a worker may hold a message.

    Only a policy's timeout can be read; for the server's own, the default is assumed.
    """
    for queue in facts.queues:
        policy = queue.get("effective_policy_definition") or {}
        seconds = float(policy.get("consumer-timeout", _DEFAULT_CONSUMER_TIMEOUT * 1000)) / 1000
        if seconds <= facts.longest_hold:
            message = f"{seconds:g} s, and a message may be held for {facts.longest_hold:g} s"
            message = f"queue {queue['name']}: consumer timeout {message}"
            yield critical("rabbitmq-consumer-timeout", message)


def _check_members(facts: RabbitFacts) -> Iterator[Finding]:
    for queue in facts.queues:
        members, online = queue.get("members") or [], queue.get("online") or []
        if offline := set(members) - set(online):
            message = (
                f"queue {queue['name']}: {len(online)} of its {len(members)} members are online"
                f" (not {', '.join(sorted(offline))})"
            )
            finding = warning if len(online) > len(members) / 2 else critical
            yield finding("rabbitmq-members", message)


def _check_consumers(facts: RabbitFacts) -> Iterator[Finding]:
    no_worker = "no worker consumes it"
    if facts.paused is None:
        no_worker += "; workers pause while Redis does not answer"
    for name, count in facts.consumers.items():
        if not count and name not in (facts.paused or ()):
            message = "the archiver does not consume it" if name in ARCHIVER_QUEUES else no_worker
            finding = warning if name == CONTENT else critical
            yield finding("rabbitmq-consumers", f"queue {name}: {message}")


def _check_pauses(paused: Mapping[str, str], facts: RabbitFacts) -> Iterator[Finding]:
    empty = {queue["name"] for queue in facts.queues if queue.get("messages") == 0}
    for name, reason in paused.items():
        if facts.consumers.get(name):
            yield warning("workers-paused", f"queue {name}: a worker is paused ({reason})")
        elif name in empty:
            yield warning("workers-paused", f"queue {name}: its workers are paused ({reason})")
        else:
            yield critical("workers-paused", f"queue {name}: its workers are paused ({reason})")
