"""Sends through tenants' accounts at one provider, which share its connections."""

from dataclasses import dataclass, field

from notify.config import AttachmentSettings
from notify.config.accounts import bind, unusable
from notify.config.encryption import EncryptionSettings
from notify.config.providers import ProfileProvider
from notify.config.receipts import ReceiptAddress
from notify.core.directory.accounts import AccountValues, StoredAccount
from notify.core.notification import Notification
from notify.core.outcomes import Accepted, FaultScope, Reason, TemporaryFailure
from notify.errors import ConfigError
from notify.providers.http_provider import HttpProvider


@dataclass(kw_only=True, slots=True, eq=False)
class OpenAccount:
    """A decrypted account, with the ``settings`` that are bound to it.

    If it has a ``problem``, each send fails like one with a wrong login.
    """

    tenant: str
    stored: StoredAccount
    values: AccountValues
    settings: ProfileProvider = field(repr=False)
    problem: str | None = None
    has_failed: bool = False
    """Whether the last send that this process has ended was a failure."""
    sender: "tuple[AccountProvider, HttpProvider] | None" = field(default=None, repr=False)


def open_account(
    tenant: str, stored: StoredAccount, provider: ProfileProvider, encryption: EncryptionSettings
) -> OpenAccount:
    """Decrypts an account, and binds the provider's settings to it. Never raises."""
    values, problem = AccountValues(), None
    try:
        values = encryption.open_account(stored.sealed)
    except ConfigError as error:
        problem = error.problems[0]
    bound = bind(provider, values)
    problem = problem or unusable(bound)
    return OpenAccount(tenant=tenant, stored=stored, values=values, settings=bound, problem=problem)


class AccountProvider:
    """A provider with ``tenant_values`` or ``tenant_secrets``. Thread-safe."""

    parks_on_loop = True

    def __init__(
        self, settings: ProfileProvider, attachments: AttachmentSettings | None = None
    ) -> None:
        self.name = settings.name
        self._settings = settings
        self._attachments = attachments
        self._first: HttpProvider | None = None

    def send(
        self,
        notification: Notification,
        *,
        deadline: float,
        receipts_to: ReceiptAddress | None = None,
        account: OpenAccount | None = None,
    ) -> Accepted:
        """Makes one attempt through the account. Raises ``DeliveryFailure``."""
        assert account is not None
        sender = self._sender_of(account)
        return sender.send(notification, deadline=deadline, receipts_to=receipts_to)

    def close(self) -> None:
        if self._first:
            self._first.close()

    def _sender_of(self, account: OpenAccount) -> HttpProvider:
        if account.sender and account.sender[0] is self:
            return account.sender[1]
        if account.problem is None:
            shared, bound = self._settings, account.settings
            is_current = shared.secrets.items() <= bound.secrets.items()
            if not is_current or shared.ca_file != bound.ca_file:  # a file has been rotated
                bound = bind(shared, account.values)
            try:
                sender = HttpProvider(bound, attachments=self._attachments, beside=self._first)
            except ConfigError as error:
                account.problem = error.problems[0]
            else:
                self._first, account.sender = self._first or sender, (self, sender)
                return sender
        detail = f"its tenant's account cannot be used: {account.problem}"
        failure = TemporaryFailure(Reason.PROVIDER_DENIED, detail, fault=FaultScope.OUTAGE)
        failure.offered = False
        raise failure
