"""For each alert, what makes it fire, and what looks like it and must not.

Series are written as promtool reads them, one value a minute from the first minute on: ``0x9`` is
ten times 0, ``0+5x9`` counts up by five, ``_`` is a scrape that failed. ``Alert/problem``
names one condition of an alert that has several.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any


@dataclass(frozen=True, kw_only=True)
class Case:
    """``fires`` are the labels expected, one set for each alert; none for silence."""

    alert: str
    what: str
    series: Mapping[str, str]
    at: str
    fires: tuple[Mapping[str, str], ...] = ()

    @property
    def name(self) -> str:
        return f"{self.alert}: {self.what}"


def _labels(**labels: str) -> str:
    return ",".join(f'{name}="{value}"' for name, value in labels.items())


SMS = _labels(channel="sms", priority="urgent")
NORMAL = _labels(channel="sms", priority="normal")
BULK = _labels(channel="sms", priority="bulk")
WORK = f'queue="notify.sms.urgent",role="work",{SMS}'
NORMAL_WORK = f'queue="notify.sms.normal",role="work",{NORMAL}'
BULK_WORK = f'queue="notify.sms.bulk",role="work",{BULK}'
DEAD = 'queue="notify.dead",role="dead"'
DELAY_QUEUE = 'queue="notify.delay.normal.5s",role="delay",priority="normal"'
TAKEN = 'notify_attempts_total{channel="sms",provider="acme",outcome="sent"}'
REFUSED = TAKEN.replace('"sent"', '"temporary",reason="provider_refused"')
REPORTED = 'notify_receipts_total{channel="sms",provider="acme",state="delivered"}'
MISDIRECTED = 'notify_misdirected_receipts_total{channel="sms",provider="acme"}'
LOST_REPLIES = 'notify_unreadable_replies_total{provider="acme",why="sender"}'
UNLISTED = REPORTED.replace("delivered", "unlisted")
INTERIM = REPORTED.replace("delivered", "pending")
BOUNCED = REPORTED.replace("delivered", "undelivered")
CODES = TAKEN.replace("{", '{priority="urgent",')
RESCUED = (
    'notify_second_tries_total{channel="sms",priority="urgent",provider="acme",outcome="delivered"}'
)
COMPLAINED = 'notify_complaints_total{channel="sms",provider="acme"}'
HEARTBEAT = "notify_heartbeat_last_success_timestamp_seconds"
URGENT_PAGE = {"channel": "sms", "priority": "urgent", "severity": "page"}
NORMAL_PAGE = URGENT_PAGE | {"priority": "normal"}
LEADING = 'notify_beat_leading{instance="'
TARGET = 'job="notify",instance="h:9464",process="worker-sms-urgent"'
API_UP = 'up{job="notify",instance="h:9475",process="api"}'
SHARD = _labels(shard="10.0.1.2:6379")
SHARD_LOSS = f"notify_ledger_shard_loss_timestamp_seconds{{{SHARD}}}"
UNREVIEWED = "notify_redis_loss_unreviewed"
SENDING = 'app="api",route="/v1/notifications"'
API_FAILURES = f'notify_http_requests_total{{{SENDING},method="POST",status="503"}}'


@dataclass(frozen=True, kw_only=True)
class Pair:
    """The cases of one alert, where one expression is enough."""

    series: str
    fires: str
    silent: str
    labels: Mapping[str, str]
    at: str = "20m"
    beside: Mapping[str, str] = field(default_factory=dict)


def _page(**labels: str) -> dict[str, str]:
    return labels | {"severity": "page"}


def _ticket(**labels: str) -> dict[str, str]:
    return labels | {"severity": "ticket"}


LAGGING = _ticket(job="notify", instance="h:9464", process="worker-sms-urgent", loop="worker")
FLOOD = f'notify_flood_capped_total{{{TARGET},channel="sms"}}'
CAPPED = f'notify_sms_capped_total{{{TARGET},country="NG"}}'
BLOCKED = f'notify_blocked_receipts_total{{{TARGET},channel="sms",provider="texts"}}'
UNREADABLE = f'notify_unreadable_templates_total{{{TARGET},template="shipped"}}'


def _lag(stalls: str, seconds: str = "0x20") -> dict[str, str]:
    """A loop's lag, with only those measurements that were above a second."""
    loop = f'{TARGET},loop="worker"'
    return {
        f"notify_loop_lag_seconds_count{{{loop}}}": stalls,
        f'notify_loop_lag_seconds_bucket{{{loop},le="1.0"}}': "0x20",
        f"notify_loop_lag_seconds_sum{{{loop}}}": seconds,
    }


