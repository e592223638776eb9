"""A page for each built-in profile, and their index.

What a profile cannot say, such as the vendor's menus and quirks, is written in the page itself,
between the marks of its two places for notes. Those notes are kept when the page is renewed.
"""

import re
from collections.abc import Iterator
from importlib.resources import files
from itertools import takewhile
from pathlib import Path
from typing import Final

from markup import escaped, table

from notify.cli.provider_answers import option_for
from notify.config.profiles import RECEIPT_URL, CodeRule, Profile, shipped, shipped_names
from notify.config.providers_add.forms import Form, form_of, short_name
from notify.core.channels import has_phone_numbers, has_segments

_CHANNELS: Final = {
    "email": "Email",
    "sms": "SMS",
    "whatsapp": "WhatsApp",
    "push": "Push",
    "webhook": "Chat and webhooks",
}
_GUIDES: Final = "../../guides"
_FOLDER: Final = Path(__file__).parents[2] / "reference" / "vendors"
_NOTES: Final = re.compile(r"^<!-- notes -->$.*?^<!-- /notes -->$", re.MULTILINE | re.DOTALL)
_NO_NOTES: Final = "<!-- notes -->\n<!-- /notes -->"


def vendor_pages() -> dict[str, Iterator[str]]:
    profiles = [shipped(name) for name in sorted(shipped_names())]
    return {"vendors.md": _index(profiles)} | {f"vendors/{e.name}.md": _page(e) for e in profiles}


def _index(profiles: list[Profile]) -> Iterator[str]:
    yield "# Vendors"
    yield (
        "Each page has a profile's settings, receipts and error codes, and what is special about"
        " its vendor.\nA mail server needs no profile: see"
        " [Send real messages](../guides/real-messages.md).\n[Built-in providers](providers.md)"
        " compares the features."
    )
    for channel, title in _CHANNELS.items():
        yield f"## {title}"
        rows = [
            (f"[{each.title}](vendors/{each.name}.md)", f"`{each.name}`")
            for each in profiles
            if channel in each.channels
        ]
        yield table(("Vendor", "Profile"), rows)


def _page(profile: Profile) -> Iterator[str]:
    form, channel = form_of(profile), profile.channels[0]
    on_setup, on_receipts = _notes(profile)
    yield f"# {profile.title}"
    source = files("notify").joinpath(f"providers/profiles/{channel}/{profile.name}.toml")
    comment = takewhile(lambda line: line.startswith("#"), source.read_text("utf-8").splitlines())
    yield escaped("\n".join(line[2:] for line in comment))
    yield f"The profile follows [this documentation]({profile.source})."
    yield "## Set it up"
    yield f"This command [asks for the settings]({_GUIDES}/real-messages.md), and offers a test:"
    command = f"    notify providers add {profile.name}"
    yield command
    if needed := [*form.missing(()), *(e.key for e in form.questions if e.key == "match")]:
        yield "In a script:"
        yield " \\\n      ".join((command, *map(option_for, needed)))
    yield f"Or fill in this block in `channels/{channel}.toml`, in place of any sandbox:"
    yield f"```toml\n{form.example()}\n```"
    if profile.match:
        urls = ", ".join(f"`{each.scheme}://{each.host}{each.path}`" for each in profile.match)
        yield f"It gets the webhooks whose URLs begin with {urls}, unless you set `match`."
    yield from _choices(form)
    yield from _sizes(profile)
    yield on_setup
    yield "## Receipts"
    yield from _receipts(profile)
    yield on_receipts
    if rules := [each for each in profile.answers.codes if each.means]:
        yield "## Response codes"
        yield (
            "See [failure reasons](../states.md#failure-reasons), and how each"
            " [fault](../../../config/providers/README.md#faults)\ncounts for the circuit breaker."
        )
        if profile.receipts:
            second_try = " except for a [second try](../../guides/providers.md#second-tries),"
            yield (
                "Outcomes apply to responses. A receipt causes no retry,"
                f"{second_try if has_phone_numbers(channel) else ''} but can"
                " [move later messages](../../guides/providers.md#failing-providers)."
            )
        yield table(("Code", "Meaning", "Outcome", "Reason", "Fault"), map(_code_row, rules))


def _notes(profile: Profile) -> list[str]:
    """Returns the stored page's notes with their marks: after the setup, and after the receipts."""
    page = _FOLDER / f"{profile.name}.md"
    if not page.exists():
        return [_NO_NOTES, _NO_NOTES]
    notes = _NOTES.findall(page.read_text(encoding="utf-8"))
    if len(notes) != 2:
        raise SystemExit(f"{page} must have two pairs of the marks {_NO_NOTES!r}, not {len(notes)}")
    return notes


def _sizes(profile: Profile) -> Iterator[str]:
    limits = {
        "characters of text": profile.text.max_characters,
        "bytes of text": profile.text.max_bytes,
        "bytes for the whole request": profile.text.max_request_bytes,
    }
    if sizes := " and ".join(f"{most:,} {unit}" for unit, most in limits.items() if most):
        yield f"The [size limit]({_GUIDES}/providers.md#size-limits) is {sizes}."
    if profile.text.parts:
        yield "The parts of its JSON are checked against their own limits too."
    if has_segments(profile.channels[0]) and (profile.answers.segments or profile.answers.parts):
        yield f"[Usage]({_GUIDES}/status.md#usage) counts the segments that the vendor reports."


def _choices(form: Form) -> Iterator[str]:
    for choice in form.choices:
        rows = [
            (each.about, ", ".join(f"`{short_name(key)}`" for key in each.needs))
            for each in choice.options
        ]
        yield table((choice.about, "Needs"), rows)


def _receipts(profile: Profile) -> Iterator[str]:
    if (spec := profile.receipts) is None:
        yield "This profile reads no receipts, so a message that was accepted stays `sent`."
        return
    enter = f"enter the URL that `notify providers receipts {profile.name}` prints"
    then = f"Then {enter} at the vendor."
    if RECEIPT_URL in profile.placeholders():
        then = "Notify then passes the receipt URL with each message."
    elif spec.format == "sns":
        then = f"Then {enter} as a subscription of an SNS topic, and set `receipts_topics`."
    receipts = f"{_GUIDES}/callbacks.md#enable-receipts"
    yield f"For the status `delivered`, [enable receipts]({receipts}).\n{then}"
    if spec.secret:
        yield f"Their signatures are verified if `secrets.{spec.secret}_file` is set."
    if profile.replies:
        yield f"For [STOP and START]({_GUIDES}/opt-outs.md), {enter} for incoming messages."
        if profile.replies.needs_callback:
            yield "Without a `replies_callback`, only opt-outs of marketing are read."


def _code_row(rule: CodeRule) -> tuple[str, ...]:
    code = f"HTTP {rule.status}" if rule.status else "any"
    if rule.prefix or rule.code is not None:
        code = f"`{rule.prefix}…`" if rule.prefix else f"`{rule.code}`"
    outcome = "next provider" if rule.outcome == "next" else rule.outcome
    if rule.action == "suppress":
        outcome += "; suppresses the recipient"
    fault = "" if rule.outcome == "sent" else str(rule.fault_for(rule.status))
    if rule.action in ("check_sender", "check_template"):
        fault += f"; message for a chosen {rule.action.removeprefix('check_')}"
    reason = f"`{rule.reason}`" if rule.reason else ""
    if rule.receipt_reason:
        reason += f"{'; ' if reason else ''}`{rule.receipt_reason}` in a receipt"
    return code, escaped(rule.means), outcome, reason, fault
