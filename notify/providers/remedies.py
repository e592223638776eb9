"""Which of a provider's settings to check after a failed send. Pure."""

import re
from typing import Final, NamedTuple

from notify.config.provider_warnings import secret_warnings
from notify.config.providers import AnyProvider, ProfileProvider, SmtpProvider
from notify.core.outcomes import DeliveryFailure, FaultScope, Reason
from notify.providers.email.smtp_hints import takes_no_passwords
from notify.providers.failures import Denial

SETUP_FAULTS: Final = frozenset(
    (
        *(Reason.PROVIDER_DENIED, Reason.TLS_FAILED, Reason.TLS_UNTRUSTED),
        *(Reason.TLS_WRONG_HOST, Reason.TLS_EXPIRED, Reason.PROVIDER_REFUSED),
    )
)
"""The failures that waiting rarely ends."""

TEMPLATE_REMEDY: Final = (
    'name an approved template with --provider-template in "notify send" or "notify providers'
    ' test", or set values.template to one that takes the body'
)
_UNREACHED: Final = "check {address}, and that no firewall or proxy is in the way"
_REMEDIES: Final[dict[str, str]] = {
    Reason.PROVIDER_DENIED: "check {account}, and the account's credit and allowed senders",
    Reason.CONNECTION_FAILED: _UNREACHED,
    Reason.DEADLINE_PASSED: f"look whether it has arrived; if not, {_UNREACHED}",
    Reason.CONNECTION_LOST: f"look whether it has arrived; if not, {_UNREACHED}",
    Reason.TLS_FAILED: "check {address}: the server must offer TLS in that way on that port",
    Reason.TLS_UNTRUSTED: "if the certificate is self-signed or from your own CA, set ca_file",
    Reason.TLS_WRONG_HOST: "check {address}: the host name must be one that the certificate has",
    Reason.TLS_EXPIRED: "check this machine's clock, and have the server's certificate renewed",
    Reason.REDIRECTED: "check {address}: it must be the final URL, usually with https://",
    Reason.ADDRESS_FORBIDDEN: "use a public URL, or list its network in the provider's key allow",
    Reason.RECIPIENT_REFUSED: "check the recipient; a trial account may reach only verified ones",
    Reason.REFUSED: "check the content, {account}, and that the provider has verified the sender",
    Reason.PROVIDER_REFUSED: (
        "look up the code at the provider, and check that it has verified the sender and allows"
        " this destination and template; if it refuses every message, check {address} and {account}"
    ),
    Reason.PROVIDER_BUSY: "try again later",
    Reason.PROVIDER_ERROR: "try again later; if it persists, check {address}",
    Reason.GREYLISTED: "try again in a few minutes; a worker would do so by itself",
}


class Diagnosis(NamedTuple):
    """What a failure means, if the response says more than the reason, and what to do about it."""

    means: str
    remedy: str


_DENIALS: Final = {
    Denial.NO_TLS: Diagnosis("the mail server requires encryption", 'set security = "starttls"'),
    Denial.NO_LOGIN: Diagnosis("the mail server requires a login", "set {account}"),
    Denial.LOGIN_METHOD: Diagnosis(
        "the mail server does not allow this kind of login",
        "use an app password or oauth2, and check that the account may log in over SMTP",
    ),
    Denial.WRONG_LOGIN: Diagnosis("the mail server refused the login", "check {account}"),
    Denial.SENDER: Diagnosis(
        "the mail server refused the From address",
        "set sender to an address that this account may use, or verify it at the provider",
    ),
    Denial.DNS_RECORDS: Diagnosis(
        "the sender's domain does not vouch for this email",
        "check sender, and its domain's SPF, DKIM and DMARC records",
    ),
    Denial.RELAY: Diagnosis(
        "the mail server does not forward our email",
        "log in with an account that may relay, usually on port 587, or have this host allowed",
    ),
    Denial.HOST: Diagnosis(
        "the mail server blocks this host",
        "have this host's IP address allowed or removed from the blocklist, and check its DNS name",
    ),
    Denial.ACCOUNT: Diagnosis(
        "the account may not send now", "check the account's state and credit at the provider"
    ),
}
_NO_PASSWORDS: Final = Diagnosis(
    "the mail server no longer takes passwords",
    "replace password_file with oauth2, or use the profile microsoft-graph",
)
# No email API refuses an account with one of these codes.
_SMTP_CODE: Final = re.compile(r"421|45[0-5]|5[0-5][0-9]")


