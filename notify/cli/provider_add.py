"""``notify providers add``: configures a real provider."""

import re
import shlex
import signal
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import click

from notify.cli.context import Context, by_option, echo, pass_context
from notify.cli.provider_answers import ask, ask_line, option_for, read_options, read_secret
from notify.cli.provider_trial import report_outcome, send_directly, trial_notification
from notify.config import settings_directory
from notify.config.destinations import destination, listed_providers
from notify.config.hints import close_profile
from notify.config.load import load_profiles
from notify.config.provider_warnings import BLANK, sandbox_warnings, warnings_of
from notify.config.providers_add.adding import ChannelFile, NewProvider, nested
from notify.config.providers_add.forms import SMTP, SMTP_FORM, Form, form_of, is_secret, secret_name
from notify.config.providers_add.pasted import clean_pasted
from notify.config.providers_add.tables import table_text
from notify.config.purpose_checks import purpose_warnings, unknown_categories
from notify.config.purposes import covers_purposes
from notify.core.channels import PHONE_CHANNELS
from notify.errors import ConfigError, NotFound, NotifyError, UsageError
from notify.providers import build_provider
from notify.providers.remedies import TEMPLATE_REMEDY, needs_template


# Click would quote an extra argument, which may be a secret.
@click.command(context_settings={"allow_extra_args": True})
@click.argument("provider", metavar="smtp|PROFILE")
@click.option("--name", help="Give the provider this name (default: smtp, or the profile's name).")
@click.option("--channel", help="Name the channel if the profile serves several.")
@click.option(
    "--set",
    "values",
    multiple=True,
    metavar="KEY=VALUE",
    help="Set a value, such as host=smtp.example.com, or another key, such as limits.rate=10/s.",
)
@click.option(
    "--secret",
    "secrets",
    multiple=True,
    metavar="NAME=FILE",
    help='Copy a secret from FILE, or from standard input for "-". With env:VARIABLE, the'
    " configuration refers to that variable instead.",
)
@click.option("--test-to", help="Send a test to this recipient, and save only if it is accepted.")
@click.option("--replace", is_flag=True, help="Replace the provider that has this name.")
@click.option("--print", "form", is_flag=True, help="Store nothing; only print the block.")
@by_option
@pass_context
def add(
    context: Context,
    /,
    provider: str,
    name: str | None,
    channel: str | None,
    values: tuple[str, ...],
    secrets: tuple[str, ...],
    test_to: str | None,
    replace: bool,
    form: bool,
) -> None:
    """Add a real provider, in place of the channel's sandbox.

    At a terminal it asks for the settings, unless the options have all that is required, and offers
    a test. Secrets go to private files in the folder secrets. If the check or the test fails,
    nothing is changed. "notify providers profiles" lists the profiles. In a script:

    \b
      notify providers add smtp --set host=smtp.example.com \\
        --set sender=shop@example.com --set username=shop --secret password=FILE

    Twilio, Plivo, Telnyx and Kannel queue what exceeds a sender's rate. Give that rate in segments,
    as in --set limits.rate=1/s.
    """
    from notify.local.linked_config import editable_config

    if click.get_current_context().args:
        raise UsageError(
            "too many arguments; write --set KEY=VALUE, in quotation marks if it has spaces, and"
            " --secret NAME=FILE"
        )
    directory = editable_config(settings_directory(context.directory))
    kind = find_form(directory, provider)
    if name is not None:
        _checked_name(name)
    answers = read_options(kind, values, secrets)
    if form:
        if test_to:
            raise UsageError("--test-to: cannot be combined with --print")
        echo(_block(kind, name, answers))
        return
    context.caller.refuse_if_restricted("providers add")
    file = ChannelFile(directory, _channel(kind, channel))
    missing = kind.missing(answers)
    asks = sys.stdin.isatty() and bool(missing or not answers)
    if missing and not asks:
        raise UsageError(f"without a terminal, it needs {' '.join(map(option_for, missing))}")
    if asks and not file.is_writable:
        problem = "cannot be changed by this user; --print shows the block to add"
        raise NotifyError(f"{file.path}: {problem}")
    name = name or file.default_name(kind)
    try:
        answers |= {key: read_secret(key, each) for key, each in answers.items() if is_secret(key)}
        while asks and file.has_real(name) and not replace:
            if not (replace := click.confirm(f"There is a provider {name} already. Replace it?")):
                name = click.prompt("Name of the new one", value_proc=_checked_name)
        if asks:
            addition = _interview(file, kind, name, answers, test_to)
        else:
            addition = _checked(file, kind, name, answers)
            if file.has_real(name) and not (replace or file.has(addition)):
                raise UsageError(
                    f"{file.path} has a provider {name}; use --replace, or --name for a second one"
                )
            if test_to:
                _test(file, addition, test_to)
    except (NotifyError, click.Abort, KeyboardInterrupt):
        echo("Nothing was changed.", err=True)
        raise
    if file.has(addition):
        echo(f"{file.path} has {name} with these settings already; nothing was changed.")
        return
    with _uninterrupted():
        try:
            file.save(addition)
        except OSError as error:
            problem = f"cannot be changed: {error.strerror}; --print shows the block to add"
            raise NotifyError(f"{directory}: {problem}") from None
        echo("\n".join(_summary(file, addition)))


