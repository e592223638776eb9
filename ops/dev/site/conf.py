"""Sphinx's configuration for ops/docs. The pages are the repository's Markdown files, as they are.

The navigation is read from the index pages, so a page that they do not list is an orphan, and
fails the build.
"""

import posixpath
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, Final

from sphinx.search.en import SearchEnglish

_ROOT: Final = Path(__file__).parents[3]
_MANUAL: Final = "ops/guides/README"
_RUNBOOKS: Final = "ops/runbooks/README"
_VENDORS: Final = "ops/reference/vendors"
_MAP: Final = "notify/README"
_LINK: Final = re.compile(r"\[([^]]+)\]\(([^):#]+)\.md\)")
_FIRST_CELL: Final = re.compile(rf"^\| {_LINK.pattern}", re.MULTILINE)
_NAMED_BLOCK: Final = re.compile(r"^```(\w+) (\S+)$", re.MULTILINE)

project = html_title = "Notify"
extensions = ["myst_parser"]
root_doc = "README"
source_suffix = ".md"
include_patterns = [
    *("*.md", "config/providers/*.md", "notify/*.md", "systemd/**.md", "tests/**.md"),
    *("ops/*.md", "ops/*/*.md", "ops/reference/vendors/*.md"),
    *("notify/**/README.md", ".ci/README.md", ".github/CONTRIBUTING.md"),
    "ops/dev/benching/README.md",
]
exclude_patterns = [".git", ".venv", ".*_cache", ".hypothesis", "var", "**/node_modules"]
exclude_patterns += ["tests/compat/releases"]  # Stored samples, with their own notes.
myst_heading_anchors = 4
highlight_language = "text"
# A block such as "csv" or "env" is shown without colors.
suppress_warnings = ["misc.highlighting_failure"]
html_theme = "furo"
html_search_scorer = str(Path(__file__).with_name("scorer.js"))
html_copy_source = html_show_copyright = html_show_sphinx = html_use_index = False


def _links(page: str, text: str, pattern: re.Pattern[str]) -> Iterator[tuple[str, str]]:
    """Yields the name and the label of each page that the text links to."""
    for label, target in pattern.findall(text):
        yield posixpath.normpath(posixpath.join(posixpath.dirname(page), target)), label


def _tree(entries: Iterable[str], caption: str = "") -> str:
    options = [":hidden:", *([f":caption: {caption}"] if caption else [])]
    return "\n".join(["", "```{toctree}", *options, "", *entries, "```", ""])


def _sections() -> dict[str, dict[str, str]]:
    """Returns the labels of the manual's pages by their names, for each section."""
    _, *parts = (_ROOT / f"{_MANUAL}.md").read_text(encoding="utf-8").split("\n## ")
    return {part.partition("\n")[0]: dict(_links(_MANUAL, part, _FIRST_CELL)) for part in parts}


def _add_navigation(_app: Any, page: str, source: list[str]) -> None:
    sections = _sections()
    if page == root_doc:
        source[0] += _tree([f"All pages </{_MANUAL}>"])
        for caption, pages in sections.items():
            entries = (f"{label} </{name}>" for name, label in pages.items() if name != root_doc)
            source[0] += _tree(entries, caption)
    elif page == _VENDORS:
        source[0] += _tree(f"/{name}" for name in dict(_links(page, source[0], _FIRST_CELL)))
    elif page == _MAP:
        linked = dict(_links(page, source[0], _LINK)).keys()
        source[0] += _tree(f"/{name}" for name in sorted(linked) if name.startswith("notify/"))
    elif page == _RUNBOOKS:
        listed = {name for pages in sections.values() for name in pages}
        linked = dict(_links(page, source[0], _LINK)).keys() - listed
        source[0] += _tree(f"/{name}" for name in sorted(linked) if name.startswith("ops/runbooks"))


def _show_file_names(_app: Any, _page: str, source: list[str]) -> None:
    """Makes a caption of the name after a block's language, which Markdown would drop."""
    source[0] = _NAMED_BLOCK.sub(r'```{code-block} \1\n:caption: "`\2`"\n', source[0])


def _add_front_page(app: Any, _error: Exception | None) -> None:
    Path(app.outdir, "index.html").write_bytes(Path(app.outdir, f"{root_doc}.html").read_bytes())


class _EnglishWithCodes(SearchEnglish):
    """Also indexes numbers of three or more digits: statuses, vendors' error codes and ports."""

    def word_filter(self, word: str) -> bool:
        return len(word) >= 3 if word.isdigit() else bool(super().word_filter(word))


def _keep_codes_in_queries(app: Any, error: Exception | None) -> None:
    """Edits Sphinx's search script, which drops all numbers from a query and has no setting."""
    if error:
        return
    script = Path(app.outdir, "_static", "searchtools.js")
    before, found, after = script.read_text(encoding="utf-8").partition(r"match(/^\d+$/)")
    if not found:
        raise RuntimeError(f"{script.name} has changed: check that a search finds 429")
    script.write_text(before + r"match(/^\d{1,2}$/)" + after, encoding="utf-8")


def setup(app: Any) -> None:
    app.add_search_language(_EnglishWithCodes)
    app.connect("source-read", _add_navigation)
    app.connect("source-read", _show_file_names)
    app.connect("build-finished", _add_front_page)
    app.connect("build-finished", _keep_codes_in_queries)
