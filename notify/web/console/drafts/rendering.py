"""Checks and renders a draft from its texts alone. Only the processes for drafts call this."""

from collections.abc import Container, Iterator, Mapping
from datetime import date
from itertools import product
from pathlib import Path
from typing import Any, NotRequired, TypedDict

from notify.config.zone_rules import load_zone
from notify.core.text.exact_json import json_writer
from notify.errors import ConfigError, InvalidNotification
from notify.templates.checks import try_conditions, try_samples
from notify.templates.environment import RenderingError
from notify.templates.folder import WORKFLOW
from notify.templates.samples import SAMPLE_URL
from notify.templates.template import ProblemAtLine, Template


class DraftProblem(TypedDict):
    """What is wrong and, as far as it is known, where."""

    text: str
    file: NotRequired[str]
    line: NotRequired[int]
    variable: NotRequired[str]


class SampleContent(TypedDict):
    """A channel's content in one language, and the file of each of its ``fields``."""

    channel: str
    fields: dict[str, Any]
    files: Mapping[str, str]


class RenderedDraft(TypedDict):
    problems: list[DraftProblem]
    variables: NotRequired[list[dict[str, Any]]]
    """The fields of the form. They are unknown if the files are invalid."""
    contents: NotRequired[dict[str, dict[str, Any]]]
    """A notification's content fields for each channel, if there are no problems."""
    samples: NotRequired[list[SampleContent]]


def render_draft(
    name: str,
    texts: Mapping[str, str],
    values: Mapping[str, str],
    language: str,
    zone: str,
    with_samples: bool = False,
) -> RenderedDraft:
    """Finds what ``notify config check`` would, and renders with ``values`` over the samples."""
    try:
        template = Template(Path(name), texts)
    except ConfigError as error:
        return {"problems": [_of_files(name, each, texts) for each in error.problems]}
    typed = {key: text for key, text in values.items() if key in template.variables}
    given = template.samples | template.read(typed) | {k: None for k in typed if not typed[k]}
    problems = [_of_files(name, each, texts) for each in template.layout_problems()]
    contents = {}
    for channel in template.channels:
        try:
            contents[channel] = template.preview(
                channel,
                given,
                language=language or None,
                zone=load_zone(zone),
                preferences_url=SAMPLE_URL,
            ).fields
        except InvalidNotification as error:
            if (problem := _of_rendering(error)) not in problems:
                problems.append(problem)
    problems = problems or [*_with_samples(template)]
    draft: RenderedDraft = {"problems": problems, "variables": [*_form_fields(template)]}
    if not problems and with_samples:
        draft["samples"] = [*_samples(template)]
    elif not problems:
        draft["contents"] = contents
    return draft


def _samples(template: Template) -> Iterator[SampleContent]:
    """Leaves out a workflow's push, which is shortened, and the translations' fallbacks."""
    seen = []
    for language, channel in product((None, *template.languages), template.channels):
        files = template.files_for(channel, language)
        if (channel, files) not in seen and not (channel == "push" and template.workflow):
            seen.append((channel, files))
            content = template.preview(channel, language=language, preferences_url=SAMPLE_URL)
            yield {"channel": channel, "fields": content.fields, "files": files}


def _with_samples(template: Template) -> Iterator[DraftProblem]:
    for case, error in try_samples(template):
        problem = _of_rendering(error)
        problem["text"] += f" ({case})"
        yield problem
    for text in try_conditions(template):
        yield {"text": text, "file": WORKFLOW}


def _of_files(name: str, problem: str, files: Container[str]) -> DraftProblem:
    if not isinstance(problem, ProblemAtLine):
        file, _, text = problem.removeprefix(f"{name}/").partition(": ")
        return {"text": text, "file": file} if file in files else {"text": problem}
    file = problem.path.as_posix().removeprefix(f"{name}/")
    return {"text": problem.problem, "file": file, "line": problem.line}


def _of_rendering(error: InvalidNotification) -> DraftProblem:
    if isinstance(cause := error.__cause__, RenderingError):
        return {"text": cause.problem, "file": cause.file, "line": cause.line}
    kind, _, key = error.field.partition(".")
    if kind == "variables":
        return {"text": f"{key}: {error.problem}", "variable": key.partition(".")[0]}
    return {"text": error.problem if kind == "template" else str(error)}


def _form_fields(template: Template) -> Iterator[dict[str, Any]]:
    """Each sample is written as ``Template.read`` parses it."""
    for name, variable in template.variables.items():
        sample = variable.sample
        is_json = isinstance(sample, bool | list)
        text = json_writer(ensure_ascii=False, default=_as_text) if is_json else _as_text
        yield {
            "name": name,
            "type": variable.type,
            "required": variable.required,
            "sample": text(sample),
        }


def _as_text(value: object) -> str:
    return value.isoformat() if isinstance(value, date) else str(value)
