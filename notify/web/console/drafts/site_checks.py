"""Checks a valid draft against the site, whose settings the draft's process does not have.

None of the draft's Jinja is compiled or rendered here.
"""

from collections.abc import Iterable, Iterator, Mapping

from notify.config import Settings
from notify.config.toml_files import parse_toml
from notify.core.channels import CHANNEL_SPECS
from notify.core.notification import Notification
from notify.core.time.clock import site_now
from notify.core.workflows.runs import PERSON
from notify.errors import ConfigError, InvalidNotification
from notify.intake.building import occurrence_variables, prepare
from notify.operations.sequences.checks import check_sequences
from notify.schedules.files import read_folder
from notify.schedules.schedule import Schedule
from notify.templates import Template, Templates
from notify.templates.folder import DECLARATION, WORKFLOW
from notify.templates.workflow import Workflow
from notify.web.console.drafts.rendering import DraftProblem, SampleContent
from notify.workflows.checks import workflow_problems


def size_problems(samples: Iterable[SampleContent], settings: Settings) -> Iterator[DraftProblem]:
    """Yields a problem for each sample that its channel or its providers find too large."""
    for sample in samples:
        if (channel := sample["channel"]) not in settings.channels:
            continue
        recipient = CHANNEL_SPECS[channel].recipient.example
        try:
            message = Notification(channel=channel, recipient=recipient, **sample["fields"])
            prepare(message, settings, site_now())
        except ConfigError:  # The channel's file is invalid, which no draft can change.
            continue
        except InvalidNotification as error:
            if error.too_large:
                text = f"with the samples, the {channel} {error.problem}"
                yield {
                    "text": text,
                    "file": sample["files"].get(error.field) or sample["files"].get("body", ""),
                }


def declaration_problems(
    name: str, texts: Mapping[str, str], settings: Settings
) -> Iterator[DraftProblem]:
    """Yields what ``notify config check`` would find in the workflow and in what uses it."""
    if PERSON in settings.channels and WORKFLOW in texts:
        workflow = Workflow.model_validate(parse_toml(texts[WORKFLOW]))
        for text in workflow_problems(workflow, settings):
            yield {"text": text, "file": WORKFLOW}
    before = Templates(settings.templates)
    try:
        current = before.get(name)
    except ConfigError:  # Nothing can use it now, so the draft breaks nothing.
        return
    draft = current.declaring(texts)
    known = check_sequences(settings, before)
    for problem in check_sequences(settings, before.with_template(draft)):
        if problem not in known:
            text = problem.removeprefix(f"{settings.directory}/")
            yield {"text": f"this would break {text}", "file": DECLARATION}
    for id, schedule in read_folder(settings, before)[0].items():
        is_fit = schedule.template == name and not _unfit(schedule, current)
        if is_fit and (cause := _unfit(schedule, draft)):
            yield {"text": f"this would break the schedule {id}: {cause}", "file": DECLARATION}


def _unfit(schedule: Schedule, template: Template) -> str:
    """Returns why the template refuses the schedule's variables or its lack of a tenant, or ""."""
    supplied = template.read(occurrence_variables(template, site_now(), schedule.tz))
    try:
        template.check_variables(template.numbers_as_text(supplied | dict(schedule.variables)))
        if schedule.channel == PERSON:
            template.check_tenant(schedule.tenant)
    except InvalidNotification as error:
        return str(error)
    return ""
