"""``Endpoints``: tenants' webhook endpoints, for Python programs, the command line and the API."""

import secrets
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, Final

from pydantic import SecretStr

from notify.config.profiles import shipped
from notify.config.providers import EndpointProvider
from notify.config.types import read_signing_secret
from notify.core.directory.endpoint_headers import origin_of, read_endpoint_headers
from notify.core.directory.endpoints import (
    CHAT_PROFILES,
    MAX_ENDPOINTS,
    ROTATION,
    SIGNED,
    Credentials,
    StoredEndpoint,
    new_secret,
    read_endpoint_id,
    read_patterns,
    read_success_codes,
)
from notify.core.directory.tenant import read_tenant_id, unknown_tenant_text
from notify.core.time.clock import site_now
from notify.errors import (
    ConfigError,
    IdReused,
    InvalidNotification,
    LedgerUnavailable,
    NotFound,
)
from notify.formats.recipients import hash_recipient, mask
from notify.intake.permissions import checked_recipient
from notify.operations.editor import DirectoryEditor
from notify.providers.http.addresses import AddressForbidden
from notify.stores import Stores
from notify.stores.directory.suppressions import Suppression, stops_endpoints

if TYPE_CHECKING:
    from notify.lookup.deliveries import Delivery
    from notify.operations.tenants.endpoint_resending import Resent

_CHANNEL: Final = "webhook"
_PAGE: Final = 250
_Change = Callable[[StoredEndpoint, Credentials], tuple[StoredEndpoint, Credentials]]


@dataclass(frozen=True, kw_only=True, slots=True)
class Endpoint:
    """A tenant's webhook endpoint.

    ``events`` are the types that it gets; empty for all. ``profile`` names a chat service.

    ``secret`` is set only when it has just been made. ``disabled_reason`` is ``disabled``,
    ``endpoint_gone``, ``endpoint_failing``, or ``url_suppressed``, which enabling does not lift.
    """

    id: str
    tenant: str
    url: str = field(repr=False)
    events: tuple[str, ...]
    profile: str | None
    enabled: bool
    disabled_reason: str | None
    disabled_at: datetime | None
    created_at: datetime
    secret: str | None = field(default=None, repr=False)
    header_names: tuple[str, ...] = ()
    success_codes: tuple[int, ...] = ()


