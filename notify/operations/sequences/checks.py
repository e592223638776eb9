"""Finds the sequences that cannot work with a site's workflows, links and providers."""

from collections.abc import Iterator, Sequence

from notify.config import ProfileProvider, Settings
from notify.config.sequences import (
    SEQUENCE_NAME,
    SEQUENCES_FOLDER,
    SequenceFile,
    SequenceStep,
    load_sequence,
    sequence_names,
    sequence_path,
)
from notify.config.toml_files import misnamed_files
from notify.core.directory.keywords import find_keyword
from notify.core.workflows.sequences import ACKNOWLEDGE_CODE, ACKNOWLEDGE_URL
from notify.errors import ConfigError, InvalidNotification
from notify.intake.runs import require_workflow
from notify.templates import Template, Templates
from notify.templates.variables import VARIABLE_NAME, host_of


def check_sequences(settings: Settings, templates: Templates) -> list[str]:
    """Returns the problems of all sequences, each with its file and its step."""
    directory = settings.directory
    problems = [*misnamed_files(directory / SEQUENCES_FOLDER)]
    for name in sequence_names(directory):
        path = sequence_path(directory, name)
        if not SEQUENCE_NAME.fullmatch(name):
            problems.append(f"{path}: its name must be lower-case letters, digits, '_' or '-'")
            continue
        try:
            file = load_sequence(directory, name)
        except ConfigError as error:
            problems += error.problems
        except InvalidNotification:
            problems.append(f"{path}: cannot be read: it is a link that leads nowhere")
        else:
            problems += [f"{path}: {each}" for each in _problems(file, settings, templates)]
    return problems


def _problems(file: SequenceFile, settings: Settings, templates: Templates) -> Iterator[str]:
    for key, words in (("reply", file.reply), ("decline", file.decline)):
        yield from (f"{key}: {each}" for each in _reply_problems(words, settings))
    workflows: dict[str, Template] = {}
    for step in file.steps:
        try:
            require_workflow(template := templates.get(step.workflow))
        except InvalidNotification as error:
            yield f"step {step.name}: workflow: {error.problem}"
        except ConfigError:  # The check of the templates reports it.
            continue
        else:
            workflows[step.name] = template
    for step in file.steps:
        found = [*_anchor_problems(step, [*workflows.values()])]
        if step.name in workflows:
            found += _acknowledgement_problems(workflows[step.name], file, settings)
        yield from (f"step {step.name}: {each}" for each in found)


def _reply_problems(words: Sequence[str], settings: Settings) -> Iterator[str]:
    providers = (each for channel in settings.phone_channels.values() for each in channel.providers)
    is_read = any(isinstance(e, ProfileProvider) and e.profile.replies for e in providers)
    if words and not is_read and not settings.application.channels:
        yield "needs an SMS or WhatsApp provider whose profile reads replies"
    for word in words:
        if find_keyword(word, settings.suppressions.stop_words, ()):
            yield f"{word} is a stop word, which unsubscribes its sender; choose another"


def _anchor_problems(step: SequenceStep, workflows: list[Template]) -> Iterator[str]:
    if step.of is None:
        return
    if not VARIABLE_NAME.fullmatch(step.of):
        yield 'of: must be the name of a variable, such as "start"'
    for template in workflows:
        declared = template.variables.get(step.of)
        if declared and declared.type == "date" and step.time is None:
            yield f'time: is required, such as "09:00", because {step.of} is a date'
            return
        if declared and declared.type not in ("date", "datetime", "line", "text"):
            yield f"of: {step.of} is no date or datetime in the template {template.name}"
            return


def _acknowledgement_problems(
    template: Template, file: SequenceFile, settings: Settings
) -> Iterator[str]:
    place = f"of the template {template.name}"
    if code := template.variables.get(ACKNOWLEDGE_CODE):
        if code.type not in ("line", "text"):
            yield f'{ACKNOWLEDGE_CODE} {place} needs type = "line"'
        if not (file.reply or file.decline):
            yield f'{ACKNOWLEDGE_CODE} {place} needs the words to reply with: reply = ["YES"]'
    if url := template.variables.get(ACKNOWLEDGE_URL):
        host = host_of(settings.links.url or "")
        if url.required and not settings.links.url:
            yield f"{ACKNOWLEDGE_URL} {place} needs [links] in notify.toml"
        if url.type != "url" or (host and {"*", host}.isdisjoint(url.hosts)):
            yield f'{ACKNOWLEDGE_URL} {place} needs type = "url" and hosts = ["*"]'
