"""Gets a new provider's settings from options, and from questions at a terminal."""

import os
import re
import sys
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import click
from pydantic import SecretStr

from notify.cli.context import echo, pairs
from notify.config.environment import FROM_VARIABLE
from notify.config.hints import host_problem, repeated_path, unusable_values
from notify.config.limits import parse_rate
from notify.config.profile_keys import Choice
from notify.config.providers import ProfileProvider, SmtpProvider
from notify.config.providers_add.adding import nested
from notify.config.providers_add.forms import RATE, Form, Question, is_secret, short_name
from notify.config.providers_add.pasted import (
    clean_pasted,
    control_problem,
    paste_problem,
    secret_problem,
)
from notify.config.toml_files import decode_text, parse_toml
from notify.errors import UsageError

# The secrets for which no form asks.
_OTHER_SECRETS: Final = (
    *("dkim.key_file", "oauth2.client_secret_file"),
    *("receipts_secret_file", "url_file"),
)
_LISTS: Final = (
    *("countries", "senders", "categories", "applications", "ignores", "receipts_topics"),
    *("schemes", "ports", "proxy_hosts", "limits.quota"),
)
_URL_PASSWORD: Final = re.compile(r"://[^/:@]*:(?!\$\{\w+\}@)[^/@]+@")
_SOURCES: Final = 'a file, "-" for standard input, or env:VARIABLE'
_MAX_SECRET_BYTES: Final = 1 << 16


def option_for(key: str) -> str:
    """The option that gives this key in a script."""
    name = short_name(key)
    return f"--secret {name}=FILE" if is_secret(key) else f"--set {name}=VALUE"


def read_options(form: Form, settings: Sequence[str], secrets: Sequence[str]) -> dict[str, Any]:
    """Returns the answers by key; for a secret, its source. Raises ``UsageError``."""
    fields = (ProfileProvider if form.profile else SmtpProvider).model_fields
    others = [each for each in _OTHER_SECRETS if each.partition(".")[0] in fields]
    keys = [*others, *(each.key for each in form.questions)]
    secret_keys = {short_name(key): key for key in keys if is_secret(key)}
    value_keys = {short_name(key): key for key in keys if not is_secret(key)}
    answers: dict[str, Any] = {}
    for name, text in pairs(settings, "--set").items():
        name = name if "." in name else name.replace("-", "_")
        key = value_keys.get(name) or secret_keys.get(short_name(name), name)
        if is_secret(key) or key == "secrets":
            raise UsageError(f"--set {name}: is a secret; use {option_for(key)}")
        if key in ("name", "type", "profile") or key.partition(".")[0] not in fields:
            known = ", ".join(value_keys) or "no values"
            general = ", ".join(each for each in _general_keys(fields) if each not in value_keys)
            raise UsageError(
                f"--set {name}: cannot be set; {form.kind} takes {known}, and the keys {general}"
            )
        answers[key] = _value(form, key, text)
    if not all("=" in each for each in secrets):
        raise UsageError("--secret: must be NAME=FILE, never the secret itself")
    for name, source in pairs(secrets, "--secret").items():
        # Neither part is quoted in an error, because it may be the secret itself.
        if (name := short_name(name.replace("-", "_"))) not in secret_keys:
            raise UsageError(f"--secret: NAME must be one of {', '.join(secret_keys)}")
        answers[secret_keys[name]] = source
    if sum(is_secret(key) and source == "-" for key, source in answers.items()) > 1:
        raise UsageError("--secret: only one secret can come from standard input")
    return answers


def _general_keys(fields: Iterable[str]) -> list[str]:
    """The keys of a provider's table that ``--set`` takes, such as ``applications``."""
    fixed = ("name", "type", "profile", "values", "secrets")
    return sorted(each for each in fields if each not in fixed and not is_secret(each))


