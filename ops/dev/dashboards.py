#!/usr/bin/env python3
"""Writes the dashboards beside this file: overview.json and channel.json.

Import them into Grafana 9 or later, which asks for the data source. To change a dashboard, edit
this file and run ``ops/generate``. A test checks that the JSON files are up to date.
"""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

FOLDER = Path(__file__).parents[1] / "grafana"
SOURCE = {"type": "prometheus", "uid": "${datasource}"}
WIDE, HIGH = 24, 8


@dataclass(frozen=True, kw_only=True)
class Panel:
    """``queries`` are expressions and their legends; ``good`` describes a healthy graph.

    ``note`` explains a metric whose name could mislead.
    """

    title: str
    good: str
    queries: Sequence[tuple[str, str]]
    note: str = ""
    unit: str = "short"
    kind: str = "timeseries"


def quantile(
    share: str, name: str, by: str, where: str = "", over: str = "$__rate_interval"
) -> str:
    """Rare events need a longer time ``over`` which they are counted, or their line has gaps."""
    rate = f"rate({name}_bucket{{{where}}}[{over}])"
    return f"histogram_quantile({share}, sum by (le, {by}) ({rate}))".replace("{}", "")


def rate(name: str, by: str, where: str = "") -> str:
    return f"sum by ({by}) (rate({name}{{{where}}}[$__rate_interval]))".replace("{}", "")


def share_of_sent(name: str, where: str = "") -> str:
    hourly = 'sum by (provider) (increase({}{{channel="$channel"{}}}[1h]))'.format
    sent = hourly("notify_attempts_total", ',outcome="sent"')
    return f"{hourly(name, where)} / ({sent} > 0)"


