"""The settings in which seeds differ, and their configuration files."""

from typing import NamedTuple

from notify.core.channels import has_phone_numbers
from tests.simulation.model import LETTERS
from tests.simulation.routes import DEDICATED_SMS, SHARED_SMS, WHATSAPP, callback_path
from tests.support.deployment import PROVIDERS
from tests.support.workflows.endpoints_site import CALLBACK_SECRET
from tests.support.workflows.people_site import CATEGORIES

RETRY_CAP, MOST_RETRIES, GIVE_UP_AFTER = 20, 3, 150
SECOND_TRY_WITHIN = 90
_RETRIES = {
    "endless": "",
    "counted": f"max_retries = {MOST_RETRIES}\n",
    "timed": f'give_up_after = {{ urgent = "{GIVE_UP_AFTER}s", normal = "{GIVE_UP_AFTER}s" }}\n',
}
_RETRY = f'[retry]\ncap = "{RETRY_CAP}s"\njitter = 0\n'
_SEND = '[send]\ndeadline = "5s"\n'
_BREAKER = 'breaker = { minimum = 3, longest = "20s" }\n'
_SMS = 'profile = "generic-http"\nvalues.url = "${NOTIFY_SANDBOX_HTTP}/sms"\n'
_WHATSAPP = """profile = "whatsapp-cloud"
values = { phone_number_id = "1", language = "en" }
sandbox = "${NOTIFY_SANDBOX_HTTP}"
"""
COMMON_FILES = {
    "categories.toml": CATEGORIES,
    "channels/email.toml": _RETRY + _SEND + PROVIDERS["email"] + _BREAKER,
    "channels/webhook.toml": _RETRY + _SEND + PROVIDERS["webhook"],
    "channels/inbox.toml": _SEND,
    "channels/person.toml": _SEND,
    "secrets/callback": CALLBACK_SECRET,
    "callbacks.toml": "".join(
        f"""[{name}]
url = "${{NOTIFY_SANDBOX_HTTP}}{callback_path(name)}"
secret_file = "callback"
events = ["sent", "delivered", "undelivered", "failed", "unknown", "reached", "missed"]
"""
        for name in LETTERS
    ),
}


class Setup(NamedTuple):
    """The settings of SMS and WhatsApp. The other channels are the same in all seeds."""

    stop_scope: str | None = None
    """That of the SMS provider for the second application. None if there is no such provider."""
    has_whatsapp: bool = False
    retries: str = "endless"
    has_keys: bool = False
    """Whether the SMS providers take an idempotency key, so that an unknown outcome is resent."""
    has_second_tries: bool = False

    @property
    def has_purposes(self):
        return self.stop_scope is not None

    def resends(self, channel):
        """Whether a message is sent again after an unknown outcome."""
        return self.has_keys if channel == "sms" else not has_phone_numbers(channel)

    def retries_of(self, channel):
        return self.retries if has_phone_numbers(channel) else "endless"

    def files(self):
        """The text of each file, or None if it does not exist."""
        rules = f'[second_try]\nwithin = "{SECOND_TRY_WITHIN}s"\n'
        rules += "priorities = []\n" * (not self.has_second_tries)
        rules += _RETRY + _RETRIES[self.retries] + _SEND
        profile = _SMS + "takes_idempotency_key = true\n" * self.has_keys
        sms = rules + 'unknown = "resend"\n' * self.has_keys + _providers(SHARED_SMS, profile)
        if self.has_purposes:
            purpose = f'applications = ["bank"]\nstop_scope = "{self.stop_scope}"\n'
            sms += _providers([DEDICATED_SMS], profile + purpose)
        whatsapp = rules + _providers(WHATSAPP, _WHATSAPP) if self.has_whatsapp else None
        return {"channels/sms.toml": sms, "channels/whatsapp.toml": whatsapp}


def _providers(names, keys):
    return "".join(
        f'[[providers]]\nname = "{each}"\ntype = "profile"\n{keys}{_BREAKER}' for each in names
    )