def find_form(directory: Path, kind: str) -> Form:
    """The form of a mail server or a profile. Raises ``NotFound`` and ``ConfigError``."""
    if kind == SMTP:
        return SMTP_FORM
    profiles = load_profiles(directory, needed=kind)
    if kind in profiles:
        return form_of(profiles[kind])
    names = [name for name, each in sorted(profiles.items()) if kind in each.channels]
    names = [SMTP, *names] if kind == "email" else names
    meant = ", ".join(names) or close_profile(kind, [SMTP, *profiles])
    raise NotFound(f"there is no profile {kind}{f'; try {meant}' if meant else ''}")


def _checked_name(name: str) -> str:
    if not re.fullmatch(r"[a-z0-9][a-z0-9-]{0,31}", name):
        raise click.UsageError("a name must be 1 to 32 lower-case letters, digits and hyphens")
    return name


def _channel(form: Form, given: str | None) -> str:
    if given is None and len(form.channels) == 1:
        return form.channels[0]
    if given is None and sys.stdin.isatty():
        given = click.prompt("channel", type=click.Choice(form.channels))
    if given not in form.channels:
        raise UsageError(f"--channel: must be {' or '.join(form.channels)} for {form.kind}")
    return str(given)


def _complete(form: Form, answers: dict[str, Any]) -> dict[str, Any]:
    """The answers with their defaults, in the order of the form."""
    values = form.defaults(answers) | answers
    return {each.key: values[each.key] for each in form.questions if each.key in values} | values


def _block(form: Form, name: str | None, answers: dict[str, Any]) -> str:
    if not answers and not name:
        return form.example()
    name = name or form.kind
    answers = form.suggested_limits(answers) | answers
    values = _complete(form, dict.fromkeys(form.missing(answers), BLANK) | answers)
    for key in filter(is_secret, values):
        if not re.fullmatch(r"env:[A-Z][A-Z0-9_]*", values[key]):
            values[key] = secret_name(name, key)
    return table_text(nested(values, form.start(name))).rstrip()


def _checked(file: ChannelFile, form: Form, name: str, answers: dict[str, Any]) -> NewProvider:
    addition = file.plan(form, name, _complete(form, answers))
    kept = [f"limits.{key}" for key in addition.provider.limits.model_fields_set]
    # Repeating the command for an existing provider changes nothing, even if that lacks the limits.
    if (limits := form.suggested_limits([*answers, *kept])) and not file.has(addition):
        addition = file.plan(form, name, _complete(form, limits | answers))
    if problems := [*unknown_categories(addition.provider, addition.settings)]:
        raise ConfigError(problems)
    build_provider(addition.provider)  # This parses keys and addresses, and contacts nobody.
    if file.channel == "webhook" and (first := _preferred(file, addition)):
        raise ConfigError(
            [
                f"match: {first} takes the same URLs, so {name} would get none; give its own hosts"
                f" with --set match=HOST, or use --name {first} --replace"
            ]
        )
    for line in warnings_of(addition.provider):
        echo(f"warning: {line}")
    return addition


def _interview(
    file: ChannelFile, form: Form, name: str, answers: dict[str, Any], test_to: str | None
) -> NewProvider:
    """Asks until the answers pass the check and the test, or the user gives up."""
    offer, replaces = _TestOffer(test_to), file.has_real(name)
    ask(form, answers)
    while True:
        try:
            file.reload()
            if file.has_real(name) and not replaces:
                replaces = click.confirm(f"There is a provider {name} now. Replace it?", abort=True)
            addition = _checked(file, form, name, answers)
            offer.make(file, addition)
            return addition
        except NotifyError as error:
            echo(f"\n{error}")
            click.confirm("Change the answers and try again?", default=True, abort=True)
        echo('Enter keeps an answer, and "-" removes it.')
        ask(form, answers, again=True)