LAST_HEARTBEAT = "notify_heartbeat_last_success_timestamp_seconds"
UNCONFIRMED = rate("notify_publishes_total", "process, outcome", 'outcome!="confirmed"')
QUEUE = "{{channel}} {{priority}}"
ACCEPTED = (
    'In these metrics, "delivered" and "delivery" mean that a provider accepted the message. '
    "Delivery receipts are counted separately, in notify_receipts_total."
)
OVERVIEW: Sequence[tuple[str, Sequence[Panel]]] = (
    (
        "Health",
        (
            Panel(
                title="Firing alerts",
                good="Empty.",
                queries=[
                    (
                        'ALERTS{alertname=~"Notify.+",alertstate="firing",severity!="none"}',
                        "{{alertname}} {{problem}}",
                    )
                ],
                kind="table",
            ),
            Panel(
                title="Time since the last heartbeat",
                good="A sawtooth below 90 s for every queue. Bulk may wait behind a batch.",
                queries=[
                    (
                        # The timestamp is 0 before the first: count from the exporter's start then.
                        f"time() - (max by (channel, priority) ({LAST_HEARTBEAT} > 0)"
                        f" or min by (channel, priority) ({LAST_HEARTBEAT}"
                        " + on (job, instance) group_left () process_start_time_seconds))",
                        QUEUE,
                    )
                ],
                unit="s",
            ),
            Panel(
                title="Accepted by providers, per second",
                note=ACCEPTED,
                good="Matches what you publish. Zero is fine while heartbeats continue.",
                queries=[
                    (
                        rate("notify_notifications_total", "channel", 'done="delivered"'),
                        "{{channel}}",
                    )
                ],
                unit="ops",
            ),
            Panel(
                title="Urgent: from publishing to acceptance, p95",
                note=ACCEPTED,
                good="About a second, or the provider's response time.",
                queries=[
                    (
                        quantile("0.95", "notify_delivery_seconds", "channel", 'priority="urgent"'),
                        "{{channel}}",
                    )
                ],
                unit="s",
            ),
            Panel(
                title="Dead letters per minute",
                good="A few per thousand sent, with reasons that concern recipients.",
                queries=[
                    ("sum by (reason) (rate(notify_dead_letters_total[5m])) * 60 > 0", "{{reason}}")
                ],
            ),
            Panel(
                title="Failing providers",
                good="Zero everywhere.",
                queries=[
                    (
                        "max by (channel, provider) (notify_provider_failing)",
                        "{{channel}} {{provider}}",
                    )
                ],
            ),
        ),
    ),
    (
        "Queues",
        (
            Panel(
                title="Ready messages",
                good="Near zero, with a temporary rise during a batch.",
                queries=[
                    (
                        "max by (channel, priority)"
                        ' (notify_queue_messages{role="work",state="ready"})',
                        QUEUE,
                    )
                ],
            ),
            Panel(
                title="Age of the oldest message",
                good="Urgent and normal: seconds. Bulk: as long as a batch takes.",
                queries=[
                    (
                        'max by (channel, priority) (notify_queue_oldest_age_seconds{role="work"})',
                        QUEUE,
                    )
                ],
                unit="s",
            ),
            Panel(
                title="Waiting for a retry, by delay",
                good="Few, in the short delays. Many in the long delays indicate a long outage.",
                queries=[
                    (
                        'max by (queue) (notify_queue_messages{role="delay",state="ready"}) > 0',
                        "{{queue}}",
                    )
                ],
            ),
            Panel(
                title="Consumers",
                good="One per worker on every queue, and at least one on notify.dead.",
                queries=[('max by (queue) (notify_queue_consumers{role!="delay"})', "{{queue}}")],
            ),
            Panel(
                title="Stuck messages and missing queues",
                good="Zero. A message that is held back cannot leave its queue.",
                queries=[
                    (
                        'sum(max by (queue) (notify_queue_messages{state="held_back"}))',
                        "all held back",
                    ),
                    (
                        'max by (queue) (notify_queue_messages{state="held_back"}) > 0',
                        "{{queue}} held back",
                    ),
                    ("max by (queue) (notify_queue_missing) > 0", "{{queue}} missing"),
                    ("min by (queue) (notify_queue_down) > 0", "{{queue}} down"),
                    ("max by (queue) (notify_queue_recreated) > 0", "{{queue}} recreated"),
                ],
            ),
            Panel(
                title="Unconfirmed publishes per second",
                good="Zero.",
                queries=[
                    (f"sum({UNCONFIRMED})", "all"),
                    (f"{UNCONFIRMED} > 0", "{{process}} {{outcome}}"),
                ],
            ),
        ),
    ),
    (
        "Servers",
        (
            Panel(
                title="RabbitMQ and Redis are up",
                good="One.",
                queries=[
                    ("max(notify_broker_up)", "RabbitMQ"),
                    ("max(notify_redis_up)", "Redis"),
                    ("max by (node, kind) (notify_broker_alarm) > 0", "{{node}} {{kind}} alarm"),
                ],
            ),
            Panel(
                title="Age of the last backup",
                good="Up to a day with nightly backups. Without ops/backup there is no line.",
                queries=[("time() - max(notify_backup_timestamp_seconds != 0)", "age")],
                unit="s",
            ),
            Panel(
                title="Redis: memory",
                good="Stable over days, and below 70 % of maxmemory if that is set.",
                queries=[
                    ("max(notify_redis_memory_used_bytes)", "used"),
                    ("max(notify_redis_memory_max_bytes > 0)", "maxmemory"),
                ],
                unit="bytes",
            ),
            Panel(
                title="Redis: keys, evictions, replicas",
                good="Keys track the traffic within the retention period. No evictions.",
                queries=[
                    ("max(notify_redis_keys)", "keys"),
                    (
                        "sum(increase(notify_redis_evicted_keys_total[1h]))",
                        "evicted within an hour",
                    ),
                    ("max(notify_redis_replicas)", "replicas"),
                ],
            ),
            Panel(
                title="Ledger: losses and deliveries at risk",
                good="Zero.",
                queries=[
                    ("sum(increase(notify_ledger_losses_total[1h]))", "losses within an hour"),
                    ("max(notify_ledger_deliveries_at_risk)", "deliveries at risk"),
                ],
            ),
        ),
    ),
    (
        "Archive",
        (
            Panel(
                title="From failure to archive, p95",
                good="Below a second.",
                queries=[(quantile("0.95", "notify_archive_lag_seconds", "process"), "lag")],
                unit="s",
            ),
            Panel(
                title="Waiting to be archived",
                good="Zero, apart from brief spikes.",
                queries=[
                    ('max(notify_queue_messages{role="dead",state="ready"})', "in notify.dead"),
                    ("max(notify_archive_oldest_waiting_seconds)", "oldest held, seconds"),
                    ("max(notify_records_waiting)", "records in Redis"),
                    (
                        "sum(increase(notify_records_dropped_total[1h]))",
                        "records dropped within an hour",
                    ),
                ],
            ),
            Panel(
                title="Commit duration, p95",
                good="Tens of milliseconds.",
                queries=[(quantile("0.95", "notify_archive_commit_seconds", "process"), "commit")],
                unit="s",
            ),
            Panel(
                title="Dead letters per commit, mean",
                good="One on a quiet day; up to 500 when many notifications fail at once.",
                queries=[
                    (
                        "sum(rate(notify_archive_batch_letters_sum[$__rate_interval]))"
                        " / sum(rate(notify_archive_batch_letters_count[$__rate_interval]))",
                        "letters",
                    ),
                    ("sum(increase(notify_archive_failures_total[5m]))", "failed within 5 minutes"),
                ],
            ),
        ),
    ),
    (
        "Schedules",
        (
            Panel(
                title="Leading beats",
                good="Exactly one.",
                queries=[("sum(notify_beat_leading)", "leading")],
            ),
            Panel(
                title="Schedule lag, p95",
                good="Below two seconds.",
                queries=[
                    (quantile("0.95", "notify_schedule_lag_seconds", "job", over="5m"), "lag")
                ],
                unit="s",
            ),
            Panel(
                title="Occurrences per hour",
                good="As planned, with none missed.",
                queries=[
                    (
                        "sum by (outcome) (increase(notify_schedule_occurrences_total[1h]))",
                        "{{outcome}}",
                    )
                ],
            ),
            Panel(
                title="Schedules by state",
                good="None is quarantined.",
                queries=[("max by (state) (notify_schedules)", "{{state}}")],
            ),
        ),
    ),
    (
        "HTTP API and console",
        (
            Panel(
                title="Requests per second",
                good="No 5xx. Many 401 or 422 responses indicate a faulty application.",
                queries=[(rate("notify_http_requests_total", "app, status"), "{{app}} {{status}}")],
            ),
            Panel(
                title="API response time, p95",
                good="Below 100 ms; a batch below a second.",
                queries=[
                    (
                        quantile("0.95", "notify_http_request_seconds", "route", 'app="api"'),
                        "{{route}}",
                    )
                ],
                unit="s",
            ),
            Panel(
                title="Receipt requests per second",
                good="All are taken. A wrong signature means that a provider's key has changed.",
                queries=[
                    (
                        rate("notify_receipt_requests_total", "provider, result"),
                        "{{provider}} {{result}}",
                    )
                ],
            ),
            Panel(
                title="Time until API keys expire",
                good="More than two weeks. Keys that never expire have no line.",
                queries=[
                    (
                        "min by (application) (notify_api_key_expiry_timestamp_seconds) - time()",
                        "{{application}}",
                    )
                ],
                unit="s",
            ),
        ),
    ),
    (
        "Processes",
        (
            Panel(
                title="Up",
                good="One for each process.",
                queries=[('up{job="notify"}', "{{process}} {{instance}}")],
            ),
            Panel(
                title="Restarts within an hour",
                good="Zero, except during deployments.",
                queries=[
                    (
                        'changes(process_start_time_seconds{job="notify"}[1h])',
                        "{{process}} {{instance}}",
                    )
                ],
            ),
            Panel(
                title="Memory",
                good="Stable over days, around 100 MB each.",
                queries=[
                    (
                        'process_resident_memory_bytes{job="notify"}',
                        "{{process}} {{instance}}",
                    )
                ],
                unit="bytes",
            ),
            Panel(
                title="Versions and configurations",
                good="One line.",
                queries=[
                    ("count by (version, config) (notify_build_info)", "{{version}} {{config}}")
                ],
            ),
        ),
    ),
)
WHERE = 'channel="$channel",priority=~"$priority"'
CHANNEL: Sequence[tuple[str, Sequence[Panel]]] = (
    (
        "Latency",
        (
            Panel(
                title="From publishing to acceptance by a provider",
                note=ACCEPTED,
                good="Urgent: about the provider's response time. Normal: longer behind a backlog.",
                queries=[
                    (
                        quantile(share, "notify_delivery_seconds", "priority", WHERE),
                        f"{{{{priority}}}} {name}",
                    )
                    for share, name in (
                        ("0.5", "p50"),
                        ("0.95", "p95"),
                        ("0.99", "p99"),
                    )
                ],
                unit="s",
            ),
            Panel(
                title="Wait in the queue, p95",
                good="Below a second, except for batches.",
                queries=[
                    (
                        quantile("0.95", "notify_queue_wait_seconds", "priority", WHERE),
                        "{{priority}}",
                    )
                ],
                unit="s",
            ),
            Panel(
                title="Wait for rate limits, p95",
                good="Near zero, or as long as your limits require during a batch.",
                queries=[
                    (quantile("0.95", "notify_turn_seconds", "priority", WHERE), "{{priority}}")
                ],
                unit="s",
            ),
            Panel(
                title="Attempt duration by provider, p95",
                good="Far below send.deadline.",
                queries=[
                    (
                        quantile(
                            "0.95", "notify_attempt_seconds", "provider", 'channel="$channel"'
                        ),
                        "{{provider}}",
                    )
                ],
                unit="s",
            ),
            Panel(
                title="Heartbeats, p95",
                good="Well below a second.",
                queries=[
                    (
                        quantile("0.95", "notify_heartbeat_seconds", "priority", WHERE, over="5m"),
                        "{{priority}}",
                    )
                ],
                unit="s",
            ),
        ),
    ),
    (
        "Outcomes",
        (
            Panel(
                title="Handled per second (delivered = accepted by a provider)",
                note=ACCEPTED,
                good="Almost all delivered, with few retries and dead letters.",
                queries=[(rate("notify_notifications_total", "done", WHERE), "{{done}}")],
                unit="ops",
            ),
            Panel(
                title="Attempts by provider and outcome, per second",
                good="Almost all sent; no unknown ones.",
                queries=[
                    (
                        rate("notify_attempts_total", "provider, outcome", WHERE),
                        "{{provider}} {{outcome}}",
                    )
                ],
                unit="ops",
            ),
            Panel(
                title="Receipts per message in the last hour, by provider",
                note="A long SMS can have a receipt for each part. Both priorities are counted.",
                good="Undelivered below 10%, and complaints below 0.3%.",
                queries=[
                    (
                        share_of_sent("notify_receipts_total", f',state="{state}"'),
                        f"{{{{provider}}}} {state}",
                    )
                    for state in ("delivered", "undelivered")
                ]
                + [(share_of_sent("notify_complaints_total"), "{{provider}} complaints")],
                unit="percentunit",
            ),
            Panel(
                title="Reasons of failed attempts, per second",
                good="Few, and about recipients rather than about providers.",
                queries=[
                    (rate("notify_attempts_total", "reason", WHERE + ',reason!=""'), "{{reason}}")
                ],
                unit="ops",
            ),
            Panel(
                title="Dead letters per hour, by reason",
                good="Few, and none with a reason that indicates a bug or a broken setup.",
                queries=[
                    (
                        "sum by (reason)"
                        ' (increase(notify_dead_letters_total{channel="$channel"}[1h])) > 0',
                        "{{reason}}",
                    )
                ],
            ),
            Panel(
                title="Claims refused, per second",
                good="Duplicates only when publishers retry; no conflicts.",
                queries=[(rate("notify_claims_refused_total", "why", WHERE), "{{why}}")],
                unit="ops",
            ),
        ),
    ),
    (
        "Workers and queues",
        (
            Panel(
                title="Sends in flight",
                good="Below the concurrency. If it is always at the limit, raise the concurrency.",
                queries=[(f"sum by (priority) (notify_sending{{{WHERE}}})", "{{priority}}")],
            ),
            Panel(
                title="Paused, held, requeued",
                good="Zero.",
                queries=[
                    (f"max by (priority) (notify_paused{{{WHERE}}})", "{{priority}} paused"),
                    (f"sum by (priority) (notify_held{{{WHERE}}})", "{{priority}} held"),
                    (
                        f"sum by (priority) (increase(notify_handed_back_total{{{WHERE}}}[5m]))",
                        "{{priority}} requeued within 5 minutes",
                    ),
                ],
            ),
            Panel(
                title="Breakers",
                good="Zero: closed.",
                queries=[
                    ('max by (provider) (notify_breaker_open{channel="$channel"})', "{{provider}}")
                ],
            ),
            Panel(
                title="Messages in the queue",
                good="Ready ones near zero; unacknowledged ones at most the concurrency.",
                queries=[
                    (
                        f'max by (priority, state) (notify_queue_messages{{role="work",{WHERE}}})',
                        "{{priority}} {{state}}",
                    )
                ],
            ),
            Panel(
                title="Age of the oldest message",
                good="Urgent: seconds.",
                queries=[
                    (
                        "max by (priority)"
                        f' (notify_queue_oldest_age_seconds{{role="work",{WHERE}}})',
                        "{{priority}}",
                    )
                ],
                unit="s",
            ),
            Panel(
                title="Heartbeats published, per minute",
                good="One confirmed heartbeat per priority and exporter.",
                queries=[
                    (
                        "sum by (priority, outcome)"
                        f" (rate(notify_heartbeats_published_total{{{WHERE}}}[5m])) * 60",
                        "{{priority}} {{outcome}}",
                    )
                ],
            ),
        ),
    ),
)