class Endpoints(DirectoryEditor):
    """The endpoints that get their tenant's events. Needs Redis and the encryption key.

        with Endpoints(settings) as endpoints:
            endpoint = endpoints.create("acme", "https://acme.example/hook", events=["invoice.*"])

    Thread-safe. Its arguments and errors are those of ``People``.
    """

    def create(
        self,
        tenant: str | int,
        url: str,
        *,
        events: Sequence[str] = (),
        secret: str | None = None,
        profile: str | None = None,
        id: str | None = None,
        headers: Mapping[str, str] | None = None,
        success_codes: Sequence[int] | None = None,
    ) -> Endpoint:
        """Stores an endpoint, and returns it with its secret. A chat's endpoint has none.

        Each request has the ``headers``, whose values cannot be read again. With an ``id`` and a
        ``secret`` of your own, the call is safe to repeat. ``success_codes`` can have 302 and 303,
        if the endpoint responds so once it has handled an event. No redirect is followed.
        """
        profile = profile or SIGNED
        if profile not in (SIGNED, *CHAT_PROFILES):
            raise InvalidNotification("profile", f"must be one of {', '.join(CHAT_PROFILES)}")
        if secret is not None and profile != SIGNED:
            raise InvalidNotification("secret", "is not used with a chat profile")
        if profile == SIGNED:
            secret = new_secret() if secret is None else _read_secret(secret)
        credentials = Credentials(
            url=self._read_url(url, profile),
            secret=secret,
            headers={} if headers is None else read_endpoint_headers(headers),
        )
        new = StoredEndpoint(
            tenant=read_tenant_id(tenant),
            id=f"ep_{secrets.token_hex(10)}" if id is None else read_endpoint_id(id),
            events=read_patterns(events),
            profile=profile,
            created_at=site_now(),
            url_key=hash_recipient(_CHANNEL, credentials.url),
            sealed=self._settings.encryption.seal(credentials),
            success_codes=()
            if success_codes is None
            else read_success_codes(success_codes, profile),
        )
        if self._dry_run:
            return replace(_describe(new, credentials, None), secret=secret)
        if self._write(None, new):
            self._stores.suppressions.remove(_CHANNEL, new.address, by=self._by)
            return replace(self._describe_all([new])[0], secret=secret)
        stored = self.stored(new.tenant, new.id)
        found = stored.events, stored.profile, stored.success_codes, self._open(stored)
        if found != (new.events, profile, new.success_codes, credentials):
            raise IdReused("id: belongs to another endpoint of this tenant")
        return replace(self._describe_all([stored])[0], secret=secret)

    def get(self, tenant: str | int, id: str) -> Endpoint:
        """Returns one of a tenant's endpoints. Raises ``NotFound``."""
        return self._describe_all([self.stored(tenant, id)])[0]

    def list(self, tenant: str | int) -> Sequence[Endpoint]:
        """Returns a tenant's endpoints, oldest first. Raises ``NotFound``."""
        tenant = read_tenant_id(tenant)
        if self._dry_run or not self._stores.tenants.get(tenant).stored:
            raise self._missing(unknown_tenant_text(tenant))
        found = sorted(self._stores.endpoints.of_tenant(tenant), key=lambda each: each.created_at)
        return self._describe_all(found)

    def update(
        self,
        tenant: str | int,
        id: str,
        *,
        url: str | None = None,
        events: Sequence[str] | None = None,
        enabled: bool | None = None,
        headers: Mapping[str, str] | None = None,
        success_codes: Sequence[int] | None = None,
    ) -> Endpoint:
        """Changes what is given. Retries that wait use the new URL, and end if it is disabled.

        ``headers`` and ``success_codes`` replace all that it has. A URL with a new scheme, host or
        port drops both.
        """
        stored = self.stored(tenant, id)
        patterns = None if events is None else read_patterns(events)
        if url is not None and url == mask(self._open(stored).url):  # as it was shown
            url = None
        given = None if headers is None else read_endpoint_headers(headers)
        codes = None if success_codes is None else read_success_codes(success_codes, stored.profile)
        target = None if url is None else self._read_url(url, stored.profile)

        def change(old: StoredEndpoint, held: Credentials) -> tuple[StoredEndpoint, Credentials]:
            if target is not None and target != held.url:
                if origin_of(target) != origin_of(held.url):
                    old, held = replace(old, success_codes=()), replace(held, headers={})
                key, now = hash_recipient(_CHANNEL, target), site_now().timestamp()
                old, held = replace(old, url_key=key, url_changed_at=now), replace(held, url=target)
            new = replace(
                old,
                events=old.events if patterns is None else patterns,
                success_codes=old.success_codes if codes is None else codes,
            )
            return new, held if given is None else replace(held, headers=given)

        if any(each is not None for each in (target, patterns, given, codes)):
            self._change(tenant, id, change)
        suppressions, by = self._stores.suppressions, self._by
        if enabled:
            suppressions.remove(_CHANNEL, stored.address, by=by)
        elif enabled is not None:
            suppressions.add(_CHANNEL, stored.address, reason="disabled", source="notify", by=by)
        return self.get(tenant, id)

    def rotate(
        self, tenant: str | int, id: str, *, secret: str | None = None, end_old: bool = False
    ) -> Endpoint:
        """Replaces an endpoint's secret, and returns the endpoint with the new one.

        The old secret signs too for a day, unless ``end_old`` is set. With a ``secret`` of your
        own, the call is safe to repeat.
        """
        new = new_secret() if secret is None else _read_secret(secret)

        def change(old: StoredEndpoint, held: Credentials) -> tuple[StoredEndpoint, Credentials]:
            if held.secret is None:
                raise InvalidNotification("secret", "is not used with a chat profile")
            if end_old:
                return old, replace(held, secret=new, previous=None, previous_until=0.0)
            until = (datetime.now(UTC) + ROTATION).timestamp()
            rotated = replace(held, secret=new, previous=held.secret, previous_until=until)
            return old, held if held.secret == new else rotated

        self._change(tenant, id, change)
        return replace(self.get(tenant, id), secret=new)

    def secret(self, tenant: str | int, id: str) -> str | None:
        """Returns an endpoint's secret, and records that in the audit log. Needs the archive."""
        from notify.stores.archive.actions import store_action

        stored = self.stored(tenant, id)
        subject = f"{stored.tenant} {stored.id}"
        store_action(self._stores.database, self._by, "endpoint secret", subject, "")
        return self._open(stored).secret

    def delete(self, tenant: str | int, id: str) -> bool:
        """Deletes an endpoint, and returns whether it existed.

        Its deliveries that still wait are skipped.
        """
        tenant, id = read_tenant_id(tenant), read_endpoint_id(id)
        while not self._dry_run and (stored := self._stores.endpoints.get(tenant, id)):
            if self._write(stored, None):
                self._stores.suppressions.remove(_CHANNEL, stored.address, by=self._by)
                self._stores.retry_copies.remove_all(stored.address)
                return True
        self._require_restored()
        return False

    def test(self, tenant: str | int, id: str) -> str:
        """Sends an example event to this endpoint alone, and returns the delivery's id.

        A disabled endpoint gets one attempt, and stays disabled. Needs a worker's RabbitMQ user.
        """
        from notify.client import InternalClient
        from notify.operations.tenants.endpoint_resending import send_test

        client = InternalClient(self._settings, publisher=self._stores.publisher)
        return send_test(self.stored(tenant, id), self._stores, client)

    def deliveries(self, tenant: str | int, id: str, *, limit: int = 50) -> "Sequence[Delivery]":
        """Returns an endpoint's latest deliveries, each with its attempts. Needs the archive."""
        from notify.lookup.deliveries import list_deliveries

        return list_deliveries(self.stored(tenant, id), self._stores, limit=limit)[0]

    def resend(
        self,
        tenant: str | int,
        id: str,
        *,
        since: datetime | None = None,
        delivery: str | None = None,
    ) -> "Resent":
        """Sends now what has failed or was missed since that time, or only the ``delivery``.

        The result counts the ``resent``, and says whether ``more`` remain. Raises ``UsageError`` if
        the endpoint is disabled. Needs the archive, and a worker's RabbitMQ user.
        """
        from notify.operations.tenants.endpoint_resending import resend

        return resend(self.stored(tenant, id), since, self._stores, by=self._by, delivery=delivery)

    def encrypt_again(self) -> int:
        """Encrypts every endpoint with the current key, and returns their number."""
        self._require_restored()
        count = 0
        for each in all_endpoints(self._stores):
            with suppress(NotFound):  # it was deleted meanwhile
                self._change(each.tenant, each.id, lambda old, held: (old, held))
                count += 1
        return count

    def stored(self, tenant: str | int, id: str) -> StoredEndpoint:
        """Returns an endpoint as it is stored, without decrypting it. Raises ``NotFound``."""
        tenant, id = read_tenant_id(tenant), read_endpoint_id(id)
        if self._dry_run or (found := self._stores.endpoints.get(tenant, id)) is None:
            raise self._missing(f"the tenant {tenant} has no endpoint {id}")
        return found

    def _missing(self, text: str) -> NotFound:
        self._require_restored()
        return NotFound(text)

    def _require_restored(self) -> None:
        if not self._dry_run and self._stores.ledger.restore.state().waiting:
            raise LedgerUnavailable("Redis has lost endpoints, and is not restored yet")

    def _open(self, stored: StoredEndpoint) -> Credentials:
        try:
            return self._settings.encryption.open(stored.sealed)
        except ConfigError as error:
            raise ConfigError([f"{error} (tenant {stored.tenant}, endpoint {stored.id})"]) from None

    def _change(self, tenant: str | int, id: str, change: _Change) -> None:
        while True:
            old = self.stored(tenant, id)
            new, credentials = change(old, self._open(old))
            if self._write(old, replace(new, sealed=self._settings.encryption.seal(credentials))):
                return

    def _write(self, seen: StoredEndpoint | None, new: StoredEndpoint | None) -> bool:
        """Stores or deletes an endpoint. Returns False if it has changed since it was ``seen``."""
        result = self._stores.endpoints.write(seen, new, by=self._by)
        if result == "full":
            raise InvalidNotification("tenant", f"has {MAX_ENDPOINTS} endpoints, which is the most")
        if result == "no tenant" and (named := new or seen):
            raise NotFound(unknown_tenant_text(named.tenant))
        return result == "ok"

    def _describe_all(self, stored: Sequence[StoredEndpoint]) -> Sequence[Endpoint]:
        opened = [*map(self._open, stored)]
        urls = [*(each.address for each in stored), *(each.url for each in opened)]
        found = self._stores.suppressions.get_many([(_CHANNEL, e) for e in urls]) if urls else []
        return [*map(_describe, stored, opened, map(_disabling, found, found[len(stored) :]))]

    def _read_url(self, url: Any, profile: str) -> str:
        # Imported late, because it brings in libcurl.
        from notify.providers.webhooks.endpoints import check_address

        channel = self._settings.channels.get(_CHANNEL)
        providers = channel.providers if channel else ()
        provider = next((each for each in providers if isinstance(each, EndpointProvider)), None)
        if provider is None:
            raise ConfigError(["endpoints need encryption.key_file and the channel webhook"])
        try:
            if not isinstance(url, str):
                raise InvalidNotification("url", "must be text")
            checked = checked_recipient(_CHANNEL, url, self._settings)
            if (match := shipped(profile).match) and not any(m.holds(checked) for m in match):
                raise InvalidNotification("url", f"is not a webhook of {profile}")
            check_address(checked, provider)
        except InvalidNotification as error:
            raise InvalidNotification("url", error.problem) from None
        except AddressForbidden as error:
            raise InvalidNotification("url", str(error)) from None
        return checked