def read_secret(key: str, source: str) -> SecretStr | str:
    """Reads a secret from its source; ``env:NAME`` stays a reference. Raises ``UsageError``."""
    name = short_name(key)
    if source.startswith(FROM_VARIABLE):
        return source
    try:
        if source != "-":
            with Path(source).expanduser().open("rb") as file:
                content = file.read(_MAX_SECRET_BYTES)
        elif sys.stdin.isatty():
            content = _ask_secret(name).encode()
        else:
            content = sys.stdin.buffer.read(_MAX_SECRET_BYTES)
        text = decode_text(content).strip("\n")
    except (OSError, RuntimeError) as error:
        cause = getattr(error, "strerror", "No such directory")
        raise UsageError(f"{name}: {cause}; give {_SOURCES}, never the secret itself") from None
    except ValueError as error:
        raise UsageError(f"{name}: {error}") from None
    if not text.strip() or len(content) == _MAX_SECRET_BYTES:
        raise UsageError(f"{name}: is {'too large for a secret' if text.strip() else 'empty'}")
    return SecretStr(text)


def ask(form: Form, answers: dict[str, Any], *, again: bool = False) -> None:
    """Adds what ``answers`` lacks. ``again`` asks for everything, with the answers as defaults."""
    chosen = {key for choice in form.choices for key in _choose(choice, answers, again)}
    unused = {key for c in form.choices for each in c.options for key in each.needs} - chosen
    if form.profile and form.profile.receipts:  # This secret verifies receipts in any case.
        unused.discard(f"secrets.{form.profile.receipts.secret}_file")
    if "aws_role" in chosen:
        answers["aws_role"] = True
    for key in unused if again else ():
        answers.pop(key, None)
    for question in form.questions:
        key = question.key
        if key in unused or (key in answers and not again):
            continue
        last = answers.pop(key, None)
        required = question.required or key in chosen
        if key == "password_file" and not (required := key in form.missing(answers)):
            continue
        echo(f"\n{question.about}")
        usual = form.defaults(answers).get(key)
        value = _ask_one(form, question, last or usual, required)
        # The usual security is not kept, so that it follows a port that is corrected later.
        if value is not None and (key, value) != ("security", usual):
            answers[key] = value
    if again:  # The mistake may also be in an option.
        for key in sorted(answers.keys() - {each.key for each in form.questions} - {"aws_role"}):
            question = Question(key, "", key_file=key == "dkim.key_file")
            if (value := _ask_one(form, question, answers.pop(key), required=False)) is not None:
                answers[key] = value


def ask_line(label: str, *, hidden: bool = False) -> str:
    """Asks until the answer is one line of text, which may be empty."""
    while True:
        try:
            text: str = click.prompt(label, "", hide_input=hidden, show_default=False)
        except UnicodeDecodeError:
            echo("That answer has a byte that is not UTF-8. Enter it again.")
            continue
        if not (problem := control_problem(text if hidden else text.strip())):
            return text
        echo(f"That answer {problem}. Enter it again.")


def _choose(choice: Choice, answers: dict[str, Any], again: bool) -> tuple[str, ...]:
    begun = [n for n, e in enumerate(choice.options, 1) if answers.keys() & e.needs]
    number = max(begun, default=1)
    if again or not begun:
        echo(f"\n{choice.about}")
        for each, option in enumerate(choice.options, 1):
            echo(f"  {each}. {option.about}")
        number = click.prompt("choice", number, type=click.IntRange(1, len(choice.options)))
    return choice.options[number - 1].needs


def _ask_one(form: Form, question: Question, last: Any, required: bool) -> Any:
    key, shown = question.key, last or question.default
    label = short_name(key)
    if question.key_file:
        label += " (the file's path, not shown)"
    if shown:
        label += f" [{'unchanged' if is_secret(key) else shown}]"
    elif not required:
        label += " (optional)"
    while True:
        if is_secret(key) and not question.key_file:
            text = _ask_secret(label)
        else:
            text = ask_line(label, hidden=question.key_file)
        if text.strip() in ("", "-"):
            kept = None if text.strip() else last
            if kept or not required:
                return kept
            continue
        try:
            if question.key_file or (is_secret(key) and text.startswith(FROM_VARIABLE)):
                return read_secret(key, _path(text))
            return SecretStr(text) if is_secret(key) else _checked_value(form, key, text)
        except UsageError as error:
            echo(str(error))


