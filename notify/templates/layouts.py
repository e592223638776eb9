"""Finds what a file that extends a layout has in vain. Jinja2 drops it without an error."""

from collections.abc import Iterator, Mapping

from jinja2 import nodes

from notify.templates.jinja2_internals import is_definition


def unused_parts(name: str, trees: Mapping[str, nodes.Template]) -> Iterator[tuple[int, str]]:
    """Yields the line and the problem of each block and text that this file never shows."""
    if (layout := _layout_of(trees[name])) is None:
        return
    offered, seen = set(), {name}
    parent: str | None = layout
    while parent and parent in trees and parent not in seen:
        seen.add(parent)
        offered |= {each.name for each in trees[parent].find_all(nodes.Block)}
        parent = _layout_of(trees[parent])
    called = {
        each.attr
        for tree in trees.values()
        for each in tree.find_all(nodes.Getattr)
        if isinstance(each.node, nodes.Name) and each.node.name == "self"
    }
    body = trees[name].body
    start = next(n for n, each in enumerate(body) if isinstance(each, nodes.Extends))
    for node in (found for each in body[start:] for found in _outside_blocks(each)):
        if isinstance(node, nodes.Block):
            if node.name not in offered | called:
                known = ", ".join(sorted(offered)) or "none"
                yield node.lineno, f"{layout} has no block {node.name!r}; it has {known}"
        elif line := next(filter(None, map(_first_visible_line, node.nodes)), None):
            yield line, f"this text is never shown, because it is outside the blocks of {layout}"


def _layout_of(tree: nodes.Template) -> str | None:
    named = (each.template for each in tree.body if isinstance(each, nodes.Extends))
    return next((str(each.value) for each in named if isinstance(each, nodes.Const)), None)


def _outside_blocks(node: nodes.Node) -> Iterator[nodes.Block | nodes.Output]:
    if isinstance(node, nodes.Block | nodes.Output):
        yield node
    elif not is_definition(node):
        for child in node.iter_child_nodes():
            yield from _outside_blocks(child)


def _first_visible_line(node: nodes.Node) -> int | None:
    if not isinstance(node, nodes.TemplateData):
        return node.lineno
    blank = node.data[: len(node.data) - len(node.data.lstrip())]
    return None if blank == node.data else node.lineno + blank.count("\n")
