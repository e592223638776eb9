"""Finds the mistakes in templates before a deployment, by rendering them with their samples."""

from collections.abc import Iterator
from contextlib import suppress
from itertools import product
from pathlib import Path

from notify.core.channels import CHANNEL_SPECS
from notify.core.directory.tenant import Tenant
from notify.core.notification import Notification
from notify.errors import ConfigError, InvalidNotification
from notify.templates.directory import TEMPLATE_NAME, Templates
from notify.templates.folder import SHARED, WORKFLOW, entries
from notify.templates.samples import SAMPLE_PERSON, SAMPLE_TENANT, SAMPLE_URL
from notify.templates.template import Template
from notify.templates.workflow import DigestContent


def check_templates(directory: Path, templates: Templates | None = None) -> list[str]:
    """Loads every template, renders it with its samples, and returns all problems.

    Several checks share their work through the directory's ``templates``.
    """
    problems, templates = list[str](), templates or Templates(directory)
    for path in entries(directory):
        if path.name == SHARED:
            continue
        if not path.is_dir() or not TEMPLATE_NAME.fullmatch(path.name):
            problems.append(f"{path}: must be a folder whose name has only a-z, 0-9, '_' and '-'")
            continue
        try:
            template = templates.get(path.name)
        except ConfigError as error:
            problems.extend(error.problems)
        else:
            problems += [each for each in template.layout_problems() if each not in problems]
            problems.extend(f"{path}: {case}: {error}" for case, error in try_samples(template))
            problems.extend(f"{path / WORKFLOW}: {each}" for each in try_conditions(template))
    return problems


def condition_warnings(directory: Path, templates: Templates | None = None) -> Iterator[str]:
    """Yields the likely mistakes in the conditions and comparisons of the valid templates."""
    found, templates = list[str](), templates or Templates(directory)
    for name in templates.names():
        with suppress(ConfigError):
            found += templates.get(name).warnings()
    yield from dict.fromkeys(found)  # several templates may use one shared file


def try_conditions(template: Template) -> Iterator[str]:
    """Yields the problems of the workflow's conditions: by their form, and with the samples."""
    yield from template.conditions.errors()
    for each in template.preview_conditions():
        if each.error:
            yield f"{each.key}.if: with the samples, {each.error}"


def try_samples(template: Template) -> Iterator[tuple[str, InvalidNotification]]:
    """Renders each channel in each language with all samples, then with the required ones only.

    Yields a description of each case that fails, and its error.
    """
    required = {n: value for n, value in template.samples.items() if template.variables[n].required}
    needs_tenant = template.workflow and template.workflow.requires_tenant
    least_tenant = Tenant(id=SAMPLE_TENANT.id) if needs_tenant else None
    seen = set()
    for language, channel in product((None, *template.languages), template.channels):
        for values, description in (
            (template.samples, "its samples"),
            (required, "the required samples"),
        ):
            try:
                full = values is template.samples
                rendered = template.render(
                    channel,
                    values,
                    language=language,
                    preferences_url=SAMPLE_URL if full else "",
                    digest=DigestContent(items=[values] * 2, count=3) if full else None,
                    person=SAMPLE_PERSON if full else None,
                    tenant=SAMPLE_TENANT if full else least_tenant,
                )
                Notification(
                    channel=channel,
                    recipient=CHANNEL_SPECS[channel].recipient.example,
                    **rendered.fields,
                )
            except InvalidNotification as error:
                # Languages that fall back to the same files would repeat the problem.
                if (channel, str(error)) not in seen:
                    where = f"{channel} in {language}" if language else channel
                    yield f"{where} with {description}", error
                seen.add((channel, str(error)))
                break