_PAIRS: dict[str, Pair] = {
    "NotifyTemplateUnreadable": Pair(
        series=UNREADABLE, fires="1x10 2x9", silent="3x20", labels=_ticket(template="shipped")
    ),
    "NotifyCapped/flood": Pair(
        series=FLOOD, fires="1x10 2x9", silent="3x20", labels=_ticket(channel="sms")
    ),
    "NotifyCapped/country": Pair(
        series=CAPPED, fires="1x10 2x9", silent="3x20", labels=_ticket(country="NG")
    ),
    "NotifyCapped/blocked": Pair(
        series=BLOCKED,
        fires="1x10 30x9",
        silent="30x10 35x9",
        labels=_ticket(channel="sms", provider="texts"),
    ),
    "NotifyWorkerPaused": Pair(
        series=f"notify_paused{{{SMS}}}", fires="1x20", silent="1x3 0x16", labels=URGENT_PAGE
    ),
    "NotifyProviderDown/failing": Pair(
        series='notify_provider_failing{channel="sms",provider="texts"}',
        fires="1x20",
        silent="1x3 0x3 1x3 0x9",
        labels=_ticket(channel="sms", provider="texts"),
    ),
    "NotifyProviderDown/channel": Pair(
        series='notify_channel_down{channel="sms",provider="texts"}',
        fires="1x20",
        silent="0x18 1x1",
        labels=_page(channel="sms"),
    ),
    "NotifyProviderDown/purpose": Pair(
        series='notify_purpose_down{channel="sms",provider="texts"}',
        fires="1x20",
        silent="0x18 1x1",
        labels=_page(channel="sms", provider="texts"),
    ),
    "NotifyProviderDown/refusals": Pair(
        series=REFUSED,
        fires="0+6x40",
        silent="0+4x40",
        beside={TAKEN: "0+5x40"},
        labels=_ticket(channel="sms", provider="acme"),
        at="40m",
    ),
    "NotifyWritesFail/outcomes": Pair(
        series=f"notify_held{{{SMS}}}", fires="3x20", silent="0x4 3 0x14", labels=URGENT_PAGE
    ),
    "NotifyUnknownOutcomes": Pair(
        series=f'notify_attempts_total{{{SMS},provider="texts",outcome="unknown",reason="lost"}}',
        fires="0+1x20",
        silent="0x10 3x9",
        labels=_ticket(channel="sms"),
    ),
    "NotifyArchiveAway": Pair(
        series="notify_archive_up", fires="0x20", silent="0x3 1x16", labels=_page()
    ),
    "NotifyDeadLetters/unexpected": Pair(
        series='notify_dead_letters_total{channel="sms",reason="poison"}',
        fires="0x10 1x9",
        silent="7x20",
        labels=_ticket(reason="poison"),
    ),
    "NotifyArchiverLate/records": Pair(
        series="notify_records_moved_total",
        fires="7x20",
        silent="0+50x20",
        labels=_ticket(),
        beside={"notify_records_waiting": "30x20"},
    ),
    "NotifyArchiverLate/dropped": Pair(
        series="notify_records_dropped_total", fires="0x15 100x4", silent="100x20", labels=_ticket()
    ),
    "NotifyRedisMemory/eviction": Pair(
        series="notify_redis_evicted_keys_total", fires="0x15 9x4", silent="9x20", labels=_page()
    ),
    "NotifyRedisDown": Pair(
        series="notify_redis_up", fires="1x10 0x9", silent="1x10 0 1x8", labels=_page()
    ),
    "NotifyRedisDown/writes": Pair(
        series="notify_redis_writes_refused",
        fires="0x10 1x9",
        silent="0x10 1 0x8",
        labels=_page(),
        beside={"notify_redis_up": "1x20"},
    ),
    "NotifyInhibitor": Pair(
        series="notify_redis_up",
        fires="0x18 1x1",
        silent="0x15 1x4",
        labels={"cause": "NotifyRedisDown", "severity": "none"},
        beside={
            f"up{{{TARGET}}}": "1x20",
            "notify_beat_leading": "1x20",
            "notify_exporter_last_look_timestamp_seconds": "0+60x20",
        },
    ),
    "NotifyLedgerShardDown": Pair(
        series=f"notify_ledger_shard_up{{{SHARD}}}",
        fires="1x10 0x9",
        silent="1x10 0 1x8",
        labels=_page(shard="10.0.1.2:6379"),
    ),
    "NotifyRedisRestore/unreviewed": Pair(
        series=UNREVIEWED, fires="0x10 1x9", silent="1x19 0", labels=_ticket()
    ),
    "NotifyRedisRestore/shard": Pair(
        series=UNREVIEWED,
        fires="0x10 1x9",
        silent="1x19 0",
        beside={SHARD_LOSS: "_x11 660x9"},
        labels=_ticket(shard="10.0.1.2:6379"),
    ),
    "NotifyRedisMemory/shard": Pair(
        series=f"notify_ledger_shard_memory_used_bytes{{{SHARD}}}",
        fires="80x20",
        silent="60x20",
        beside={f"notify_ledger_shard_memory_max_bytes{{{SHARD}}}": "100x20"},
        labels=_ticket(shard="10.0.1.2:6379"),
    ),
    "NotifyRedisMemory/full": Pair(
        series="notify_redis_memory_used_bytes",
        fires="499500000x20",
        silent="490000000x20",
        beside={"notify_redis_memory_max_bytes": "500000000x20"},
        labels=_page(),
    ),
    "NotifyArchiveRestored": Pair(
        series="notify_archive_restored", fires="0x10 1x9", silent="1x19 0", labels=_page()
    ),
    "NotifyRedisRestore/hold": Pair(
        series="notify_consent_wait_seconds",
        fires="0x9 60+60x10",
        silent="0x17 60 120 180",
        labels=_page(),
    ),
    "NotifyBrokerDown": Pair(
        series="notify_broker_up", fires="1x10 0x9", silent="1x10 0 1x8", labels=_page()
    ),
    "NotifyBrokerDown/queues": Pair(
        series=f"notify_queue_down{{{WORK}}}",
        fires="0x10 1x9",
        silent="0x19 1",
        labels=_page(),
        beside={f"notify_queue_down{{{DEAD}}}": "0x20"},
    ),
    "NotifyBrokerAlarm": Pair(
        series='notify_broker_alarm{node="rabbit@a",kind="disk"}',
        fires="1x20",
        silent="0x20",
        labels=_page(node="rabbit@a", kind="disk"),
    ),
    "NotifyWritesFail/publishes": Pair(
        series='notify_publishes_total{outcome="unconfirmed"}',
        fires="0+3x20",
        silent="0x9 2x10",
        labels=_page(outcome="unconfirmed"),
    ),
    "NotifyDelayQueueStuck": Pair(
        series=f'notify_queue_messages{{{DELAY_QUEUE},state="held_back"}}',
        fires="4x20",
        silent="4x3 0 4x3 0 4x3 0x7",
        labels=_ticket(queue="notify.delay.normal.5s"),
    ),
    "NotifyQueueMissing/missing": Pair(
        series=f"notify_queue_missing{{{WORK}}}",
        fires="1x20",
        silent="0x20",
        labels=_page(queue="notify.sms.urgent", channel="sms", priority="urgent"),
    ),
    "NotifyQueueMissing/recreated": Pair(
        series=f"notify_queue_recreated{{{WORK}}}", fires="1x20", silent="0x20", labels=_page()
    ),
    "NotifyTwoLeaders": Pair(
        series='notify_beat_leading{instance="b:9471"}',
        fires="1x20",
        silent="0x18 1",
        beside={'notify_beat_leading{instance="a:9471"}': "1x20"},
        labels=_ticket(),
    ),
    "NotifyScheduleMisfired/late": Pair(
        series="notify_schedule_lag_seconds_count",
        fires="0x10 2x9",
        silent="0x10 1x9",
        beside={'notify_schedule_lag_seconds_bucket{le="60.0"}': "0x10 1x9"},
        labels=_ticket(),
    ),
    "NotifyScheduleMisfired/missed": Pair(
        series='notify_schedule_occurrences_total{outcome="missed"}',
        fires="0x10 1x9",
        silent="3x20",
        labels=_ticket(outcome="missed"),
    ),
    "NotifyScheduleMisfired/quarantine": Pair(
        series='notify_schedules{state="quarantined"}',
        fires="1x20",
        silent="0x20",
        labels=_ticket(),
    ),
    "NotifyRedisRestore/schedules": Pair(
        series='notify_schedules{state="lost"}',
        fires="2x20",
        silent="0x20",
        labels=_page(),
    ),
    "NotifyClockSkew": Pair(
        series='notify_beat_clock_skew_seconds{instance="a:9471"}',
        fires="-3x20",
        silent="0.3x20",
        labels=_ticket(instance="a:9471"),
    ),
    "NotifyProcessDown/scrape": Pair(
        series=f"up{{{TARGET}}}",
        fires="1x10 0x9",
        silent="1x17 0 1",
        labels=_page(job="notify", instance="h:9464", process="worker-sms-urgent"),
    ),
    "NotifyProcessRestarts": Pair(
        series=f"process_start_time_seconds{{{TARGET}}}",
        fires="0x8 500 600 700 800x8",
        silent="0x8 500 600x10",
        labels=_ticket(job="notify", instance="h:9464", process="worker-sms-urgent"),
    ),
    "NotifyVersionsDiffer": Pair(
        series='notify_build_info{version="2",config="aa",instance="b"}',
        fires="1x60",
        silent="_x40 1x19",
        beside={'notify_build_info{version="1",config="aa",instance="a"}': "1x60"},
        labels=_ticket(),
        at="60m",
    ),
    "NotifyProcessDown/api": Pair(
        series=API_UP,
        fires="1x10 0x9",
        silent="1x20",
        beside={API_UP.replace("h:", "other:"): "0x20"},
        labels=_page(),
    ),
    "NotifyApiErrors/errors": Pair(
        series=API_FAILURES,
        fires="0+10x20",
        silent="0+2x20",
        beside={
            API_FAILURES.replace("503", "202"): "0+100x20",
            API_FAILURES.replace("503", "422"): "0+50x20",
            API_FAILURES.replace("/v1/notifications", "/health"): "0+50x20",
        },
        labels=_page(method="POST", route="/v1/notifications"),
    ),
    "NotifyApiErrors/slow": Pair(
        series=f'notify_http_request_seconds_bucket{{{SENDING},le="1.0"}}',
        fires="0+90x20",
        silent="0+98x20",
        beside={f"notify_http_request_seconds_count{{{SENDING}}}": "0+100x20"},
        labels=_ticket(route="/v1/notifications"),
    ),
    "NotifyBackupOld": Pair(
        series="notify_backup_timestamp_seconds",
        fires=f"{-51 * 3600}x20",
        silent=f"{-49 * 3600}x20",
        labels=_ticket(),
    ),
    "NotifyApiKeyExpires": Pair(
        series='notify_api_key_expiry_timestamp_seconds{application="shop"}',
        fires=f"{13 * 86400}x20",
        silent=f"{15 * 86400}x20",
        labels=_ticket(application="shop"),
    ),
    "NotifyProcessDown/exporter": Pair(
        series="notify_exporter_last_look_timestamp_seconds",
        fires="0+60x10 600x9",
        silent="0+60x20",
        labels=_page(),
    ),
}


