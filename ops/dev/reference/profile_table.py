"""The table of built-in profiles in providers.md. The rest of that page is not generated."""

import re
from pathlib import Path

from notify.config.email_placeholders import carried_by
from notify.config.profiles import RECEIPT_URL, Profile, shipped, shipped_names
from notify.core.channels import CHANNELS
from notify.core.fields.email_features import FEATURES

PAGE = Path(__file__).parents[2] / "reference" / "providers.md"
TABLE = re.compile(r"(?<=Do not edit. -->\n).*(?=<!-- End of the generated)", re.DOTALL)

DOCUMENTATION, NO_VENDOR = "Documentation only", "No vendor"
# "Tests" run with every change. Everything else was compared once, by reading.
CHECKED_AGAINST = {
    "aliyun": "Tests with the SDK `alibabacloud-dysmsapi20170525`",
    "amazon-sns": "Tests with `boto3` and `moto`",
    "apns": "Documentation, and tests with Node's `http2` server",
    "dingtalk": "Documentation, and the source of third-party clients",
    "discord": "The source of Discord's API documentation",
    "fcm": "Tests with the SDK `firebase-admin`",
    "feishu": "Documentation, and the source of third-party clients",
    "generic-http": NO_VENDOR,
    "google-chat": "Tests with the SDK `google-apps-chat`, which uses OAuth instead of a webhook",
    "gotify": "The server's source",
    "infobip": "Tests with the SDK `infobip-api-python-client`",
    "kannel": "Tests with Debian's Kannel and a simulated SMSC",
    "mailgun-api": "Tests with the SDK `mailgun`",
    "matrix": "The specification",
    "mattermost": "The server's source",
    "microsoft-graph": "Documentation, and tests of the login with Microsoft's `msal`",
    "ntfy": "The server's source",
    "pagerduty": "Tests with the SDK `pagerduty`",
    "plain": NO_VENDOR,
    "plivo": "Tests with the SDK `plivo`",
    "postmark-api": "The source of the SDK `postmark-python`, whose pins conflict with ours",
    "push": NO_VENDOR,
    "resend-api": "Tests with the SDK `resend`",
    "sendgrid-api": "Tests with the SDK `sendgrid`",
    "ses-api": "Tests with `boto3` and `moto`; the signature of SNS follows Amazon's PHP validator",
    "slack": "Tests with the SDK `slack-sdk`",
    "slack-bot": "Tests with the SDK `slack-sdk`; the error codes follow the documentation",
    "standard-webhooks": "The specification, and tests with the library `standardwebhooks`",
    "teams": DOCUMENTATION,
    "telegram": "The source of the Bot API server",
    "telnyx": "Tests with the SDK `telnyx`",
    "tencent": "Tests with the SDK `tencentcloud-sdk-python-sms`",
    "twilio": "Tests with the SDK `twilio`",
    "twilio-whatsapp": "Tests with the SDK `twilio`",
    "vonage": "Tests with the SDK `vonage`",
    "web-push": "Tests with npm's `http_ece`",
    "wecom": DOCUMENTATION,
    "wecom-app": DOCUMENTATION,
    "whatsapp": "The source of Meta's Node.js SDK, and tests with the third-party library `pywa`",
    "whatsapp-cloud": "Documentation, and tests with the third-party library `pywa`",
}
COLUMNS = (
    *("Profile", "Channel", "Receipts", "Replies", "Idempotency key", "Attachments"),
    *("Other features", "Checked against"),
)


def receipts(profile: Profile) -> str:
    if (spec := profile.receipts) is None:
        return ""
    signed = spec.check != "secret" or spec.format == "sns"
    where = "automatic" if RECEIPT_URL in profile.placeholders() else "URL to enter"
    return f"{'Signed' if signed else 'Unsigned'}, {where}"


def features(profile: Profile) -> str:
    used, text = profile.placeholders(), profile.text
    size = text.max_request_bytes or 0
    found = {
        "all email fields": carried_by(used) | {"mime"} == set(FEATURES),
        "MIME": "mime" in carried_by(used),
        "vendor templates": profile.template is not None,
        "expiry": any(name.startswith("valid") for name in used),
        "priority": "priority" in used,
        "data as the body": profile.request.data_as_is,
        "signed requests": profile.request.signer is not None,
        "shortens long texts": text.truncate,
        f"{text.max_characters} characters": text.max_characters,
        f"{text.max_bytes} bytes of text": text.max_bytes,
        f"{size // 1_000_000} MB" if size >= 1_000_000 else f"{size // 1000} kB": size,
    }
    return ", ".join(name for name, has in found.items() if has)


def table() -> str:
    profiles = map(shipped, shipped_names())
    rows = [
        (
            f"[`{each.name}`]({each.source})",
            ", ".join(each.channels),
            receipts(each),
            "Yes" if each.replies else "",
            "Yes" if each.takes_idempotency_key else "",
            "Yes" if any("attach" in name for name in carried_by(each.placeholders())) else "",
            features(each),
            CHECKED_AGAINST[each.name],
        )
        for each in sorted(profiles, key=lambda p: (CHANNELS.index(p.channels[0]), p.name))
    ]
    lines = (f"| {' | '.join(row)} |" for row in (COLUMNS, ("---",) * len(COLUMNS), *rows))
    return "\n" + "\n".join(lines) + "\n\n"


def providers_page() -> str:
    """Returns the stored page with today's table."""
    if differing := sorted(CHECKED_AGAINST.keys() ^ shipped_names()):
        raise SystemExit(f"CHECKED_AGAINST in {__file__} must list each profile: see {differing}")
    before, after = TABLE.split(PAGE.read_text(encoding="utf-8"))
    return before + table() + after
