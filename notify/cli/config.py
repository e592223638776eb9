"""``notify config``: checks the configuration, exports its names, and documents its keys."""

import json

import click

from notify.cli.context import Context, echo, json_option, pass_context, warn
from notify.cli.tables import show_rows
from notify.config import load_settings, settings_directory
from notify.config.load import misspelt_variables
from notify.config.provider_warnings import provider_warnings
from notify.config.purpose_checks import purpose_problems
from notify.config.sequences import sequence_names
from notify.config.toml_files import misnamed_files
from notify.config.users import read_users
from notify.errors import ConfigError, UsageError
from notify.operations.sequences.checks import check_sequences
from notify.operations.site_export import channels_only_locally, export_site
from notify.providers.empty_values import empty_value_warnings
from notify.providers.http.libcurl import libcurl_problems
from notify.providers.push.key_check import push_key_problems
from notify.schedules.files import read_folder
from notify.schedules.schedule import Schedule
from notify.templates.checks import check_templates, condition_warnings
from notify.templates.directory import Templates
from notify.templates.secret_warnings import secret_warnings
from notify.worker.stopping import stop_problem
from notify.workflows.checks import check_workflows, workflow_warnings


@click.group()
def config() -> None:
    """Check the configuration, export its names, or look up its keys."""


@config.command()
@pass_context
def check(context: Context) -> None:
    """Report every error in configuration and templates."""
    problems: list[str] = []
    schedules: dict[str, Schedule] = {}
    templates = Templates(context.templates_directory)
    for line in misspelt_variables(context.directory):
        echo(f"warning: {line}")
    try:
        settings = load_settings(context.directory)
        for line in (*settings.deprecations, *settings.withdrawn):
            echo(f"notify: warning: {line}", err=True)
        problems.extend(settings.problems)
        problems.extend(push_key_problems(settings))
        if not problems:
            schedules, schedule_problems = read_folder(settings, templates)
            problems.extend(schedule_problems)
            problems.extend(check_workflows(settings, templates))
            problems.extend(check_sequences(settings, templates))
            problems.extend(purpose_problems(settings))
        settings.console.check_login(is_required=True)
        settings.smtp.check_tls()
        if settings.console.login == "users":
            read_users(settings.directory)
    except ConfigError as error:
        problems.extend(error.problems)
    root = settings_directory(context.directory)
    for folder in (root, root / "channels", root / "providers"):
        problems.extend(each for each in misnamed_files(folder) if each not in problems)
    problems.extend(check_templates(context.templates_directory, templates))
    if problems:
        raise ConfigError(problems)
    names = ", ".join(f"{channel}.{priority}" for channel, priority in settings.queues())
    echo(f"configuration is valid; queues: {names}")
    echo(settings.allowlist.summary)
    for channel in settings.channels:
        # Only a warning: the worker alone knows its unit's timeout, and refuses to start if need
        # be.
        if problem := stop_problem(settings, channel):
            echo(f"warning: {problem}")
        throttle = settings.channel(channel).throttle
        if throttle.excess == "archive" and not (throttle.per_recipient or throttle.same_content):
            problem = "throttle.excess caps nothing without per_recipient or same_content"
            echo(f"warning: channels/{channel}.toml: {problem}")
    for problem in (
        *provider_warnings(settings),
        *libcurl_problems(settings),
        *workflow_warnings(settings, templates),
        *condition_warnings(context.templates_directory, templates),
        *empty_value_warnings(settings, templates),
        *secret_warnings(settings, templates),
    ):
        echo(f"warning: {problem}")
    if valid := templates.names():
        echo(f"templates are valid: {', '.join(valid)}")
    if schedules:
        echo(f"schedules are valid: {', '.join(schedules)}")
    if sequences := sequence_names(settings.directory):
        echo(f"sequences are valid: {', '.join(sequences)}")


@config.command()
@pass_context
def export(context: Context) -> None:
    """Print the site's names for an application's tests.

    The JSON lists channels, templates, variables, categories and callbacks, and has no secrets.
    With it, the light client's FakeClient(site=FILE) refuses misspelled names as the API does.
    """
    echo(json.dumps(export_site(context.settings, context.templates), indent=2))
    if names := channels_only_locally(context.settings, context.templates):
        warn(
            f"the export includes {', '.join(names)}, as under notify up, because workflows need"
            " that; before you deploy, move those files from channels/optional to channels"
        )


@config.command()
@click.argument("word", default="")
@json_option
def reference(word: str, as_json: bool) -> None:
    """Show each key with its meaning and default.

    Give WORD to see only the keys that contain it. broker.urls means "urls" under "[broker]".
    Durations are seconds, or strings such as "10s", "15m", "24h" and "7d". In strings, ${NAME} and
    ${NAME:-default} are replaced from the environment. A key that ends with _file names a file with
    a secret or certificates: a path, a systemd credential, or a file in the configuration's
    "secrets" directory; "env:NAME" takes the content from that variable. A key of notify.toml can
    be set by the variable that is shown with it.
    """
    # Imported late: it parses the models' source, which no other command needs.
    from notify.config.reference import reference as all_keys

    rows = [row for row in all_keys() if word in row["key"]]
    if not rows:
        raise UsageError(f"no key has {word!r} in it")
    show_rows(rows, ["key", "default", "of", "meaning"], as_json=as_json)
