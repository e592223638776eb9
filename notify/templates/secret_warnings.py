"""Finds templates whose content is kept although it may be secret."""

from collections.abc import Iterator

from notify.config import Settings
from notify.errors import ConfigError
from notify.templates.directory import Templates
from notify.templates.folder import DECLARATION


def secret_warnings(settings: Settings, templates: Templates) -> Iterator[str]:
    """Yields a warning for each unmarked template of a required category that a channel keeps."""
    for name in templates.names():
        try:
            template = templates.get(name)
        except ConfigError:  # ``check_templates`` reports it
            continue
        if template.secret is not None or template.workflow is None:
            continue
        category = settings.categories.get(template.workflow.category)
        keeping = [each for each in template.channels if _keeps(settings, each, name)]
        if category and category.required and keeping:
            yield (
                f"{settings.templates / name / DECLARATION}: its category"
                f" {template.workflow.category} is required, and its content is kept by"
                f" {', '.join(keeping)}; set secret = true if it has a code or a private link, and"
                " otherwise secret = false"
            )


def _keeps(settings: Settings, channel: str, template: str) -> bool:
    if channel not in settings.channels:
        return False
    content = settings.channel(channel).content
    return bool(content.keep) and template in (content.templates or (template,))
