"""``notify.toml``: servers, logs and metrics; and ``Settings``, the whole configuration."""

import re
from collections.abc import Mapping, Sequence
from functools import cached_property
from itertools import pairwise
from pathlib import Path
from typing import Annotated, Any, Final, Literal, Self
from urllib.parse import urlsplit

from pydantic import AfterValidator, Field, PrivateAttr, model_validator

from notify.config.alertmanager import AlertReceiver, ReceiverName
from notify.config.allowlist import AllowlistSettings
from notify.config.api_keys import ApiKey
from notify.config.callbacks import CALLBACKS_FILE, CallbackSettings
from notify.config.categories import Category
from notify.config.channels import (
    AttachmentSettings,
    ChannelSettings,
    EmailSettings,
    EndpointSettings,
    PhoneSettings,
    SmsSettings,
    TextSettings,
    WebhookSettings,
)
from notify.config.encryption import EncryptionSettings
from notify.config.inbox import InboxChannel, InboxSettings
from notify.config.links import LinkSettings
from notify.config.receipts import ReceiptSettings
from notify.config.types import (
    Age,
    AgeOrZero,
    AmqpUrl,
    CertificateFile,
    Duration,
    HttpUrls,
    RedisClusterUrl,
    RedisUrl,
    SecretFile,
    Strict,
    Whole,
    read_sentinel_url,
)
from notify.config.web import ApiSettings, ConsoleSettings, SmtpSettings
from notify.core.channels import CHANNEL_SPECS, CHANNELS, ChannelName, has_phone_numbers
from notify.core.directory.keywords import keyword_form
from notify.core.lifecycle.guard_retention import DEFAULT_RETENTION, Retentions
from notify.core.notification import PRIORITIES
from notify.core.outcomes import DEFAULT_RETRY_DELAYS, Reason
from notify.core.workflows.runs import PERSON
from notify.errors import ConfigError, FieldProblem

WORKERS: Final = {"urgent": ("urgent",), "normal": ("normal", "bulk")}
"""The workers, and the priorities that each delivers."""
# Each process with the distance of its port from ``metrics.first_port``. Sites scrape these ports,
# so they never change. The workers for one channel are for sites that split their workers.
PROCESSES: Final[Mapping[tuple[str, ...], int]] = {
    ("urgent",): 0,
    ("normal",): 1,
    ("archiver",): 2,
    ("beat",): 3,
    ("exporter",): 4,
    **{
        (channel, worker): spec.metrics_port + number
        for channel, spec in CHANNEL_SPECS.items()
        for number, worker in enumerate(WORKERS)
    },
    ("api",): 11,
}
# The distance between the ports of two copies of a process; it leaves room for new processes.
_PORTS_PER_COPY: Final = 20
_DAY: Final = 86400.0
_DATABASE: Final = re.compile(r"sqlite:///.+|postgresql(\+psycopg)?://.+/.+", re.DOTALL)
_PORT: Final = re.compile(r"(?:\[[^\]]*\]|[^\[:/]*):([^/]*)")


def _ascending(retry_delays: tuple[int, ...]) -> tuple[int, ...]:
    if any(low >= high for low, high in pairwise(retry_delays)):
        raise ValueError("must be whole seconds in ascending order")
    return retry_delays


RetryDelays = Annotated[
    tuple[Annotated[Whole, Field(ge=1, le=86400)], ...],
    Field(min_length=1, max_length=20),
    AfterValidator(_ascending),
]


class BrokerSettings(Strict):
    """RabbitMQ: where it is, and how long we wait for it."""

    urls: tuple[AmqpUrl, ...] = Field(
        default=("amqp://guest:guest@127.0.0.1:5672/notify",), min_length=1, repr=False
    )
    """The RabbitMQ nodes, tried in this order. The path is the virtual host, which only Notify
    should use."""
    management_url: HttpUrls = Field(default="http://guest:guest@127.0.0.1:15672", repr=False)
    """The management API. If you list several, separated by commas, the first that responds is
    used. The user needs the tag "monitoring". To declare the topology it needs "policymaker", or
    "administrator" if the virtual host does not exist yet."""
    password_file: SecretFile | None = None
    """The password for urls and management_url."""
    management_password_file: SecretFile | None = None
    """The password for management_url, if it differs from password_file."""
    ca_file: CertificateFile | None = Field(default=None, repr=False)
    """For amqps:// and https://: CA certificates (PEM) to trust instead of the system's."""
    heartbeat: Whole = Field(default=10, ge=2, le=60)
    """The AMQP heartbeat interval in seconds. A dead connection is detected after about twice this
    time."""
    connect_timeout: Duration = 3.0
    """How long to wait for a connection."""
    confirm_timeout: Duration = 10.0
    """How long to wait until RabbitMQ confirms a publish."""
    retry_delays: RetryDelays = DEFAULT_RETRY_DELAYS
    """The delays of the delay queues, in seconds. A retry waits in the shortest one that is long
    enough. After a change, run "notify queues declare" and restart the workers."""
    delivery_limit: Whole = Field(default=10, ge=1, le=1000)
    """A message that is redelivered more often than this is dead-lettered."""

    @model_validator(mode="after")
    def _check_password(self) -> Self:
        urls = [urlsplit(url) for url in self.urls]
        if self.password_file is None and any(url.username and not url.password for url in urls):
            raise FieldProblem("urls", "a user without a password: set password_file")
        return self

    def starting_with(self, url: str) -> Self:
        """A copy whose ``urls`` are rotated so that this one is tried first."""
        first = self.urls.index(url)
        return self.model_copy(update={"urls": self.urls[first:] + self.urls[:first]})


