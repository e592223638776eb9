"""Labels a notification with the category of its template, such as "news".

A provider (a sending service) can be reserved for certain categories. A template's category is
declared in its ``workflow.toml``. When such a template is sent straight to an address, this label
carries the category to the worker that chooses the provider.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from notify.config.purposes import WITHOUT_PURPOSES
from notify.core.labels import TEMPLATE_CATEGORY_LABEL, InternalLabels
from notify.errors import ConfigError, InvalidNotification

if TYPE_CHECKING:
    from notify.templates import Templates


def with_template_category(
    labels: Mapping[str, str], channel: str, template: str | None, templates: "Templates"
) -> Mapping[str, str]:
    """Returns the labels with the template's category added.

    They are unchanged if they already name a category, if the channel has no choice of providers,
    or if the template has no workflow. A template that has been removed or broken since it was
    rendered has no category either.
    """
    if template is None or channel in WITHOUT_PURPOSES or InternalLabels(labels).category:
        return labels
    try:
        workflow = templates.get(template).workflow
    except (ConfigError, InvalidNotification):
        return labels
    return {**labels, TEMPLATE_CATEGORY_LABEL: workflow.category} if workflow else labels
