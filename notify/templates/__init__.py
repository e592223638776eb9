"""Templates: the content of notifications from files, filled with untrusted values.

``template`` reads the folders and renders them, ``variables`` validates the values, and
``environment`` makes sure that no value becomes markup or a link.

Workers get rendered content, and never load this package.

Touches the files below the templates directory, which it only reads, and no server. It uses Jinja2
and pydantic.
"""

from notify.templates.template import RenderedContent, Template, Templates, check_templates
from notify.templates.variables import Variable

__all__ = ["RenderedContent", "Template", "Templates", "Variable", "check_templates"]
