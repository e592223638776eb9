"""``Accounts``: tenants' own accounts at providers, for Python, the command line and the API."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Final, Literal

from pydantic import SecretStr

from notify.config.accounts import account_provider, bind, check_account, misfit, numbers_in
from notify.config.providers import AnyProvider, ProfileProvider
from notify.config.purposes import without_accounts
from notify.config.receipts import ReceiptScope
from notify.core.directory.accounts import HEALTHY, AccountHealth, AccountValues, StoredAccount
from notify.core.directory.tenant import Tenant, read_tenant_id, unknown_tenant_text
from notify.core.notification import Notification
from notify.core.time.clock import site_now
from notify.core.time.times import instant, micros
from notify.errors import ConfigError, InvalidNotification, LedgerUnavailable, NotFound, UsageError
from notify.formats.recipients.phones import has_country_code
from notify.operations.editor import DirectoryEditor
from notify.providers.routing import own_accounts
from notify.stores import Stores

_PAGE: Final = 250
_LONGEST_SHORT_CODE: Final = 8


@dataclass(frozen=True, kw_only=True, slots=True)
class Account:
    """A tenant's account at a provider, without its secrets.

    ``state`` is ``failing`` after a denial or three failures in a row, until a success or the next
    ``set``. It is ``failing`` too while there is a ``problem``: the account cannot be decrypted, or
    no longer fits the configuration.
    """

    tenant: str
    provider: str
    channel: str
    values: Mapping[str, str]
    secret_names: tuple[str, ...]
    has_secrets: bool
    state: Literal["ok", "failing"]
    changed_at: datetime
    problem: str | None = None
    receipts_url: str | None = field(default=None, repr=False)
    """Where the vendor posts its receipts and replies, if the site takes any."""


class Accounts(DirectoryEditor):
    """The accounts through which tenants send as themselves. Needs Redis and the encryption key.

        with Accounts(settings) as accounts:
            accounts.set("acme", "clinics", values={"sender": "+15005550006"})

    Thread-safe. Its arguments and errors are those of ``People``.
    """

    def set(
        self,
        tenant: str | int,
        provider: str,
        *,
        values: Mapping[str, str] | None = None,
        secrets: Mapping[str, str] | None = None,
    ) -> Account:
        """Stores a stored tenant's account. Without ``secrets``, it keeps those that it has.

        Raises ``NotFound`` if there is no such tenant, or no such provider with accounts.
        """
        tenant = read_tenant_id(tenant)
        if (found := account_provider(self._settings, provider)) is None:
            raise NotFound(self._unknown_provider_text())
        channel, settings = found
        while True:
            old = None if self._dry_run else self._tenant(tenant).account(provider)
            own = AccountValues(
                values={} if values is None else values,
                secrets=self._kept_secrets(old, settings) if secrets is None else secrets,
            )
            numbers = self._check(channel, settings, own)
            now = max(micros(site_now()), old.changed_at + 1 if old else 0)
            new = StoredAccount(
                provider=provider,
                channel=channel,
                sealed=self._settings.encryption.seal(own),
                has_secrets=bool(own.secrets),
                numbers=tuple(numbers.values()),
                changed_at=now,
                values_hash=own.values_hash,
                values_at=old.values_at if old and old.values_hash == own.values_hash else now,
            )
            result = "ok" if self._dry_run else self._write(tenant, old, new)
            if result == "taken":
                problem = "belongs to another tenant, or to an account at another provider"
                own_keys = old.numbers if old else ()
                names = [f"values.{name}" for name, key in numbers.items() if key not in own_keys]
                if len(names) == 1:
                    raise InvalidNotification(names[0], problem)
                raise InvalidNotification("values", f"{' or '.join(numbers)} {problem}")
            if result == "ok":
                return self._describe(tenant, new, HEALTHY)

    def get(self, tenant: str | int, provider: str) -> Account:
        """Returns an account. Raises ``NotFound``."""
        for each in self.list(tenant):
            if each.provider == provider:
                return each
        raise NotFound(f"the tenant {read_tenant_id(tenant)} has no account at this provider")

    def list(self, tenant: str | int) -> Sequence[Account]:
        """Returns a tenant's accounts in the order of their providers. Raises ``NotFound``."""
        found = self._tenant(read_tenant_id(tenant))
        health = self._stores.accounts.health(found.id)
        return [
            self._describe(found.id, each, health.get(name, HEALTHY))
            for name, each in sorted(found.accounts.items())
            if not each.deleted_at
        ]

    def delete(self, tenant: str | int, provider: str) -> bool:
        """Deletes an account with the history of its secrets, and returns whether it existed.

        The messages that are queued for it fail, and can be replayed. Later ones use the other
        providers. What recipients have stopped stays stopped.
        """
        tenant = read_tenant_id(tenant)
        while not self._dry_run and (old := self._stores.tenants.get(tenant).account(provider)):
            now = micros(site_now())
            gone = StoredAccount(provider=provider, channel=old.channel, deleted_at=now)
            if self._write(tenant, old, gone) == "ok":
                return True
        self._require_restored()
        return False

    def bound(self, tenant: str | int, provider: str) -> ProfileProvider:
        """Returns the settings with which an account sends, which have its secrets.

        Raises ``NotFound``, and ``UsageError`` if the account has a ``problem``.
        """
        if problem := self.get(tenant, provider).problem:
            raise UsageError(f"the account cannot be used: {problem}")
        stored = self._tenant(read_tenant_id(tenant)).accounts[provider]
        found = account_provider(self._settings, provider)
        assert found is not None
        return bind(found[1], self._settings.encryption.open_account(stored.sealed))

    def providers_for(self, message: Notification) -> Sequence[AnyProvider]:
        """Returns the providers among which a worker would choose, for a preview.

        Those of accounts have stars for their secrets. Raises what ``bound`` raises.
        """
        providers = self._settings.channel(message.channel).providers
        if message.tenant is None or not any(each.has_accounts for each in providers):
            return without_accounts(providers)
        own = own_accounts(self._tenant(message.tenant), providers, message)
        bound = {each.provider: self.bound(message.tenant, each.provider) for each in own}
        found = [bound[each.name] for each in providers if each.name in bound]
        return [*map(_without_secrets, found)] or without_accounts(providers)

    def encrypt_again(self) -> int:
        """Encrypts every account with the current key, and returns their number."""
        self._require_restored()
        return sum(self._encrypt_again(*each) for each in all_accounts(self._stores))

    def _encrypt_again(self, tenant: str, old: StoredAccount | None) -> bool:
        encryption = self._settings.encryption
        while old is not None:
            try:
                new = replace(old, sealed=encryption.seal(encryption.open_account(old.sealed)))
            except ConfigError as error:
                raise ConfigError([f"{error} (tenant {tenant}, provider {old.provider})"]) from None
            if self._write(tenant, old, new) == "ok":
                return True
            old = self._stores.tenants.get(tenant).account(old.provider)
        return False

    def _write(self, tenant: str, old: StoredAccount | None, new: StoredAccount) -> str:
        return self._stores.accounts.write(tenant, old, new, by=self._by)

    def _check(self, channel: str, provider: ProfileProvider, own: AccountValues) -> dict[str, str]:
        """Validates an account, and returns its ``numbers_in``."""
        # Imported late, because it brings in libcurl.
        from notify.providers.http_provider import RequestComposer

        check_account(provider, own)
        try:
            RequestComposer(bind(provider, own))
        except ConfigError as error:
            field = "secrets" if own.secrets else "values"
            raise InvalidNotification(field, error.problems[0]) from None
        numbers = numbers_in(provider, own.values)
        if "sender" in numbers and "+" not in own.values["sender"]:
            _require_country_code(provider, numbers["sender"])
        for other in self._settings.channel(channel).providers:
            taken = numbers_in(other, getattr(other, "values", {})).values()
            for name in (name for name, key in numbers.items() if key in taken):
                raise InvalidNotification(f"values.{name}", f"belongs to the provider {other.name}")
        return numbers

    def _kept_secrets(self, old: StoredAccount | None, provider: ProfileProvider) -> dict[str, str]:
        if old is None or not old.has_secrets or not provider.tenant_secrets:
            return {}
        try:
            held = self._settings.encryption.open_account(old.sealed).secrets
        except ConfigError:
            problem = "are required, because the stored ones cannot be decrypted"
            raise InvalidNotification("secrets", problem) from None
        return {name: text for name, text in held.items() if name in provider.tenant_secrets}

    def _describe(self, tenant: str, stored: StoredAccount, health: AccountHealth) -> Account:
        own, problem = AccountValues(), None
        try:
            own = self._settings.encryption.open_account(stored.sealed)
        except ConfigError as error:
            problem = str(error)
        problem = problem or misfit(self._settings, stored, own)
        return Account(
            tenant=tenant,
            provider=stored.provider,
            channel=stored.channel,
            values=own.values,
            secret_names=tuple(sorted(own.secrets)),
            has_secrets=stored.has_secrets,
            state="failing" if problem or health.is_failing else "ok",
            changed_at=instant(stored.changed_at),
            problem=problem,
            receipts_url=self._receipts_url(tenant, stored),
        )

    def _receipts_url(self, tenant: str, stored: StoredAccount) -> str | None:
        found = account_provider(self._settings, stored.provider)
        if self._dry_run or found is None or found[1].receipt_spec is None:
            return None
        scope = ReceiptScope(found[0], stored.provider, tenant=tenant if stored.has_secrets else "")
        address = self._settings.receipts.address(scope)
        return address.url if address else None

    def _tenant(self, id: str) -> Tenant:
        """Reads a tenant. During a restore, Redis may have an outdated one, or none."""
        self._require_restored()
        if self._dry_run or not (tenant := self._stores.tenants.get(id)).stored:
            raise NotFound(unknown_tenant_text(id))
        return tenant

    def _require_restored(self) -> None:
        if not self._dry_run and self._stores.ledger.restore.state().waiting:
            raise LedgerUnavailable("Redis has lost tenants, and is not restored yet")

    def _unknown_provider_text(self) -> str:
        providers = (e for own in self._settings.channels.values() for e in own.providers)
        known = ", ".join(each.name for each in providers if each.has_accounts) or "none"
        return f"there is no such provider with tenant_values or tenant_secrets; known: {known}"


def _require_country_code(provider: ProfileProvider, digits: str) -> None:
    """Refuses a national number if replies name the international one, which would not find it."""
    replies = provider.profile.replies
    needs_one = replies and replies.numbers == "international" and len(digits) > _LONGEST_SHORT_CODE
    if needs_one and not has_country_code(digits):
        problem = "must begin with + and its country code, or no reply would find its tenant"
        raise InvalidNotification("values.sender", problem)


def _without_secrets(bound: ProfileProvider) -> ProfileProvider:
    return bound.model_copy(update={"secrets": dict.fromkeys(bound.secrets, SecretStr("***"))})


def all_accounts(stores: Stores) -> Iterator[tuple[str, StoredAccount]]:
    """Reads every account, after its tenant's id. Raises ``LedgerUnavailable``."""
    after = None
    while True:
        tenants, after = stores.tenants.page(after, _PAGE)
        for tenant in tenants:
            yield from ((tenant.id, e) for e in tenant.accounts.values() if not e.deleted_at)
        if after is None:
            return
