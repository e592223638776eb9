"""The base class of all settings, its error messages, and the types of fields."""

import re
import ssl
from base64 import b64decode
from collections.abc import Mapping
from dataclasses import dataclass, field
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from pathlib import Path
from typing import Annotated, Any, Final, Self
from urllib.parse import unquote, urlsplit

from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    SecretStr,
    WrapValidator,
)
from pydantic_core import ErrorDetails

from notify.config.file_values import from_file
from notify.core.fields.recipient_syntax import address_problem


class Strict(BaseModel):
    """A section of the configuration: unknown keys are errors, values do not change.

    A derived value that is needed for each notification is a ``cached_property``.
    """

    # Most models are only parts of others. Validators of their own would take 3 MB per process.
    model_config = ConfigDict(extra="forbid", frozen=True, validate_default=True, defer_build=True)

    def model_copy(self, *, update: Mapping[str, Any] | None = None, deep: bool = False) -> Self:
        """A copy without the cached properties, which may not fit the updated fields."""
        copy = super().model_copy(update=update, deep=deep)
        for name in vars(copy).keys() - type(self).model_fields.keys():
            del vars(copy)[name]
        return copy


_MESSAGES: Final = {
    "dataclass_type": "must be values by name",
    "extra_forbidden": "unknown key",
    "invalid_key": "is not declared",
    "missing": "is required",
    "int_parsing": "must be a valid integer",
    "string_unicode": "must be a valid string, without unpaired surrogates",
    "decimal_type": "must be a valid decimal number",
    "timezone_aware": "must have timezone information, such as Z or +01:00",
    "string_type": "must be text",
    "too_short": "must not be empty",
    "tuple_type": "must be a list",
    "unexpected_keyword_argument": "is not declared",
}


def describe_error(item: ErrorDetails) -> str:
    """Rewords a pydantic error for operators. It never quotes the value, which may be secret."""
    if item["type"] == "value_error":
        return item["msg"].removeprefix("Value error, ")
    text = re.sub(r"^[A-Z][A-Za-z ]*? should ", "must ", item["msg"])
    text = text.partition(" after validation")[0]
    return _MESSAGES.get(item["type"], text[:1].lower() + text[1:])


def root_causes(errors: list[ErrorDetails]) -> list[ErrorDetails]:
    """Drops the errors about lists that are too short only because their items are invalid."""
    locations = [item["loc"] for item in errors]
    return [
        item
        for item in errors
        if item["type"] != "too_short"
        or not any(
            len(at) > len(item["loc"]) and at[: len(item["loc"])] == item["loc"] for at in locations
        )
    ]


# Numbers and durations

_UNITS = {"s": 1.0, "m": 60.0, "h": 3600.0, "d": 86400.0}
_DURATION = re.compile(r"([0-9]+(?:\.[0-9]+)?)\s*([smhd])")


def parse_duration(value: Any) -> float:
    """Seconds from a number or from text such as ``"15m"``. Raises ``ValueError``."""
    if isinstance(value, bool) or not isinstance(value, int | float | str):
        raise ValueError('must be a duration such as "10s", "15m", "24h" or "7d"')
    if isinstance(value, int | float):
        try:
            return float(value)
        except OverflowError:
            raise ValueError("must be a shorter duration") from None
    match = _DURATION.fullmatch(value.strip())
    if match is None:
        raise ValueError('must be a duration such as "10s", "15m", "24h" or "7d"')
    return float(match[1]) * _UNITS[match[2]]


def _positive(value: float) -> float:
    if not 0 < value <= 366 * 86400:
        raise ValueError("must be longer than 0 and at most a year")
    return value


def _check_age(value: float) -> float:
    if not 1 <= value / _UNITS["d"] <= 20 * 366:
        raise ValueError("must be at least a day and at most 20 years")
    return value


def read_age_or_zero(value: Any) -> float:
    seconds = parse_duration(0 if value == "0" else value)
    return seconds and _check_age(seconds)


def _no_boolean(value: Any) -> Any:
    if isinstance(value, bool):
        raise ValueError("must be a number")
    return value


Whole = Annotated[int, BeforeValidator(_no_boolean)]
Number = Annotated[float, BeforeValidator(_no_boolean)]
Duration = Annotated[float, BeforeValidator(parse_duration), AfterValidator(_positive)]
Age = Annotated[float, BeforeValidator(parse_duration), AfterValidator(_check_age)]
"""How long something is kept."""
AgeOrZero = Annotated[float, BeforeValidator(read_age_or_zero)]


# Languages

_LANGUAGE = re.compile(r"[a-z]{2,3}(?:-[a-z0-9]{1,8}){0,7}")


def _language_key(value: str) -> str:
    tag = value.lower().replace("_", "-")
    if not _LANGUAGE.fullmatch(tag):
        raise ValueError("must be a language tag such as de or pt-BR")
    return tag


LanguageKey = Annotated[str, AfterValidator(_language_key)]
"""A language tag as the key of a table, in lower case."""


# Files

_MIN_SECRET: Final = 24
_CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----", re.S)


