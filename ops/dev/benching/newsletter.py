"""An HTML email of about 30 kB, as a template and as a notification."""

from pathlib import Path
from typing import Final

NAME: Final = "news"
_RULES: Final = "".join(
    f".c{n} {{ color: #33{n:02}55; padding: {n}px; font-size: 15px }}\n" for n in range(40)
)
_PARAGRAPH: Final = "Here is what has changed in your account since last week, in a few words. " * 4
_ITEMS: Final = range(62)
_ROWS: Final = "".join(
    f'<tr><td class="c{n % 40}"><h2>Item {n} for you</h2>\n<p class="c{(n + 7) % 40}">{_PARAGRAPH}'
    f'</p>\n<a class="c3" href="https://example.com/items/{n}">Read more</a></td></tr>\n'
    for n in _ITEMS
)
HTML: Final = (
    f"<html><head><style>{_RULES}</style></head><body><p>Hello Ada,</p><table>{_ROWS}</table>"
    "</body></html>"
)
TEXT: Final = "Hello Ada,\n\n" + "".join(
    f"Item {n} for you\n\n{_PARAGRAPH}\n\nRead more (https://example.com/items/{n})\n\n"
    for n in _ITEMS
)


def write_template(templates: Path, *, text_from_html: bool) -> None:
    """Its CSS is inlined, and its only variable is ``name``."""
    folder = templates / NAME
    folder.mkdir(parents=True)
    (folder / "subject.txt").write_text("News for {{ name }}")
    (folder / "html.html").write_text(HTML.replace("Ada", "{{ name }}"))
    (folder / "template.toml").write_text(
        'description = "News."\ninline_css = true\n'
        f"text_from_html = {str(text_from_html).lower()}\n"
        '[variables.name]\ntype = "name"\nsample = "Ada"\n'
    )