class RedisSettings(Strict):
    """Redis: the ledger of what happened to each notification, and the schedules."""

    url: RedisUrl = Field(default="redis://127.0.0.1:6379/0", repr=False)
    """The Redis or Valkey server, which must have maxmemory-policy noeviction. With sentinels and a
    primary named "main", use redis+sentinel://10.0.0.1:26379,10.0.0.2:26379/main/0, or
    rediss+sentinel for TLS."""
    password_file: SecretFile | None = None
    """The password of the user in url, such as "default"."""
    sentinel_password_file: SecretFile | None = None
    """The password of the sentinels."""
    cluster_url: RedisClusterUrl = Field(default=None, repr=False)
    """A Redis or Valkey cluster for the ledger, by some of its nodes:
    redis://10.0.1.1:6379,10.0.1.2:6379, or rediss for TLS. Everything else stays at url. An
    existing ledger must be moved there with "notify ledger move"."""
    cluster_password_file: SecretFile | None = None
    """The password of the user in cluster_url, if it differs from password_file."""
    prefix: str = Field(default="notify", pattern=r"^[a-z0-9_-]{1,32}$")
    """The prefix of every Redis key."""
    timeout: Duration = 2.0
    """How long to wait for Redis."""
    replicas: Whole | None = Field(default=None, ge=0, le=5)
    """How many replicas must confirm a claim before the notification is sent. Workers pause while
    fewer do. Outcomes, schedules and suppressions wait for the same number. The default is one if
    the server has any replica."""
    durability: Literal["disk", "replicas"] = "disk"
    """What keeps the data if the server dies. With "disk", it must have an append-only file. Use
    "replicas" for a managed server that has none: Notify then waits for a replica instead of the
    disk, and sends nothing without one."""
    assume_noeviction: bool = False
    """For a managed server that does not report its maxmemory-policy: your word that it is
    noeviction. A policy that the server does report still counts."""
    compact_after: Duration | None = None
    """How long after its last change the entry of a finished notification is compacted to less
    than a third of its size, such as "6h". By default nothing is compacted."""

    @model_validator(mode="before")
    @classmethod
    def _expect_a_replica(cls, values: Any) -> Any:
        if isinstance(values, dict) and values.get("durability") == "replicas":
            return values | {"replicas": 1} if values.get("replicas") is None else values
        return values

    @model_validator(mode="after")
    def _check_durability(self) -> Self:
        if self.durability == "replicas" and not self.replicas:
            raise FieldProblem("replicas", 'must be at least 1 with durability = "replicas"')
        return self

    @model_validator(mode="after")
    def _check_sentinels(self) -> Self:
        if self.sentinel_password_file and read_sentinel_url(self.url) is None:
            raise FieldProblem("sentinel_password_file", "url names no sentinels")
        return self

    @model_validator(mode="after")
    def _check_cluster(self) -> Self:
        if self.cluster_password_file and not self.cluster_url:
            raise FieldProblem("cluster_password_file", "cluster_url is not set")
        return self


def _check_database_url(url: str) -> str:
    if not _DATABASE.fullmatch(url):
        raise ValueError("must be sqlite:///FILE or postgresql://USER@HOST/DATABASE")
    host = "" if url.startswith("sqlite:") else url.partition("://")[2].partition("?")[0]
    port = _PORT.match(host.rpartition("@")[2])
    if port and not (port[1].isascii() and port[1].isdecimal() and 0 < int(port[1]) < 65536):
        raise ValueError("must have a number between 1 and 65535 as its port")
    return url