def panels(rows: Sequence[tuple[str, Sequence[Panel]]]) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = []
    y = 0
    for title, row in rows:
        found.append(
            {"type": "row", "title": title, "id": len(found) + 1, "panels": [], "collapsed": False}
            | {"gridPos": {"x": 0, "y": y, "w": WIDE, "h": 1}}
        )
        y += 1
        columns = 4 if len(row) % 4 == 0 else 3
        for first in range(0, len(row), columns):
            line = row[first : first + columns]
            width = WIDE // len(line)
            for column, each in enumerate(line):
                where = {"x": column * width, "y": y, "w": width, "h": HIGH}
                found.append(panel(each, len(found) + 1, where))
            y += HIGH
    return found


def panel(each: Panel, number: int, where: dict[str, int]) -> dict[str, Any]:
    targets = [
        {"refId": chr(ord("A") + i), "datasource": SOURCE, "expr": expr, "legendFormat": legend}
        | ({"instant": True, "format": "table"} if each.kind == "table" else {})
        for i, (expr, legend) in enumerate(each.queries)
    ]
    return {
        "id": number,
        "type": each.kind,
        "title": each.title,
        "description": f"Good: {each.good} {each.note}".rstrip(),
        "datasource": SOURCE,
        "fieldConfig": {"defaults": {"unit": each.unit, "min": 0}, "overrides": []},
        "gridPos": where,
        "targets": targets,
    }