def needs_template(provider: AnyProvider | None) -> bool:
    """Whether the provider cannot send a notification that has only a body."""
    if not isinstance(provider, ProfileProvider) or provider.profile.template is None:
        return False
    return not (provider.profile.template.free_text or provider.given.get("value.template"))


def diagnose(
    failure: DeliveryFailure, channel: str | None, provider: AnyProvider | None, *, is_listed: bool
) -> Diagnosis:
    """Chooses the advice by the server's response, or else by the failure's reason.

    ``is_listed`` says that the provider's profile explains the failure's code.
    """
    is_denied = failure.reason is Reason.PROVIDER_DENIED
    is_login = is_denied and failure.fault is FaultScope.OUTAGE
    means, remedy = "", setup_remedy(failure.reason, provider)
    if wrong_url := _wrong_url(failure, provider):
        return wrong_url
    if is_denied and channel == "email" and takes_no_passwords(failure.answer):
        return _NO_PASSWORDS
    if is_denied and channel == "email" and _SMTP_CODE.fullmatch(failure.code):
        # It compiles many patterns, which would slow the start of every command.
        from notify.providers.email.smtp_replies import denial_of

        if denial := denial_of(int(failure.code), failure.answer):
            means, remedy = _DENIALS[denial].means, _with_keys(_DENIALS[denial].remedy, provider)
            is_login = denial is Denial.WRONG_LOGIN
    elif is_listed and (is_denied or failure.reason is Reason.PROVIDER_REFUSED):
        means = failure.detail
        remedy = f"correct this in the provider's settings or account ({means})"
        if is_login:
            remedy += _with_keys("; check {account}", provider)
    if is_login and provider:
        remedy = ". ".join((remedy, *secret_warnings(provider)))
    return Diagnosis(means, remedy)


def _wrong_url(failure: DeliveryFailure, provider: AnyProvider | None) -> Diagnosis | None:
    """Recognizes a response that probably does not come from the vendor's API."""
    status = failure.unlisted_status
    if not status or not isinstance(provider, ProfileProvider) or provider.to_recipient:
        return None
    check = _with_keys("check the host, port and path of {address}", provider)
    if path := provider.profile.request.url.partition("{value.api}/")[2]:
        check += f"; Notify appends /{path}"
    if status < 300 and failure.reason is Reason.CONNECTION_LOST:
        means = "the server responded, but not as the profile expects, so it may be another service"
        return Diagnosis(means, f"look whether it has arrived; if not, {check}")
    if 300 <= status < 400:
        return Diagnosis("the server redirects this URL", setup_remedy(Reason.REDIRECTED, provider))
    if status in (404, 405):
        return Diagnosis("the server takes no messages at this URL", check)
    return None


def setup_remedy(reason: str, provider: AnyProvider | None = None) -> str:
    """Says what to check, by the keys of ``provider`` if it is given; "" if no setting helps."""
    if reason == Reason.UNSUPPORTED and needs_template(provider):
        return TEMPLATE_REMEDY
    return _with_keys(_REMEDIES.get(reason, ""), provider)


def _with_keys(remedy: str, provider: AnyProvider | None) -> str:
    account, address = "the password or token", "the server's address"
    if isinstance(provider, SmtpProvider):
        account = f"username and {'oauth2' if provider.oauth2 else 'password_file'}"
        if provider.security == "none":
            account = f"security, {account}"
        address = "host, port and security"
    elif isinstance(provider, ProfileProvider):
        urls = [name for name in provider.profile.values if name in ("api", "url", "token_url")]
        keys = [f"secrets.{name}" for name in provider.secrets]
        keys += [f"values.{name}" for name in provider.values if name not in urls]
        account = ", ".join(keys) or account
        address = ", ".join(f"values.{name}" for name in urls) or "the URL"
    return remedy.format(account=account, address=address)