ArchiveUrl = Annotated[str, AfterValidator(_check_database_url)]


class KeepLess(Strict):
    """A shorter retention for the dead letters of one reason, one channel, or both."""

    reason: Reason | None = None
    """The reason of the dead letters, such as "suppressed"."""
    channel: ChannelName | None = None
    """Their channel."""
    keep: Age
    """How long they are kept, if that is shorter than archive.keep. keep_open still applies."""

    @model_validator(mode="after")
    def _check_selection(self) -> Self:
        if self.reason is None and self.channel is None:
            raise ValueError("needs a reason or a channel; for all dead letters set archive.keep")
        return self


class ArchiveSettings(Strict):
    """Records and dead letters. The archiver deletes entries beyond the age or count limit."""

    url: ArchiveUrl = Field(default="sqlite:///var/archive.sqlite3", repr=False)
    """A SQLite file (three slashes and a path), or PostgreSQL if you have several hosts:
    postgresql://notify@db.internal/notify?sslmode=verify-full."""
    password_file: SecretFile | None = None
    """The password of the PostgreSQL user."""
    keep: Age | None = None
    """How long dead letters are kept. Without this key and keep_most, they stay until you run
    "notify dead purge"."""
    keep_most: Whole | None = Field(default=None, ge=1000)
    """The maximum number of dead letters to keep."""
    keep_less: tuple[KeepLess, ...] = ()
    keep_open: Age = 30 * _DAY
    """Open dead letters are kept at least this long, regardless of keep and keep_most."""
    writers: Whole = Field(default=1, ge=1, le=16)
    """How many archivers may write receipts and purge at the same time. With redis.cluster_url,
    they also write records in parallel. Set it to the number of archivers if one cannot keep up.
    SQLite has one writer."""
    keep_sent: AgeOrZero = 7 * _DAY
    """How long the record of a sent notification is kept. With 0, workers write no such records:
    only dead letters can be found by recipient, and receipts cannot be used. The records of a
    digest's items stay for as long as it has a dead letter or an inbox item."""
    keep_audit: Age | None = None
    """How long the archive keeps the audit log; by default forever. Erasures always stay."""
    keep_batches: Age | None = None
    """How long a batch or a replay is kept after it has ended, and at least as long as it has a
    dead letter. By default it stays, because it keeps the same file from being sent again."""
    content_budget: Whole = Field(default=2**30, ge=2**20, le=2**50)
    """The bytes that kept content may occupy, over all channels. Beyond that, the oldest is
    deleted early."""
    max_backlog: Whole = Field(default=200_000, ge=1000, le=10**9)
    """The maximum number of records that wait in Redis for the archiver, at about 300 bytes each.
    Beyond that, the oldest are dropped and counted, because a full Redis would stop all sending."""

    @model_validator(mode="after")
    def _check_password(self) -> Self:
        if self.password_file is not None and self.url.startswith("sqlite:"):
            raise ValueError("password_file is for PostgreSQL; a file of SQLite has no password")
        return self

    @property
    def limited(self) -> bool:
        """Whether anything is ever purged."""
        return self.keep is not None or self.keep_most is not None or bool(self.keep_less)


def _read_keyword(text: str) -> str:
    keyword = keyword_form(text)
    if not 0 < len(keyword) <= 32 or not keyword.isprintable():
        raise ValueError("must be 1 to 32 printable characters")
    return keyword


_Keyword = Annotated[str, AfterValidator(_read_keyword)]


class SuppressionSettings(Strict):
    """Opt-outs."""

    unsubscribe_scope: Literal["optional", "all"] = "optional"
    """What an unsubscribe from email stops. With "optional", the address still gets urgent email
    and that of required categories. With "all" it gets nothing, also after earlier events."""
    stop_words: tuple[_Keyword, ...] = (
        *("STOP", "STOPALL", "STOP ALL", "UNSUBSCRIBE", "CANCEL", "END"),
        *("QUIT", "REVOKE", "OPTOUT", "OPT OUT", "ARRET", "UNSUBSCRIBE FROM ALL"),
    )
    """A reply that is one of these suppresses its sender. Case, accents and punctuation do not
    matter. Except for CANCEL and END, neither do courtesy, repetition and a signature."""
    start_words: tuple[_Keyword, ...] = ("START", "UNSTOP")
    """A reply that is one of these removes its sender's earlier opt-out."""
    marketing_stop_words: tuple[_Keyword, ...] = ("STOP PROMOTIONS", "UNSUBSCRIBE FROM PROMOS")
    """A WhatsApp reply or button that is one of these stops only its sender's optional messages."""
    marketing_resume_words: tuple[_Keyword, ...] = ("RESUME PROMOTIONS",)
    """A WhatsApp reply or button that is one of these ends that opt-out."""

    @model_validator(mode="after")
    def _check_words(self) -> Self:
        if both := sorted({*self.stop_words} & {*self.start_words}):
            raise FieldProblem("start_words", f"{both[0]} is also in stop_words")
        if both := sorted({*self.marketing_stop_words} & {*self.marketing_resume_words}):
            problem = f"{both[0]} is also in marketing_stop_words"
            raise FieldProblem("marketing_resume_words", problem)
        return self