def _secret(value: Any) -> SecretStr:
    """Reads a secret from its file; one trailing line break is not part of it."""
    if isinstance(value, SecretStr):
        return value
    if not isinstance(value, str) or not value:
        raise ValueError("must be the path of a file")
    try:
        text = Path(value).read_text(encoding="utf-8")
    except OSError as error:
        raise ValueError(f"cannot be read: {error.strerror}") from None
    except UnicodeDecodeError:
        raise ValueError("is not UTF-8 text") from None
    if not text.strip():
        raise ValueError("is empty")
    return from_file(SecretStr(text.removesuffix("\n").removesuffix("\r")), value, _secret)


def read_signing_secret(value: Any) -> SecretStr:
    """A key of Standard Webhooks from its file: base64, perhaps after "whsec_".

    Raises ``ValueError``. Stricter than libraries, which skip what is not base64 and then
    sign with another key than the receiver has.
    """
    secret = _secret(value)
    coded = secret.get_secret_value().removeprefix("whsec_")
    try:
        key = b64decode(coded + "=" * (-len(coded) % 4), validate=True)
    except ValueError:
        raise ValueError('must be base64, with or without "whsec_" before it') from None
    if not 24 <= len(key) <= 64:
        raise ValueError("must be a key of 24 to 64 bytes")
    return secret


def check_public_key(key: SecretStr, size: int) -> None:
    """Raises ``ValueError`` unless the key is ``size`` bytes in base64."""
    try:
        valid = len(b64decode(key.get_secret_value().strip(), validate=True)) == size
    except ValueError:
        valid = False
    if not valid:
        raise ValueError(f"must be the provider's public key: {size} bytes in base64, on one line")


def _certificates(value: Any) -> str:
    """Reads the certificates of a PEM file, without the comments that surround them."""
    if isinstance(value, SecretStr):
        text = value.get_secret_value()
    elif not isinstance(value, str) or not value:
        raise ValueError("must be the path of a file")
    else:
        try:
            text = Path(value).read_text(encoding="ascii", errors="replace")
        except OSError as error:
            raise ValueError(f"cannot be read: {error.strerror}") from None
    found = "\n".join(_CERTIFICATE.findall(text))
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=found)
    except (ssl.SSLError, ValueError):
        raise ValueError("is not a certificate file") from None
    return from_file(found, value, _certificates) if isinstance(value, str) else found


def _long_enough(secret: SecretStr) -> SecretStr:
    if len(secret) < _MIN_SECRET:
        raise ValueError(f'must have at least {_MIN_SECRET} characters: "openssl rand -hex 32"')
    return secret


SecretFile = Annotated[SecretStr, BeforeValidator(_secret)]
RandomSecret = Annotated[SecretFile, AfterValidator(_long_enough)]
# The validation of a text would drop the mark of ``from_file``.
CertificateFile = Annotated[str, WrapValidator(lambda value, _: _certificates(value))]


# Addresses and URLs


def _split_commas(value: Any) -> Any:
    """Splits a text at its commas, so that a list fits into an environment variable."""
    if isinstance(value, str):
        return [item.strip() for item in value.split(",") if item.strip()]
    return value


def _network(value: Any) -> IPv4Network | IPv6Network:
    if isinstance(value, IPv4Network | IPv6Network):
        return value
    try:
        network = ip_network(value if isinstance(value, str) else "")
    except ValueError:
        raise ValueError('must be a network such as "10.20.0.0/16" or "fd12:3456::/32"') from None
    if network.prefixlen == 0:
        raise ValueError("must not cover all addresses")
    return network


def is_loopback(host: str) -> bool:
    """Whether the name or address means this machine; makes no DNS query."""
    try:
        return ip_address(host.strip("[]")).is_loopback
    except ValueError:
        return host.lower() == "localhost"


def _mailbox(value: str) -> str:
    problem = address_problem(value)
    if problem is not None:
        raise ValueError(problem)
    if not value.rpartition("@")[0].isascii():
        raise ValueError("must be ASCII before the @, so that every server accepts it")
    return value


def _empty_as_none(value: Any) -> Any:
    return None if value == "" else value


def _check_url(value: str, *schemes: str) -> str:
    try:
        parts = urlsplit(value)
        usable = parts.scheme in schemes and bool(parts.hostname) and parts.port != 0
    except ValueError:
        usable = False
    if not usable:
        raise ValueError(f"must be a URL with a host, starting with {' or '.join(schemes)}://")
    return value


def _check_login(value: str) -> str:
    """Refuses a password with an unescaped "/": its start would be taken for the host."""
    if "@" in "".join(re.split("[/?#]", value.partition("://")[2])[1:]):
        raise ValueError(
            "has an @ after its host: a password has / ? # , % as %2F %3F %23 %2C %25 in a URL,"
            " or comes from password_file"
        )
    return value


def _base_url(url: str) -> str:
    if "@" in urlsplit(url).netloc or any(c in "?#" or not "!" <= c <= "~" for c in url):
        raise ValueError("must be ASCII, without a login, a query, a fragment or spaces")
    return url.rstrip("/")


def _http_urls(value: str) -> str:
    urls = (_check_login(url.strip()) for url in value.split(","))
    return ",".join(_check_url(url, "http", "https") for url in urls)


