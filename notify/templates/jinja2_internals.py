"""The adapter for Jinja2's internals: its walker of syntax trees, and the types of callables.

Jinja2 documents its nodes but not the class that rewrites them. Its sandbox asks whether an object
may be called, but has no public test for a macro or a block. ``missing`` is the default of an
undefined value's ``obj``.
"""

from jinja2 import nodes
from jinja2.runtime import BlockReference, Macro
from jinja2.utils import missing
from jinja2.visitor import NodeTransformer

__all__ = ["NodeTransformer", "is_definition", "is_macro_or_block", "missing"]


def is_definition(node: nodes.Node) -> bool:
    """Whether the text within a node is kept for later, as in a macro, and not printed."""
    return isinstance(node, nodes.Macro | nodes.AssignBlock)


def is_macro_or_block(value: object) -> bool:
    """Whether a template has defined the callable itself."""
    return isinstance(value, BlockReference | Macro)