def _check_audit(destination: str) -> str:
    if destination not in ("syslog", "stderr") and not destination.startswith("/"):
        raise ValueError('must be "syslog", "stderr" or the absolute path of a file')
    return destination


class LogSettings(Strict):
    """Logs: one line per event."""

    level: Literal["DEBUG", "INFO", "WARNING", "ERROR"] = "INFO"
    """DEBUG, INFO, WARNING or ERROR."""
    format: Literal["auto", "json", "text"] = "auto"
    """json, text or auto. auto uses text on a terminal and in the journal, and JSON elsewhere."""
    audit: Annotated[str, AfterValidator(_check_audit)] = "syslog"
    """Where commands and the console record who did what: "syslog", which needs /dev/log, "stderr",
    or the absolute path of a file to append to."""


class MetricsSettings(Strict):
    """Prometheus metrics: each process on a port of its own, from the first one on."""

    address: str = "127.0.0.1"
    """The address on which each process serves GET /metrics, /live and /ready."""
    first_port: Whole = Field(default=9464, ge=0, le=65000)
    """The port of "worker urgent". The next ports go to worker normal, the archiver, the beat, the
    exporter, the single-channel workers and the API, in that order. 0 disables metrics."""
    # The exporter's watchdog waits for a look, and the alert about silence for two heartbeats.
    look_every: Duration = Field(default=15.0, le=60)
    """How often the exporter polls RabbitMQ and Redis."""
    heartbeats: bool = True
    """Whether the exporter publishes a heartbeat to each queue."""
    heartbeat_every: Duration = Field(default=60.0, ge=1, le=90)
    """The interval between heartbeats. The alerts assume one minute."""

    def port(self, *process: str, copy: int = 1) -> int:
        """The port of a process, which is named as in ``PROCESSES``; 0 if it has none.

        Each further ``copy`` of the process on the same host is 20 ports higher.
        """
        if not self.first_port:
            return 0
        port = self.first_port + PROCESSES[process] + (copy - 1) * _PORTS_PER_COPY
        return port if copy >= 1 and port < 65536 else 0


class ApplicationSettings(Strict):
    """Only for the configuration of an application, which publishes and delivers nothing."""

    channels: tuple[ChannelName, ...] = ()
    """Only for an application's own configuration: the channels that it sends to. They need no
    files and have no providers, so a worker does not start if this key is set."""