NetworkField = Annotated[IPv4Network | IPv6Network, BeforeValidator(_network)]
Networks = Annotated[tuple[NetworkField, ...], BeforeValidator(_split_commas)]
AmqpUrl = Annotated[str, AfterValidator(lambda url: _check_url(_check_login(url), "amqp", "amqps"))]
MailboxField = Annotated[str, AfterValidator(_mailbox)]
HttpUrls = Annotated[str, AfterValidator(_http_urls)]
HttpUrl = Annotated[str, AfterValidator(lambda url: _check_url(url, "http", "https"))]
BaseUrl = Annotated[HttpUrl, AfterValidator(_base_url)]
ProxyUrl = Annotated[
    Annotated[str, AfterValidator(lambda url: _check_url(url, "http"))] | None,
    BeforeValidator(_empty_as_none),
]


# The URL of Redis

_SENTINEL: Final = "+sentinel"
_SENTINEL_PORT: Final = 26379
_REDIS_PORT: Final = 6379
_SENTINEL_PATH: Final = re.compile(r"/([^/]+)(?:/([0-9]*))?")


@dataclass(frozen=True, kw_only=True, slots=True)
class SentinelUrl:
    """The parts of ``redis+sentinel://user:password@host:26379,host:26379/name/0``.

    ``name`` is the sentinels' name for the master. User and password are those of Redis; the
    sentinels' are in the options ``sentinel_username`` and ``sentinel_password``. ``rediss``
    encrypts the connections to both.

    ``server_url`` is a plain Redis URL with the login, database and options. Its host is that of
    the first sentinel.
    """

    sentinels: tuple[tuple[str, int], ...]
    master: str
    server_url: str


def read_sentinel_url(url: str) -> SentinelUrl | None:
    """Returns None for a plain Redis URL. Raises ``ValueError``, without quoting the URL."""
    if not url.partition("://")[0].endswith(_SENTINEL):
        return None
    try:
        parts = urlsplit(url)
        login, at, hosts = parts.netloc.rpartition("@")
        addresses = [urlsplit(f"//{host}") for host in hosts.split(",")]
        sentinels = tuple(
            (address.hostname or "", address.port or _SENTINEL_PORT) for address in addresses
        )
        usable = parts.scheme in ("redis+sentinel", "rediss+sentinel")
        path = _SENTINEL_PATH.fullmatch(parts.path)
        if not (usable and path and all(host for host, _ in sentinels)):
            raise ValueError
    except ValueError:
        raise ValueError(
            "must name the sentinels and the master they watch, as in"
            " redis+sentinel://host:26379,host:26379/name/0"
        ) from None
    server = parts._replace(
        scheme=parts.scheme.removesuffix(_SENTINEL),
        netloc=f"{login}{at}{addresses[0].netloc}",
        path=f"/{path[2] or 0}",
    )
    return SentinelUrl(sentinels=sentinels, master=unquote(path[1]), server_url=server.geturl())


def redis_hosts(url: str) -> list[str]:
    """The hosts that are named in a URL of Redis."""
    found = read_sentinel_url(url)
    return [host for host, _ in found.sentinels] if found else [urlsplit(url).hostname or ""]


def _redis_url(value: str) -> str:
    if read_sentinel_url(_check_login(value)):
        return value
    return _check_url(value, "redis", "rediss")


RedisUrl = Annotated[str, AfterValidator(_redis_url)]


@dataclass(frozen=True, kw_only=True, slots=True)
class ClusterUrl:
    """The parts of ``redis://user:password@host:6379,host:6379``. ``nodes`` are "host:port"."""

    nodes: tuple[str, ...]
    url: str = field(repr=False)

    def of_node(self, node: str) -> str:
        """Returns a plain Redis URL with the same login and options, for any node."""
        parts = urlsplit(self.url)
        login, at, _ = parts.netloc.rpartition("@")
        host, _, port = node.rpartition(":")
        address = f"[{host}]:{port}" if ":" in host else node
        return parts._replace(netloc=f"{login}{at}{address}").geturl()


def read_cluster_url(url: str) -> ClusterUrl:
    """Parses the URL of a Redis cluster. Raises ``ValueError``, without quoting the URL."""
    try:
        parts = urlsplit(url)
        hosts = [urlsplit(f"//{host}") for host in parts.netloc.rpartition("@")[2].split(",")]
        usable = all(each.hostname and each.port != 0 for each in hosts)
        if not usable or parts.scheme not in ("redis", "rediss"):
            raise ValueError
    except ValueError:
        raise ValueError(
            "must name some nodes of the cluster, as in redis://host:6379,host:6379"
        ) from None
    if parts.path not in ("", "/", "/0"):
        raise ValueError("must name no database, because a cluster has only one")
    nodes = tuple(f"{each.hostname}:{each.port or _REDIS_PORT}" for each in hosts)
    return ClusterUrl(nodes=nodes, url=url)


RedisClusterUrl = Annotated[
    Annotated[str, AfterValidator(lambda url: read_cluster_url(_check_login(url)).url)] | None,
    BeforeValidator(_empty_as_none),
]
