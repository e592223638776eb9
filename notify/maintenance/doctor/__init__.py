"""``notify doctor``: checks everything that Notify depends on, and changes nothing.

``checks`` lists the checks. Those of the configuration are here; each server, the providers, the
API and this machine have a module of their own. The doctor also reads file modes, and runs
``systemctl show``.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final, TypeVar
from urllib.parse import urlsplit

from notify.config import Settings, load_settings, settings_directory
from notify.config.destinations import is_sandbox
from notify.config.provider_warnings import sandbox_warnings
from notify.config.purpose_checks import purpose_problems
from notify.config.secrets import secret_files
from notify.config.types import is_loopback
from notify.errors import ConfigError, NotifyError, Unavailable
from notify.maintenance.doctor import (
    accounts,
    api,
    archive,
    endpoints,
    exporter,
    host,
    lost_messages,
    providers,
    queue_notes,
    rabbitmq,
    redis_server,
    restore,
    sender_rates,
    shards,
    upgrade,
)
from notify.maintenance.doctor.checks import (
    Finding,
    Severity,
    critical,
    fine,
    note,
    unless_fine,
    warning,
)
from notify.providers.http.libcurl import libcurl_problems
from notify.providers.push.key_check import push_key_problems
from notify.templates.checks import check_templates, condition_warnings
from notify.templates.directory import Templates
from notify.workflows.checks import check_workflows

_Facts = TypeVar("_Facts")
_Checks = Callable[[_Facts], Iterator[Finding]]

# Seconds before the second look: RabbitMQ's statistics are that old, and a restart that long.
SECOND_LOOK_AFTER: Final = 5.0
# These checks read files, which do not change by themselves.
_OF_FILES: Final = {
    "config-valid",
    "config-templates",
    "providers-real",
    "secrets-modes",
    "allowlist",
}


def examine(
    directory: Path | None, *, go_live: bool, on_wait: Callable[[str], None]
) -> list[Finding]:
    """Returns every finding, the fine ones too. A server that is down is a finding, not an error.

    If something is critical, ``on_wait`` gets a line for the operator and all checks run again
    some seconds later. The second result counts, with a note for each check that has recovered.
    ``go_live`` adds the checks that must pass before real recipients are written to.
    """
    return look_twice(lambda: _run_checks(directory, go_live), on_wait)


def look_twice(
    checks: Callable[[], Iterator[Finding]], on_wait: Callable[[str], None] = lambda _: None
) -> list[Finding]:
    """Runs the checks, and once more some seconds later if something is critical."""
    first = list(checks())
    suspected = {each.check.name for each in first if each.severity is Severity.CRITICAL}
    if suspected <= _OF_FILES:
        return first
    on_wait(f"looking again in {SECOND_LOOK_AFTER:g} s at {', '.join(sorted(suspected))}")
    time.sleep(SECOND_LOOK_AFTER)
    second = list(checks())
    now = {each.check.name for each in second if each.severity is Severity.CRITICAL}
    recovered = (suspected - now) & {each.check.name for each in second}
    return second + [note(name, "was critical a moment ago") for name in sorted(recovered)]


def _run_checks(directory: Path | None, go_live: bool) -> Iterator[Finding]:
    root = settings_directory(directory)
    try:
        settings = load_settings(directory)
    except ConfigError as error:
        yield from (critical("config-valid", problem) for problem in error.problems)
        yield from host.check_secrets(secret_files(root))
        yield from _check_templates(root / "templates")
        return
    invalid = (*settings.problems, *push_key_problems(settings), *purpose_problems(settings))
    problems = (critical("config-valid", problem) for problem in invalid)
    yield from unless_fine("config-valid", problems, f"channels: {', '.join(settings.channels)}")
    old_keys = (warning("config-old", line) for line in settings.deprecations)
    yield from unless_fine("config-old", old_keys, "no key of an earlier release is in use")
    yield from host.check_secrets(secret_files(root))
    yield from _check_templates(settings.templates, settings)
    unmerged = (
        warning(
            "config-new",
            f"{path}: left by an upgrade; merge the changes that you want, then delete it",
        )
        for path in sorted(root.rglob("*.new"))
        if path.with_suffix("").exists() and path.parent.name != "secrets"
    )
    yield from unless_fine("config-new", unmerged, "no file from an upgrade is waiting for review")
    unfit = (warning("libcurl", problem) for problem in libcurl_problems(settings))
    yield from unless_fine("libcurl", unfit, "supports every configured provider")
    if settings.allowlist.recipients is None:
        yield from unless_fine("allowlist", (), "none is in force")
    else:
        finding = critical if go_live else note
        yield finding("allowlist", settings.allowlist.summary)
    if go_live:
        yield from _check_settings_for_go_live(settings)
    else:
        yield from (warning("providers-real", each) for each in sandbox_warnings(settings))
    yield from sender_rates.check(settings)
    of_servers = [*check_servers(settings, go_live)]
    yield from of_servers
    yield from lost_messages.check(settings)
    try:
        if all(each.check.name != "archive-same" for each in of_servers):
            yield archive.check_uses(archive.gather_uses(settings))
    except Unavailable as error:
        yield note("archive-same", f"not looked at: {error}")
    try:
        yield endpoints.check(settings)
    except Unavailable as error:
        yield note("endpoints-key", f"not looked at: {error}")
    try:
        yield from accounts.check(settings)
    except Unavailable as error:
        yield note("accounts", f"not looked at: {error}")
    yield upgrade.check(settings)
    yield exporter.check(settings)
    yield from api.check(settings)
    yield from host.check(settings)


def check_servers(settings: Settings, go_live: bool = False) -> Iterator[Finding]:
    """Checks what is the same from every host: servers, workers, providers and schedules."""

    def server(
        name: str,
        gather: Callable[[Settings], _Facts],
        check: _Checks[_Facts],
        check_go_live: _Checks[_Facts],
    ) -> Iterator[Finding]:
        try:
            facts = gather(settings)
        except NotifyError as error:
            yield critical(f"{name}-answers", str(error))
            return
        yield fine(f"{name}-answers", "it answers")
        yield from check(facts)
        if go_live:
            yield from check_go_live(facts)

    yield from server("rabbitmq", rabbitmq.gather, rabbitmq.check, rabbitmq.check_go_live)
    yield from server("redis", redis_server.gather, redis_server.check, redis_server.check_go_live)
    if settings.redis.cluster_url:
        try:
            yield from shards.check(settings, go_live)
        except Unavailable as error:
            yield note("ledger-shards", f"not looked at: {error}")
    yield from server("archive", archive.gather, archive.check, archive.check_go_live)
    conflict = ""
    with suppress(Unavailable):  # The checks above have reported that.
        conflict, waiting = archive.gather_conflicts(settings)
        yield from archive.check_conflicts(conflict, waiting)
    try:
        yield from restore.check(restore.gather(settings, compare=not conflict))
    except Unavailable as error:
        yield note("consent-restored", f"not looked at: {error}")
    try:
        yield from queue_notes.check(settings)
    except Unavailable as error:
        yield note("queues-recreated", f"not looked at: {error}")
    try:
        yield from providers.check(settings)
    except Unavailable as error:
        yield note("providers", f"not looked at: {error}")
    try:
        yield from redis_server.check_schedules(redis_server.gather_schedules(settings))
    except Unavailable as error:
        # redis-answers has reported that.
        yield note("beat-leads", f"not looked at: {error}")
    except NotifyError as error:
        yield critical("beat-leads", str(error))


def _check_templates(directory: Path, settings: Settings | None = None) -> list[Finding]:
    templates = Templates(directory)
    problems = check_templates(directory, templates)
    problems += check_workflows(settings, templates) if settings else ()
    findings = [critical("config-templates", problem) for problem in problems]
    findings += (warning("config-templates", e) for e in condition_warnings(directory, templates))
    return unless_fine("config-templates", findings, "every template can be rendered")


def _check_settings_for_go_live(settings: Settings) -> Iterator[Finding]:
    problems = []
    for channel, configured in settings.channels.items():
        for provider in configured.providers:
            name = f"channels/{channel}.toml: {provider.name}"
            values = map(str, getattr(provider, "values", {}).values())
            hostnames = (urlsplit(value).hostname for value in values if "://" in value)
            hostname = next(filter(None, hostnames), "")
            # A mail server on this machine may be a relay to real recipients.
            if hostname and is_loopback(hostname) and provider.type != "smtp":
                problems.append(f"{name} points to this machine, as a sandbox does")
            elif getattr(provider, "sandbox", None) or is_sandbox(provider):
                problems.append(f"{name} sends to a sandbox instead of the recipients")
            elif any(network.is_loopback for network in getattr(provider, "allow", ())):
                problems.append(f"{name} may send to this machine itself")
    findings = (critical("providers-real", problem) for problem in problems)
    yield from unless_fine("providers-real", findings, "no provider points to this machine")

    personal = (*settings.phone_channels, "email")
    throttles = {n: c.throttle for n, c in settings.channels.items() if n in personal}
    unlimited = (
        note("flood-limit", f"channels/{name}.toml: no [throttle] archives a flood")
        for name, each in throttles.items()
        if each.excess != "archive" or not (each.per_recipient or each.same_content)
    )
    yield from unless_fine("flood-limit", unlimited, "floods of SMS and email are archived")

    if settings.metrics.first_port:
        yield fine("metrics-shown", f"from port {settings.metrics.first_port} on")
    else:
        yield warning("metrics-shown", "metrics.first_port is 0: metrics are disabled")
    if settings.log.level == "DEBUG":
        yield warning("logs-level", "log.level is DEBUG")
    else:
        yield fine("logs-level", f"log.level is {settings.log.level}")