def all_endpoints(stores: Stores) -> Iterator[StoredEndpoint]:
    """Reads every tenant's endpoints. Raises ``LedgerUnavailable``."""
    after = None
    while True:
        tenants, after = stores.tenants.page(after, _PAGE)
        commands = [stores.endpoints.of_tenant_command(each.id) for each in tenants]
        if commands:
            stores.redis.execute(*commands)
        for command in commands:
            yield from command.reply
        if after is None:
            return


def _read_secret(secret: Any) -> str:
    try:
        if not isinstance(secret, str):
            raise ValueError("must be text")
        read_signing_secret(SecretStr(secret))
    except ValueError as error:
        raise InvalidNotification("secret", str(error)) from None
    return secret


def _disabling(own: Suppression | None, of_url: Suppression | None) -> Suppression | None:
    if own is None and of_url and stops_endpoints(of_url.reason):
        return replace(of_url, reason="url_suppressed")
    return own


def _describe(stored: StoredEndpoint, held: Credentials, off: Suppression | None) -> Endpoint:
    return Endpoint(
        id=stored.id,
        tenant=stored.tenant,
        url=held.url,
        events=stored.events,
        profile=None if stored.profile == SIGNED else stored.profile,
        enabled=off is None,
        disabled_reason=off.reason if off else None,
        disabled_at=off.since if off else None,
        created_at=stored.created_at,
        header_names=tuple(held.headers),
        success_codes=stored.success_codes,
    )