def _checked_value(form: Form, key: str, text: str) -> Any:
    """Refuses a usual mistake at once, so that the other questions need not be repeated."""
    value = _value(form, key, text)
    table = nested({key: value}, form.start(form.kind))
    if "${" not in text:
        if problem := next(unusable_values(table, {form.kind: form.profile}), None):
            raise UsageError(problem)
        if problem := host_problem(table.get("host")):
            raise UsageError(problem)
        if key == "values.api" and form.profile and (problem := repeated_path(form.profile, value)):
            raise UsageError(problem)
        if key == "port" and not (type(value) is int and 0 < value < 1 << 16):
            raise UsageError("port: must be a number, such as 587")
        if key == RATE:
            try:
                parse_rate(value)
            except ValueError as error:
                raise UsageError(f"{RATE}: {error}") from None
        if key == "security" and value not in ("starttls", "tls", "none"):
            raise UsageError("security: must be starttls, tls (also called SSL) or none")
        if key == "sender" and not re.fullmatch(r"[^@\s]+@[^@\s]+", value):
            raise UsageError("sender: must be one address; a name goes into sender_name")
    return value


def _ask_secret(label: str) -> str:
    """A secret may have any character, so a doubtful one is never changed, but must be repeated."""
    doubted = None
    while True:
        text = ask_line(label, hidden=True)
        if text == doubted or not text.strip() or not (problem := secret_problem(text)):
            return text
        echo(f"That answer {problem}. Enter it without that, or unchanged if it is meant.")
        doubted = text


def _path(text: str) -> str:
    """A terminal puts quotation marks around the path of a file that is dropped on it."""
    exists = os.path.lexists(os.path.expanduser(text.strip()))  # noqa: PTH111
    return text.strip() if exists else clean_pasted(text, is_name=True)


def _cleaned(key: str, given: str) -> str:
    """The value without what was copied along with it. Raises ``UsageError``."""
    name, given = short_name(key), given.strip()
    is_name = key.endswith(("_name", "_file")) or given.startswith(("[", "{"))
    if key in (*_LISTS, "match") and not is_name:
        text = ",".join(map(clean_pasted, clean_pasted(given).split(",")))
    else:
        text = _path(given) if key.endswith("_file") else clean_pasted(given, is_name=is_name)
    if problem := control_problem(text) or (None if is_name else paste_problem(text)):
        raise UsageError(f"{name}: {problem}; give only the value")
    if not text:
        raise UsageError(f"{name}: must be one line of text, and not empty")
    if text != given and (problem := paste_problem(given)):
        echo(f"{name}: {problem}; using it without that", err=True)
    return text


def _value(form: Form, key: str, text: str) -> Any:
    """Converts what was typed to the key's value. Raises ``UsageError``."""
    name, text = short_name(key), _cleaned(key, text)
    if key == "proxy" and _URL_PASSWORD.search(text):
        raise UsageError(f"{name}: has a password; write ${{VARIABLE}} for it, in single quotes")
    if key.startswith("values."):
        declared = form.profile.values.get(name) if form.profile else None
        if declared and "${" not in text and (problem := declared.problem(text)):
            raise UsageError(f"{name}: {problem}")
        return text
    if key.endswith("_file"):  # Workers run in another directory.
        path = Path(os.path.expanduser(text))  # noqa: PTH111
        return str(path.absolute()) if os.path.lexists(path) else text
    if key == "security":
        return text.lower()
    if text.startswith("[") and key in (*_LISTS, "match", "allow", "oauth2.command"):
        return _literal(text)
    if key == "match":
        return [_match(each) for each in text.split(",")]
    if key in _LISTS:
        return text.split(",")
    is_text = any(each.key == key for each in form.questions) or key.startswith(
        ("dkim.", "oauth2.")
    )
    return text if is_text and key != "port" else _literal(text)


def _literal(text: str) -> Any:
    """A number, a truth value, a list or a table as TOML writes it; otherwise the text."""
    with suppress(ValueError):
        if isinstance(value := parse_toml(f"value = {text}")["value"], int | float | list | dict):
            return value
    return text


def _match(text: str) -> dict[str, str]:
    """The pattern for a host. Of a URL, the path is left out, because it may hold a token."""
    try:
        url = urlsplit(text if "://" in text else f"https://{text}")
    except ValueError:
        raise UsageError("match: must be a host, such as hooks.example.com") from None
    return {"host": url.hostname or ""} | ({} if url.scheme == "https" else {"scheme": url.scheme})