def variable(name: str, query: str, *, many: bool) -> dict[str, Any]:
    return {
        "name": name,
        "type": "query",
        "datasource": SOURCE,
        "query": query,
        "refresh": 2,
        "multi": many,
        "includeAll": many,
        "sort": 1,
    }


def dashboard(
    uid: str, title: str, rows: Sequence[tuple[str, Sequence[Panel]]], *more: dict[str, Any]
) -> dict[str, Any]:
    source = {"name": "datasource", "type": "datasource", "query": "prometheus"}
    return {
        "uid": uid,
        "title": title,
        "tags": ["notify"],
        "schemaVersion": 37,
        "version": 1,
        "editable": True,
        "refresh": "30s",
        "time": {"from": "now-6h", "to": "now"},
        "templating": {"list": [source, *more]},
        "panels": panels(rows),
    }


def dashboards() -> dict[str, dict[str, Any]]:
    channel = variable("channel", "label_values(notify_sending, channel)", many=False)
    priority = variable("priority", "label_values(notify_sending, priority)", many=True)
    return {
        "overview.json": dashboard("notify-overview", "Notify: overview", OVERVIEW),
        "channel.json": dashboard("notify-channel", "Notify: channel", CHANNEL, channel, priority),
    }


def text_of(value: dict[str, Any]) -> str:
    return json.dumps(value, indent=2, ensure_ascii=False) + "\n"


if __name__ == "__main__":
    for name, value in dashboards().items():
        (FOLDER / name).write_text(text_of(value), encoding="utf-8")
