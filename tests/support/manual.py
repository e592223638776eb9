"""What stands in the runbooks and guides: commands, in blocks and between words, and links."""

import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from notify.operations.runbooks import runbook_paths

ROOT = Path(__file__).parents[2]
RUNBOOKS = ROOT / "ops" / "runbooks"
REFERENCE = ROOT / "ops" / "reference"
INDEX = RUNBOOKS / "README.md"
ALL = sorted(runbook_paths().values())
MANUAL = ROOT / "ops" / "guides" / "README.md"
GUIDES = [ROOT / "README.md", *sorted(MANUAL.parent.glob("*.md"))]
VENDORS = sorted(REFERENCE.glob("vendors/*.md"))
# The index, the pages that have their own tests, and those that only explain.
WITHOUT_COMMANDS = [
    MANUAL,
    MANUAL.with_name("tutorial.md"),
    *map(MANUAL.with_name, ("concepts.md", "outbox.md")),
]
PAGES = [*ALL, *GUIDES]

_CODE = re.compile(r" {4,}\S")
# How a block begins that is a part of a file: a section, a key, YAML, a line of /etc/default.
_OF_A_FILE = re.compile(r"\[|[a-zA-Z]+: |[a-zA-Z_]+ ?=(?!\S+ \S)")
_SETTING = re.compile(r"[A-Z_]+=\S+")


@dataclass(frozen=True, kw_only=True)
class Command:
    """One line that a person pastes."""

    runbook: str
    line: str

    @property
    def words(self) -> list[str]:
        """As a shell reads it, up to the first pipe; without what it sets in the environment.

        Where ``notify`` gets a text through a pipe, it is that command.
        """
        given, _, ours = self.line.partition(" | notify ")
        lexer = shlex.shlex(
            f"notify {ours}" if ours else given, posix=True, punctuation_chars="|;<>"
        )
        lexer.whitespace_split = True
        lexer.commenters = "#"
        words: list[str] = []
        for word in lexer:
            if word in ("|", ";", ">", "<", ">>"):
                break
            if words or not _SETTING.fullmatch(word):
                words.append(word)
        return words


def text_of(path: Path, section: str = "") -> str:
    """A page, or its section with that heading."""
    text = path.read_text(encoding="utf-8")
    if not section:
        return text
    _, found, rest = text.partition(f"\n## {section}\n")
    assert found, f"{path.name} has no section {section}"
    return rest.partition("\n## ")[0]


def commands(path: Path, section: str = "") -> Iterator[Command]:
    """Of its blocks, perhaps of one section only; those that are parts of files are left out."""
    for block in _blocks(text_of(path, section)):
        if _OF_A_FILE.match(block[0]):
            continue
        for line in block:
            if not line.startswith("#"):
                yield Command(runbook=path.stem, line=line)


def mentioned(path: Path) -> Iterator[Command]:
    """What stands between words as `notify …`; perhaps with an ellipsis, or without its end."""
    text = " ".join(
        line.strip()
        for line in path.read_text(encoding="utf-8").splitlines()
        if not _CODE.match(line)
    )
    for line in re.findall(r"`(notify [^`]+)`", text):
        yield Command(runbook=path.stem, line=line.replace("…", ""))


def links(path: Path) -> set[str]:
    """The files of this folder to which it links."""
    return set(re.findall(r"\]\(([^)/#:]+\.md)\)", path.read_text(encoding="utf-8")))


def guarantees() -> list[str]:
    """The guarantees of their page: the rows of its first table, and then the further ones."""
    opening, _, rest = MANUAL.with_name("guarantees.md").read_text("utf-8").partition("\n## ")
    further = rest.partition("\n## Further guarantees\n")[2].partition("\n## ")[0]
    rows = re.findall(r"(?m)^\| (.*?) \|", opening)[1:]
    return [*rows, *(" ".join(each.split()) for each in further.split("\n- ")[1:])]


def _blocks(text: str) -> Iterator[list[str]]:
    """Indented ones; a line that ends with a backslash goes on with the next."""
    text = re.sub(r"^```.*?^```$", "", text, flags=re.MULTILINE | re.DOTALL).replace("\\\n", "")
    block: list[str] = []
    for line in [*text.splitlines(), ""]:
        if _CODE.match(line):
            block.append(line.strip())
        elif block:
            yield block
            block = []


def fenced(page: Path, language: str, section: str = "") -> list[tuple[str, str]]:
    """The blocks in that language, each with the name of the file that it is."""
    text = text_of(page, section)
    return re.findall(rf"^```{language} ?([^\n]*)\n(.*?)^```", text, flags=re.M | re.S)
