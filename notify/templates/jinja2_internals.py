"""The adapter for Jinja2's internals: its walker of syntax trees, and the types of callables.

Jinja2 documents its nodes but not the class that rewrites them. Its sandbox asks whether an object
may be called, but has no public test for a macro or a block.
"""

from jinja2.runtime import BlockReference, Macro
from jinja2.visitor import NodeTransformer

__all__ = ["NodeTransformer", "is_macro_or_block"]


def is_macro_or_block(value: object) -> bool:
    """Whether a template has defined the callable itself."""
    return isinstance(value, BlockReference | Macro)