def _from(alert: str, pair: Pair) -> tuple[Case, Case]:
    def case(what: str, values: str, *fires: Mapping[str, str]) -> Case:
        series = {**pair.beside, pair.series: values}
        return Case(alert=alert, what=what, series=series, at=pair.at, fires=fires)

    return case("fires", pair.fires, pair.labels), case("is silent", pair.silent)


def _more() -> list[Case]:
    """Where one series is not enough."""
    letters = 'notify_dead_letters_total{channel="sms",reason="refused"}'
    unwanted = 'notify_dead_letters_total{channel="sms",reason="suppressed"}'
    delivered = f'notify_notifications_total{{{NORMAL},done="delivered"}}'
    slow = f"notify_delivery_seconds_count{{{SMS}}}"
    soon = f'notify_delivery_seconds_bucket{{{SMS},le="60.0"}}'
    ready = f'notify_queue_messages{{{NORMAL_WORK},state="ready"}}'
    used, most = "notify_redis_memory_used_bytes", "notify_redis_memory_max_bytes"

    def case(
        alert: str, what: str, series: Any, *labels: Mapping[str, str], at: str = "20m"
    ) -> Case:
        return Case(alert=alert, what=what, series=series, at=at, fires=labels)

    return [
        case(
            "NotifyProviderDown/refusals",
            "is silent for one message's retries",
            {REFUSED: "0x9 9x10"},
        ),
        case(
            "NotifyProviderDown/refusals",
            "is silent for receivers of webhooks",
            {REFUSED.replace("sms", "webhook"): "0+9x20"},
        ),
        case(
            "NotifyProviderDown/refusals",
            "fires for an account without credit",
            {REFUSED.replace("refused", "denied"): "0+2x20"},
            _ticket(channel="sms", provider="acme"),
        ),
        *(
            case(
                alert,
                "is silent for a paused queue that is empty",
                {
                    f"notify_paused{{{SMS}}}": "1x20",
                    f'notify_queue_messages{{{WORK},state="ready"}}': "0x20",
                    f"{HEARTBEAT}{{{SMS}}}": "0x20",
                },
            )
            for alert in ("NotifyWorkerPaused", "NotifySendingLate/heartbeat")
        ),
        case(
            "NotifySendingLate/heartbeat",
            "fires for urgent",
            {f"{HEARTBEAT}{{{SMS}}}": "0+60x5 300x15"},
            URGENT_PAGE,
        ),
        case(
            "NotifySendingLate/heartbeat",
            "fires for normal",
            {f"{HEARTBEAT}{{{NORMAL}}}": "0x20", delivered: "5x20"},
            NORMAL_PAGE,
        ),
        case(
            "NotifySendingLate/heartbeat",
            "fires where none was ever seen",
            {f"{HEARTBEAT}{{{SMS}}}": "0x9"},
            URGENT_PAGE,
            at="9m",
        ),
        case(
            "NotifySendingLate/heartbeat",
            "is silent with heartbeats",
            {f"{HEARTBEAT}{{{SMS}}}": "0+60x20"},
        ),
        case(
            "NotifySendingLate/heartbeat",
            "is silent after an exporter's restart",
            {f"{HEARTBEAT}{{{SMS}}}": "0+60x10 _x2 0 840+60x7"},
        ),
        case(
            "NotifySendingLate/heartbeat",
            "is silent behind many others",
            {f"{HEARTBEAT}{{{NORMAL}}}": "0x20", delivered: "0+600x20"},
        ),
        case(
            "NotifySendingLate/latency",
            "fires",
            {slow: "0+10x20", soon: "0+8x20"},
            _page(channel="sms"),
        ),
        case(
            "NotifySendingLate/latency",
            "is silent after the backlog of an outage",
            {slow: "0x14 900+10x5", soon: "0x14 0+10x5"},
        ),
        case(
            "NotifySendingLate/latency",
            "ends as soon as all is delivered",
            {slow: "0+10x20", soon: "0x20", f"notify_queue_messages{{{WORK}}}": "9x19 0"},
        ),
        case(
            "NotifySendingLate/latency",
            "fires while retries wait",
            {
                slow: "0+10x20",
                soon: "0x20",
                f"notify_queue_messages{{{WORK}}}": "0x20",
                'notify_queue_messages{role="delay",priority="urgent"}': "9x20",
            },
            _page(channel="sms"),
        ),
        case(
            "NotifyWritesFail/publishes",
            "ends soon after the last failure",
            {'notify_publishes_total{outcome="unconfirmed"}': "0+50x17 850x2"},
        ),
        case(
            "NotifySendingLate/latency",
            "is silent with few late ones",
            {slow: "0+10x20", soon: "0+9.9x20"},
        ),
        case(
            "NotifySendingLate/latency",
            "is silent where late ones are one in fifty",
            {slow: "0+1000x20", soon: "0+980x20"},
        ),
        case(
            "NotifySendingLate/age",
            "fires for urgent",
            {f"notify_queue_oldest_age_seconds{{{WORK}}}": "0x5 60+60x14"},
            URGENT_PAGE,
        ),
        case(
            "NotifySendingLate/age",
            "fires for normal",
            {f"notify_queue_oldest_age_seconds{{{NORMAL_WORK}}}": "0+60x100"},
            _ticket(channel="sms", priority="normal"),
            at="90m",
        ),
        case(
            "NotifySendingLate/age",
            "is silent for one look",
            {f"notify_queue_oldest_age_seconds{{{WORK}}}": "0x9 3000 0x9"},
        ),
        case(
            "NotifySendingLate/age",
            "fires for a batch",
            {f"notify_queue_oldest_age_seconds{{{BULK_WORK}}}": "0+60x300"},
            _ticket(channel="sms", priority="bulk"),
            at="270m",
        ),
        case(
            "NotifySendingLate/age",
            "is silent for a batch",
            {f"notify_queue_oldest_age_seconds{{{BULK_WORK}}}": "0+60x200"},
            at="200m",
        ),
        case(
            "NotifySendingLate/growth",
            "fires",
            {ready: "0+200x40"},
            _ticket(channel="sms", priority="normal"),
            at="40m",
        ),
        case(
            "NotifySendingLate/growth",
            "is silent while it shrinks",
            {ready: "9000-100x40"},
            at="40m",
        ),
        case(
            "NotifySendingLate/growth", "is silent while it is small", {ready: "0+20x40"}, at="40m"
        ),
        case(
            "NotifyProcessDown/worker",
            "fires",
            {f"notify_queue_consumers{{{WORK}}}": "1x5 0x14"},
            URGENT_PAGE,
        ),
        case(
            "NotifyProcessDown/worker",
            "is silent for a restart",
            {f"notify_queue_consumers{{{WORK}}}": "1x9 0x1 1x8"},
        ),
        case(
            "NotifyProcessDown/worker",
            "is silent for a pause",
            {f"notify_queue_consumers{{{WORK}}}": "0x20", f"notify_paused{{{SMS}}}": "1x20"},
        ),
        case(
            "NotifyProcessDown/archiver",
            "fires",
            {f"notify_queue_consumers{{{DEAD}}}": "0x20"},
            _page(),
        ),
        case(
            "NotifyProcessDown/archiver",
            "fires for an archiver that does not know the inbox",
            {
                f"notify_queue_consumers{{{DEAD}}}": "1x20",
                'notify_queue_consumers{queue="notify.inbox",role="inbox"}': "0x20",
            },
            _page(),
        ),
        case(
            "NotifyProcessDown/archiver",
            "fires for an archiver that does not know the replies",
            {
                f"notify_queue_consumers{{{DEAD}}}": "1x20",
                'notify_queue_consumers{queue="notify.replies",role="replies"}': "0x20",
            },
            _page(),
        ),
        case(
            "NotifyProcessDown/archiver",
            "fires if only receipts are not taken",
            {
                f"notify_queue_consumers{{{DEAD}}}": "1x20",
                'notify_queue_consumers{queue="notify.receipts",role="receipts"}': "0x20",
            },
            _page(),
        ),
        case("NotifyLoopLag", "fires for three long stalls", _lag("0x13 1 2 3x4"), LAGGING),
        case("NotifyLoopLag", "fires for constant lag", _lag("0x20", "0+20x20"), LAGGING),
        case("NotifyLoopLag", "is silent for one long stall", _lag("0x16 1x3", "0x16 5x3")),
        case("NotifyLoopLag", "is silent for a busy loop", _lag("0x20", "0+6x20")),
        case(
            "NotifyCapped/blocked",
            "fires for a new series",
            {BLOCKED: "_x15 20x5"},
            _ticket(channel="sms", provider="texts"),
        ),
        case(
            "NotifyCapped/blocked",
            "is silent for a small part of a campaign",
            {
                BLOCKED: "1x10 30x9",
                f'notify_attempts_total{{{SMS},provider="texts",outcome="sent"}}': "0+500x20",
            },
        ),
        case("NotifyCapped/flood", "fires at once", {FLOOD: "_x15 1x5"}, _ticket(channel="sms")),
        case(
            "NotifyCapped/country",
            "fires for the first",
            {CAPPED: "_x15 1x5"},
            _ticket(country="NG"),
        ),
        case(
            "NotifyTemplateUnreadable",
            "fires for the first failure",
            {UNREADABLE: "_x15 1x5"},
            _ticket(template="shipped"),
        ),
        case(
            "NotifyProcessDown/archiver",
            "is silent for a restart",
            {f"notify_queue_consumers{{{DEAD}}}": "1x9 0x3 1x6"},
        ),
        case(
            "NotifyProcessDown/archiver",
            "is silent while the archive is away",
            {f"notify_queue_consumers{{{DEAD}}}": "0x20", "notify_archive_up": "0x20"},
        ),
        case(
            "NotifyReceiptsMissed/silence",
            "fires",
            {TAKEN: "0+5x90", REPORTED: "0+5x9 45x80"},
            _ticket(channel="sms", provider="acme"),
            at="90m",
        ),
        case(
            "NotifyReceiptsMissed/silence",
            "fires although interim receipts come",
            {TAKEN: "0+5x90", INTERIM: "0+5x90", REPORTED: "0+5x9 45x80"},
            _ticket(channel="sms", provider="acme"),
            at="90m",
        ),
        case(
            "NotifyReceiptsMissed/silence",
            "is silent while they come",
            {TAKEN: "0+5x90", REPORTED: "0+5x90"},
            at="90m",
        ),
        case(
            "NotifyReceiptsMissed/silence",
            "is silent at night",
            {TAKEN: "0+5x9 45x80", REPORTED: "0+5x9 45x80"},
            at="90m",
        ),
        *(
            case(alert, f"fires {when}", series, _ticket(channel="sms", provider="acme"), at="90m")
            for alert, bad in (
                ("NotifyDeliveryRates/undelivered", BOUNCED),
                ("NotifyDeliveryRates/complaints", COMPLAINED),
            )
            for when, series in {
                "for half": {TAKEN: "0+4x90", REPORTED: "0+2x90", bad: "0+2x90"},
                "for the first batch": {TAKEN: "_x70 20x20", bad: "_x70 10x20"},
            }.items()
        ),
        *(
            case("NotifyDeliveryRates/undelivered", f"is silent {when}", series, at="90m")
            for when, series in {
                "without receipts": {TAKEN: "0+50x90"},
                "if only the few bounces are reported": {TAKEN: "0+50x90", BOUNCED: "0+1x90"},
                "for few failures": {TAKEN: "_x70 20x20", BOUNCED: "_x70 9x20"},
                "for few messages": {TAKEN: "_x70 19x20", BOUNCED: "_x70 19x20"},
                "for 5% in three parts": {TAKEN: "0+20x90", REPORTED: "0+57x90", BOUNCED: "0+3x90"},
                "an hour later": {TAKEN: "0+4x90", BOUNCED: "0+4x20 80x70"},
            }.items()
        ),
        *(
            case(
                "NotifyDeliveryRates/second_tries",
                f"fires {when}",
                series,
                _ticket(channel="sms", provider="acme"),
                at="90m",
            )
            for when, series in {
                "for the first three codes": {CODES: "_x70 3x20", RESCUED: "_x70 3x20"},
                "for filtered codes among delivered orders": {
                    TAKEN.replace("{", '{priority="normal",'): "0+50x90",
                    CODES: "0+1x90",
                    RESCUED: "0+1x90",
                },
            }.items()
        ),
        *(
            case("NotifyDeliveryRates/second_tries", f"is silent {when}", series, at="90m")
            for when, series in {
                "for two": {CODES: "_x70 2x20", RESCUED: "_x70 2x20"},
                "for a tenth": {CODES: "0+10x90", RESCUED: "0+1x90"},
                "for numbers that no provider reaches": {
                    CODES: "0+1x90",
                    RESCUED.replace("delivered", "queued"): "0+1x90",
                },
                "an hour later": {CODES: "0+1x90", RESCUED: "0+1x20 20x70"},
            }.items()
        ),
        *(
            case("NotifyDeliveryRates/complaints", f"is silent {when}", series, at="90m")
            for when, series in {
                "for two": {TAKEN: "0+1x90", COMPLAINED: "_x70 2x20"},
                "for 0.2%": {TAKEN: "0+500x90", COMPLAINED: "0+1x90"},
                "for few messages": {TAKEN: "_x70 19x20", COMPLAINED: "_x70 3x20"},
            }.items()
        ),
        case(
            "NotifyReceiptsMissed/silence",
            "is silent if none ever came",
            {TAKEN: "0+5x90"},
            at="90m",
        ),
        *(
            case(alert, "is silent an hour after a gap in the scrapes", series, at=at)
            for old in ["50x27 stale _x14 50x70"]
            for alert, series, at in (
                ("NotifyReceiptsMissed/status", {UNLISTED: old}, "90m"),
                ("NotifyReceiptsMissed/reply", {LOST_REPLIES: old}, "90m"),
                ("NotifyReceiptsMissed/account", {MISDIRECTED: old}, "90m"),
                ("NotifyDeliveryRates/undelivered", {TAKEN: old, BOUNCED: old}, "101m"),
            )
        ),
        *(
            case(
                "NotifySendingLate/heartbeat",
                what,
                {
                    f"{HEARTBEAT}{{{SMS}}}": "_x9 0x20",
                    'process_start_time_seconds{job="notify",process="exporter"}': "_x9 540x20",
                },
                *fires,
                at=at,
            )
            for what, at, fires in (
                ("is silent while a new exporter's causes are pending", "13m", ()),
                ("fires if a new exporter never sees one", "16m", (URGENT_PAGE,)),
            )
        ),
        case(
            "NotifyReceiptsMissed/status",
            "fires for the first one",
            {UNLISTED: "_x80 1x9"},
            _ticket(channel="sms", provider="acme"),
            at="90m",
        ),
        case(
            "NotifyReceiptsMissed/status",
            "fires for a later one",
            {UNLISTED: "1x80 2x9"},
            _ticket(channel="sms", provider="acme"),
            at="90m",
        ),
        case(
            "NotifyReceiptsMissed/status",
            "is silent an hour after the last one",
            {UNLISTED: "3x90", REPORTED: "0+5x90"},
            at="90m",
        ),
        case(
            "NotifyReceiptsMissed/reply",
            "fires for the first one",
            {LOST_REPLIES: "_x80 1x9"},
            _ticket(provider="acme"),
            at="90m",
        ),
        case(
            "NotifyReceiptsMissed/reply",
            "fires for a later one",
            {LOST_REPLIES: "1x80 2x9"},
            _ticket(provider="acme"),
            at="90m",
        ),
        case(
            "NotifyReceiptsMissed/reply",
            "is silent an hour later",
            {LOST_REPLIES: "3x90"},
            at="90m",
        ),
        case(
            "NotifyReceiptsMissed/account",
            "fires for the first one",
            {MISDIRECTED: "_x80 1x9"},
            _ticket(channel="sms", provider="acme"),
            at="90m",
        ),
        case(
            "NotifyReceiptsMissed/account",
            "is silent an hour later",
            {MISDIRECTED: "3x90"},
            at="90m",
        ),
        case(
            "NotifyArchiverLate/callbacks",
            "fires",
            {"notify_callbacks_oldest_waiting_seconds": "600+60x20"},
            _ticket(),
        ),
        case(
            "NotifyArchiverLate/callbacks",
            "is silent for a restart of RabbitMQ",
            {"notify_callbacks_oldest_waiting_seconds": "0x15 0+60x5"},
        ),
        case(
            "NotifyArchiverLate/queues",
            "fires by age",
            {"notify_archive_oldest_waiting_seconds": "0+60x40"},
            _ticket(),
            at="40m",
        ),
        case(
            "NotifyArchiverLate/queues",
            "fires by number",
            {f'notify_queue_messages{{{DEAD},state="ready"}}': "9000x20"},
            _ticket(),
        ),
        case(
            "NotifyArchiverLate/queues",
            "is silent for a burst",
            {f'notify_queue_messages{{{DEAD},state="ready"}}': "0x9 9000x5 0x5"},
        ),
        case(
            "NotifyDeadLetters/many",
            "fires",
            {letters: "0+2x20", delivered: "0+20x20"},
            _ticket(channel="sms"),
        ),
        case(
            "NotifyDeadLetters/many",
            "fires where nothing is delivered",
            {letters: "0+2x20"},
            _ticket(channel="sms"),
        ),
        case(
            "NotifyDeadLetters/many",
            "is silent for one in a hundred",
            {letters: "0+2x20", delivered: "0+200x20"},
        ),
        case("NotifyDeadLetters/many", "is silent for few", {letters: "0+1x20"}),
        case("NotifyDeadLetters/many", "is silent for who wants nothing", {unwanted: "0+20x20"}),
        case(
            "NotifyRedisMemory/usage",
            "fires as a ticket",
            {used: "80x20", most: "100x20"},
            _ticket(),
        ),
        case(
            "NotifyRedisMemory/usage", "fires as a page", {used: "95x20", most: "100x20"}, _page()
        ),
        case(
            "NotifyRedisMemory/shard",
            "names a shard",
            {
                used: "10x20",
                most: "100x20",
                f"notify_ledger_shard_memory_used_bytes{{{SHARD}}}": "95x20",
                f"notify_ledger_shard_memory_max_bytes{{{SHARD}}}": "100x20",
            },
            _page(shard="10.0.1.2:6379"),
        ),
        case(
            "NotifyRedisRestore/shard",
            "is silent an hour after the loss",
            {UNREVIEWED: "1x20", SHARD_LOSS: "-2500x20"},
        ),
        case("NotifyRedisMemory/full", "is silent without a limit", {used: "60x20", most: "0x20"}),
        case("NotifyRedisMemory/usage", "is silent with room", {used: "60x20", most: "100x20"}),
        case("NotifyRedisMemory/usage", "is silent without a limit", {used: "60x20", most: "0x20"}),
        case("NotifyProcessDown/beat", "fires", {f'{LEADING}a:9471"}}': "0x20"}, _page()),
        case(
            "NotifyProcessDown/beat",
            "is silent where another leads",
            {f'{LEADING}a:9471"}}': "0x20", f'{LEADING}b:9471"}}': "0x10 1x9"},
        ),
        case("NotifyNothingScraped", "fires", {'up{job="other"}': "1x20"}, _page(job="notify")),
        case("NotifyNothingScraped", "is silent", {f"up{{{TARGET}}}": "0x20"}),
        case("NotifyProcessDown/beat", "fires where no beat is scraped", {"up": "1x20"}, _page()),
        case(
            "NotifyProcessDown/exporter",
            "fires where no exporter is scraped",
            {"up": "1x20"},
            _page(),
        ),
    ]


def _caught_up_before_the_first_scrape() -> list[Case]:
    """The counters never change, so only the beat's start time says whether they are news."""
    beat = 'job="notify",instance="a:9471"'
    counters = {
        f"notify_schedule_lag_seconds_count{{{beat}}}": "_x10 1x80",
        f'notify_schedule_lag_seconds_bucket{{{beat},le="60.0"}}': "_x10 0x80",
        f'notify_schedule_occurrences_total{{{beat},outcome="missed"}}': "_x10 1x80",
        f"process_start_time_seconds{{{beat}}}": "_x10 590x80",
    }
    alerts = {
        "NotifyScheduleMisfired/late": _ticket(),
        "NotifyScheduleMisfired/missed": _ticket(outcome="missed"),
    }
    return [
        Case(alert=alert, what=what, series=counters, at=at, fires=fires)
        for alert, labels in alerts.items()
        for what, at, fires in (
            ("fires for what a new beat did before its first scrape", "15m", (labels,)),
            ("is silent an hour after that beat started", "75m", ()),
        )
    ]


def _cases() -> list[Case]:
    found = [case for alert, pair in _PAIRS.items() for case in _from(alert, pair)]
    return [*found, *_more(), *_caught_up_before_the_first_scrape()]


CASES = _cases()
