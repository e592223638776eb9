"""Secrets in files: finds them, lists them, and puts passwords into the URLs that need them."""

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote, urlsplit, urlunsplit

from pydantic import SecretStr, ValidationError

from notify.config.file_values import composed, files_of, reread
from notify.config.old_providers import signing_secret_names
from notify.config.providers import AnyProvider, ProfileProvider
from notify.config.settings import ArchiveSettings, Settings
from notify.config.toml_files import read_toml
from notify.config.types import describe_error
from notify.errors import UsageError

_PASSWORD: Final = re.compile(r"://[^/\s:@]*:([^/\s@]+)@")
# RabbitMQ's default password is public, so a file that contains it holds no secret.
_DEFAULT_PASSWORD: Final = "guest"
_SERVERS: Final = ("broker", "redis", "archive")
_SIGNING_KEYS: Final = {
    "standard-webhooks": ("secret_file", "previous_file"),
    "web-push": ("key_file",),
}


def find_file(name: str, root: Path, environ: Mapping[str, str]) -> str:
    """Resolves a bare file name: among systemd's credentials, then in the folder ``secrets``.

    systemd gives a unit private copies of its secrets; a command that a person runs reads the
    originals.
    """
    if "/" in name or not name or "$" in name:
        return name
    credentials = environ.get("CREDENTIALS_DIRECTORY")
    paths = [Path(credentials, name), Path(credentials, f"notify_{name}")] if credentials else []
    paths.append(root / "secrets" / name)
    for path in paths:
        # A forbidden path is returned too: reading it reports the error, with its key.
        with suppress(PermissionError):
            if not path.exists():
                continue
        return str(path)
    return name


def secret_files(root: Path, environ: Mapping[str, str] | None = None) -> list[Path]:
    """Lists the files that hold secrets, skipping configuration files that cannot be read.

    They are the files that keys name, those in the folder ``secrets``, and configuration files with
    a password in a URL.
    """
    environment = os.environ if environ is None else environ
    found = {path for path in (root / "secrets").glob("*") if path.is_file()}
    for path in sorted(root.rglob("*.toml")):
        # Kubernetes keeps the files of a mount in a hidden folder, and links to them.
        if any(part.startswith("..") for part in path.relative_to(root).parts):
            continue
        try:
            values = read_toml(path)
        except (OSError, ValueError):
            continue
        for key, text in _texts(values):
            if any(password != _DEFAULT_PASSWORD for password in _PASSWORD.findall(text)):
                found.add(path)
            # Certificates are no secret.
            if key.endswith(("_file", "_files")) and not key.startswith("ca_"):
                found.add(Path(find_file(text, root, environment)))
            if key == "signing_secret_files":
                found |= {Path(find_file(x, root, environment)) for x in signing_secret_names(text)}
    return sorted(found)


def _texts(values: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Every text with its key, at any depth."""
    for key, value in values.items():
        for each in value if isinstance(value, list) else [value]:
            if isinstance(each, dict):
                yield from _texts(each)
            elif isinstance(each, str):
                yield key, each


def with_passwords(settings: Settings) -> Settings:
    """The same settings with the passwords in their URLs, which ``reread`` can renew."""
    broker, redis, archive = settings.broker, settings.redis, settings.archive
    urls = tuple(composed(_with_password, url, broker.password_file) for url in broker.urls)
    management_password = broker.management_password_file or broker.password_file
    management = composed(_each_with_password, broker.management_url, management_password)
    redis_url = composed(_redis_url, redis.url, redis.password_file, redis.sentinel_password_file)
    cluster_url = redis.cluster_url
    if cluster_url:
        shared = None if urlsplit(cluster_url).password else redis.password_file
        cluster_url = composed(_with_password, cluster_url, redis.cluster_password_file or shared)
    database_url = composed(_with_password, archive.url, archive.password_file)
    changed = {
        "broker": broker.model_copy(update={"urls": urls, "management_url": management}),
        "redis": redis.model_copy(update={"url": redis_url, "cluster_url": cluster_url}),
        "archive": archive.model_copy(update={"url": database_url}),
    }
    return settings.model_copy(update=changed)


def _each_with_password(urls: str, password: SecretStr | None) -> str:
    return ",".join(_with_password(url, password) for url in urls.split(","))


def _redis_url(url: str, password: SecretStr | None, of_sentinels: SecretStr | None) -> str:
    url = _with_password(url, password)
    if of_sentinels is None:
        return url
    option = f"sentinel_password={quote(of_sentinels.get_secret_value(), safe='')}"
    return f"{url}{'&' if '?' in url else '?'}{option}"


def credentials_of(provider: AnyProvider) -> dict[str, Any]:
    """The provider's fields that follow their files, by name.

    Keys for DKIM, VAPID and webhooks' signatures do not, because others must learn of them first.
    """
    fields = {name: getattr(provider, name) for name in type(provider).model_fields}
    fields.pop("dkim", None)
    signer = provider.profile.request.signer if isinstance(provider, ProfileProvider) else None
    if keys := _SIGNING_KEYS.get(signer or ""):
        fields["secrets"] = {
            name: SecretStr(each.get_secret_value()) if name in keys else each
            for name, each in fields["secrets"].items()
        }
    return {name: value for name, value in fields.items() if any(files_of(value))}


def with_rotated_files(settings: Settings) -> Settings:
    """The same settings with the present content of the files that processes follow."""
    channels = {}
    for name, channel in settings.channels.items():
        providers = [e.model_copy(update=reread(credentials_of(e))) for e in channel.providers]
        channels[name] = channel.model_copy(update={"providers": tuple(providers)})
    servers = {name: reread(getattr(settings, name)) for name in _SERVERS}
    return settings.model_copy(update={**servers, "channels": channels})


def archive_url(url: str, password: SecretStr | None = None) -> str:
    """The URL of an archive that is not in the configuration. Raises ``UsageError``."""
    values = {"url": url} | ({"password_file": password} if password else {})
    try:
        settings = ArchiveSettings.model_validate(values)
    except ValidationError as error:
        problems = [": ".join([*map(str, e["loc"]), describe_error(e)]) for e in error.errors()]
        raise UsageError("; ".join(problems)) from None
    return _with_password(settings.url, settings.password_file)


def _with_password(url: str, password: SecretStr | None) -> str:
    if password is None:
        return url
    parts = urlsplit(url)
    user = (parts.username or "") + ":" + quote(password.get_secret_value(), safe="")
    host = parts.netloc.rpartition("@")[2]
    return urlunsplit(parts._replace(netloc=f"{user}@{host}"))