class Settings(Strict):
    """The whole configuration, as returned by ``load_settings``."""

    broker: BrokerSettings = BrokerSettings()
    redis: RedisSettings = RedisSettings()
    archive: ArchiveSettings = ArchiveSettings()
    log: LogSettings = LogSettings()
    metrics: MetricsSettings = MetricsSettings()
    api: ApiSettings = ApiSettings()
    smtp: SmtpSettings = SmtpSettings()
    console: ConsoleSettings = ConsoleSettings()
    receipts: ReceiptSettings = ReceiptSettings()
    suppressions: SuppressionSettings = SuppressionSettings()
    allowlist: AllowlistSettings = AllowlistSettings()
    links: LinkSettings = LinkSettings()
    encryption: EncryptionSettings = EncryptionSettings()
    alertmanager: dict[ReceiverName, AlertReceiver] = Field(default_factory=dict)
    """A table [alertmanager.NAME] for each receiver of Prometheus's Alertmanager."""
    application: ApplicationSettings = ApplicationSettings()
    channels: dict[ChannelName, ChannelSettings] = Field(default_factory=dict)
    callbacks: dict[str, CallbackSettings] = Field(default_factory=dict)
    categories: dict[str, Category] = Field(default_factory=dict)
    api_keys: dict[str, ApiKey] = Field(default_factory=dict)
    # Set by the loader; these are not keys of any file.
    _directory: Path = PrivateAttr(default=Path("config"))
    _problems: Mapping[str, Sequence[str]] = PrivateAttr(default_factory=dict)
    _deprecations: Sequence[str] = PrivateAttr(default=())
    _withdrawn: Sequence[str] = PrivateAttr(default=())

    @model_validator(mode="after")
    def _check_receipts(self) -> Self:
        if self.receipts.secret_file and not self.archive.keep_sent:
            raise FieldProblem(
                "archive.keep_sent", "must not be 0, because receipts need the record"
            )
        return self

    @property
    def directory(self) -> Path:
        return self._directory

    @property
    def templates(self) -> Path:
        return self._directory / "templates"

    @property
    def problems(self) -> list[str]:
        """The errors in channel and profile files. Files without errors remain in use."""
        return [problem for found in self._problems.values() for problem in found]

    def read_from(
        self,
        directory: Path,
        problems: Mapping[str, Sequence[str]] | None = None,
        *,
        deprecations: Sequence[str] = (),
        withdrawn: Sequence[str] = (),
    ) -> Self:
        """A copy that records its directory, and the problems of each channel or file."""
        settings = self.model_copy()
        settings._directory = directory.absolute()
        settings._problems = problems or {}
        settings._deprecations, settings._withdrawn = deprecations, withdrawn
        return settings

    @property
    def deprecations(self) -> Sequence[str]:
        """One line for each old key that is still read, which names its replacement."""
        return self._deprecations

    @property
    def withdrawn(self) -> Sequence[str]:
        """One line for each key or variable that is set, but no longer has any effect."""
        return self._withdrawn

    def channel(self, name: str) -> ChannelSettings:
        """Returns a channel's settings.

        Raises ``ConfigError`` if the channel's file is invalid, and ``KeyError`` if it has none.
        """
        if name not in self.channels:
            self.raise_if_invalid(name)
        return self.channels[name]

    def retention(self, channel: str | None) -> float:
        """Returns a channel's ``send.retention``, or the default if it is not configured."""
        found = self.channels.get(channel or "")
        return found.send.retention if found else DEFAULT_RETENTION

    def retentions(self, channel: str | None = None) -> Retentions:
        """Returns what determines how long Redis remembers a notification on this channel."""
        longest = max(map(self.retention, self.channels), default=DEFAULT_RETENTION)
        return Retentions(self.retention(channel), self.retention(PERSON), longest)

    def raise_if_invalid(self, channel: str) -> None:
        """Raises ``ConfigError`` if errors in the channel's file kept it out of ``channels``."""
        if channel in self._problems:
            raise ConfigError(self._problems[channel])

    @property
    def knows_all_callbacks(self) -> bool:
        """Whether these settings have all of the site's callbacks.

        False for an application, which has no ``callbacks.toml``, and while that file has errors.
        """
        return not self.application.channels and CALLBACKS_FILE not in self._problems

    @property
    def attachments(self) -> AttachmentSettings:
        """What emails may carry; nothing without such a channel."""
        email = self.channels.get("email")
        return email.attachments if isinstance(email, EmailSettings) else AttachmentSettings()

    @cached_property
    def texts(self) -> TextSettings:
        """How numbers and texts are read; the defaults without such a channel."""
        sms = self.channels.get("sms")
        return sms.texts if isinstance(sms, SmsSettings) else TextSettings()

    @property
    def endpoints(self) -> EndpointSettings:
        """When endpoints are given up; the defaults without such a channel."""
        webhook = self.channels.get("webhook")
        return webhook.endpoints if isinstance(webhook, WebhookSettings) else EndpointSettings()

    @property
    def inbox(self) -> InboxSettings:
        """Retention and browser access of the inbox; the defaults without such a channel."""
        channel = self.channels.get("inbox")
        return channel.inbox if isinstance(channel, InboxChannel) else InboxSettings()

    @property
    def forwards_replies(self) -> bool:
        """Whether a provider has a ``replies_callback``."""
        return any(each.replies_callbacks for each in self.phone_channels.values())

    @property
    def phone_channels(self) -> dict[str, PhoneSettings]:
        """The configured channels whose recipients are phone numbers."""
        return {n: each for n, each in self.channels.items() if isinstance(each, PhoneSettings)}

    @property
    def keeps_content(self) -> bool:
        """Whether a channel keeps the content of sent messages."""
        return any(each.content.keep for each in self.channels.values())

    def channels_like(self, channel: str) -> list[str]:
        """Returns the channel, and the configured ones that reach the same phone numbers."""
        others = self.phone_channels if has_phone_numbers(channel) else ()
        return [*dict.fromkeys((channel, *others))]

    def queues(self) -> list[tuple[str, str]]:
        """Every (channel, priority) in a fixed order, of channels whose file is wrong too."""
        known = {*self.channels, *self._problems}
        return [(name, p) for name in CHANNELS if name in known for p in PRIORITIES]
