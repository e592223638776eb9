"""Templates: the content of notifications from files, filled with untrusted values.

``folder`` reads the files, ``variables`` validates the values, and ``template`` renders them in the
sandbox of ``environment``. ``positions`` keeps a value from becoming markup, and ``links`` keeps it
from becoming a link. ``formats`` writes dates and numbers for a language.

Only a worker that evaluates runs loads this package. It only reads files, and uses no server.
"""

from typing import TYPE_CHECKING, Final

from notify.core.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from notify.templates.checks import check_templates
    from notify.templates.directory import Templates
    from notify.templates.template import RenderedContent, Template
    from notify.templates.variables import Variable

__all__ = ["RenderedContent", "Template", "Templates", "Variable", "check_templates"]

# Imported when first used, so that a sender without templates does not load Jinja.
_HOMES: Final = {
    "RenderedContent": "notify.templates.template",
    "Template": "notify.templates.template",
    "Templates": "notify.templates.directory",
    "Variable": "notify.templates.variables",
    "check_templates": "notify.templates.checks",
}

if not TYPE_CHECKING:
    __getattr__ = lazy_exports(__name__, _HOMES)
