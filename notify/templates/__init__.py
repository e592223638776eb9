"""Templates: the content of notifications from files, filled with untrusted values.

``folder`` reads the files, ``variables`` validates the values, and ``template`` renders them in the
sandbox of ``environment``. ``positions`` keeps a value from becoming markup, and ``links`` keeps it
from becoming a link. ``formats`` writes dates and numbers for a language.

Only a worker that evaluates runs loads this package. It only reads files, and uses no server.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from notify.templates.directory import Templates, check_templates
    from notify.templates.template import RenderedContent, Template
    from notify.templates.variables import Variable

__all__ = ["RenderedContent", "Template", "Templates", "Variable", "check_templates"]

# Imported when first used, so that a sender without templates does not load Jinja.
_HOMES: Final = {
    "RenderedContent": "template",
    "Template": "template",
    "Templates": "directory",
    "Variable": "variables",
    "check_templates": "directory",
}

if not TYPE_CHECKING:

    def __getattr__(name: str) -> Any:
        if name not in _HOMES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module(f"{__name__}.{_HOMES[name]}"), name)