@dataclass(slots=True)
class _TestOffer:
    """Offers a test in each round of questions, and keeps the recipient of one that has failed."""

    given: str | None
    failed_to: str = ""

    def make(self, file: ChannelFile, addition: NewProvider) -> None:
        """Returns if the settings may be saved. Raises ``NotifyError``."""
        while recipient := self.given or self._ask(file, addition):
            try:
                _test(file, addition, recipient)
                return
            except UsageError as error:
                self.given = None
                echo(str(error))
            except NotifyError:
                self.given, self.failed_to = None, recipient
                raise
        if self.failed_to and not click.confirm("The last test has failed. Save anyway?"):
            raise NotifyError("no test has succeeded")

    def _ask(self, file: ChannelFile, addition: NewProvider) -> str:
        if needs_template(addition.provider):
            echo("\nNo test is sent now, because this provider sends only approved templates.")
            return ""
        kinds = {"email": "address", "webhook": "URL", **dict.fromkeys(PHONE_CHANNELS, "number")}
        kind = kinds.get(file.channel, "device")
        if file.channel == "whatsapp":
            echo("\nThe test arrives only if you have written to the sender in the last 24 hours.")
        keys = 'Enter uses the same, and "-" skips' if self.failed_to else "Enter skips"
        text = clean_pasted(ask_line(f"\nSend a real test to your own {kind} ({keys})"))
        return "" if text == "-" else text or self.failed_to


def _test(file: ChannelFile, addition: NewProvider, recipient: str) -> None:
    settings, provider = addition.settings, addition.provider
    notification = trial_notification(settings, file.channel, provider, recipient)
    echo(f"Sending a test to {destination(provider)} ...")
    outcome = send_directly(provider, notification, settings.channel(file.channel).send.deadline)
    if not report_outcome(outcome, settings, file.channel, provider):
        raise NotifyError("the test has failed")


def _preferred(file: ChannelFile, addition: NewProvider) -> str | None:
    """The name of a provider that gets the new one's recipients first."""
    new, is_earlier = addition.provider, True
    if new.weight or file.channel == "push":
        return None
    for each in listed_providers(addition.settings.channel(file.channel)):
        is_earlier &= each is not new
        takes_all = not each.countries and each.senders is None and each.matches == new.matches
        if takes_all and covers_purposes(each, new) and (is_earlier or each.weight):
            return each.name
    return None


def _summary(file: ChannelFile, addition: NewProvider) -> Iterator[str]:
    name = addition.provider.name
    old = f"the {'earlier' if file.has_real(name) else 'sandbox'} {name}"
    replaced = ", ".join(old if each == name else each for each in addition.replaced)
    instead = f", in place of {replaced}" if replaced else ""
    yield f"Added {name} to {file.path}{instead}. It sends to {destination(addition.provider)}."
    yield from (f"Stored a secret in {file.directory / 'secrets' / e}" for e in addition.secrets)
    if addition.provider.limits.any:
        yield "Check that its limits in that file fit your account."
    if first := _preferred(file, addition):
        yield (
            f"It is a standby, used only when {first} fails. To change that, reorder the providers"
            " in the file, or give each a weight."
        )
    yield from (f"warning: {each}" for each in sandbox_warnings(addition.settings))
    yield from (f"warning: {each}" for each in purpose_warnings(addition.settings))
    if needs_template(addition.provider):
        yield f"To send or test, {TEMPLATE_REMEDY}."
    is_default = file.directory.resolve() == Path("config").resolve()
    option = "" if is_default else f" --config {shlex.quote(str(file.directory))}"
    prepare = 'run "notify prepare" and ' if file.is_new else ""
    is_diverted = file.channel == "webhook" and getattr(addition.provider, "to_recipient", False)
    up = "up --real-webhooks" if is_diverted else "up"
    yield f'To use it, start or restart "notify{option} {up}".'
    yield f"On a server, {prepare}restart the services."


@contextmanager
def _uninterrupted() -> Iterator[None]:
    """Ignores the signals that would leave a change half done, or done but reported as aborted."""
    with ExitStack() as stack:
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            stack.callback(signal.signal, number, signal.signal(number, signal.SIG_IGN))
        yield
