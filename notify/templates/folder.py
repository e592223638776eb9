"""Reads a template's folder: its own files, and a subfolder for each translation."""

import codecs
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from notify.config.languages import find_locale, read_language
from notify.core.channels import CHANNEL_SPECS
from notify.core.fields.provider_templates import PROVIDER_TEMPLATE_FIELDS
from notify.errors import ConfigError

DECLARATION: Final = "template.toml"
WORKFLOW: Final = "workflow.toml"
SHARED: Final = "_shared"
_SHARED_FILE: Final = re.compile(rf"""(?<=["']){SHARED}/(?:[\w-]+/)?\w[\w.-]*(?=["'])""")
CONTENT: Final = sorted(
    {
        name
        for e in CHANNEL_SPECS.values()
        for name in (*e.content.values(), e.template_file)
        if name
    }
)
CONTENT_FIELDS: Final = ("subject", "body", "html", "link", "data", *PROVIDER_TEMPLATE_FIELDS)
"""The fields of a notification that a template can produce."""
# What editors, archivers and file managers leave behind.
_LEFTOVER: Final = re.compile(
    r"\..*|.*~|#.*#|~\$.*|.*\.(?:bak|orig|rej|save(?:\.\d+)?|sw[op]|tmp)|.*\WZone\.Identifier"
    r"|(?:eh)?thumbs\.db(?:\Wencryptable)?|desktop\.ini|\$RECYCLE\.BIN|__MACOSX|@eaDir|Icon\r",
    re.IGNORECASE,
)


@dataclass(kw_only=True, slots=True)
class TemplateFolder:
    """The files of one template."""

    texts: dict[str, str] = field(default_factory=dict)
    """The text of each file by its path in the folder, such as ``sms.txt`` or ``de/sms.txt``."""
    translations: dict[str, str] = field(default_factory=dict)
    """The name of each subfolder by its language tag."""

    def files(self, subfolder: str = "") -> dict[str, str]:
        """The path of each content file in the folder or a subfolder, by the file's name."""
        start = f"{subfolder}/" if subfolder else ""
        return {name: start + name for name in CONTENT if start + name in self.texts}

    def content(self, channel: str, subfolder: str = "") -> dict[str, str]:
        """The path of the file for each content field; empty if a required file is missing."""
        spec, start = CHANNEL_SPECS[channel], f"{subfolder}/" if subfolder else ""
        paths = {name: start + e for name, e in spec.content.items() if start + e in self.texts}
        if spec.template_file and start + spec.template_file in self.texts:
            return paths | {"provider_template": start + spec.template_file}
        if spec.raw_payload and spec.content["data"] in self.texts:
            # The receiver expects this payload in every language.
            paths = {name: path for name, path in paths.items() if name == "data"}
        elif spec.raw_payload:
            paths.pop("data", None)
        complete = all(any(name in paths for name in group) for group in spec.required)
        return paths if complete else {}

    def channels(self, subfolder: str = "") -> tuple[str, ...]:
        return tuple(channel for channel in CHANNEL_SPECS if self.content(channel, subfolder))


def entries(directory: Path) -> list[Path]:
    """What a directory contains, without hidden files and leftovers."""
    if not directory.is_dir():
        return []
    return sorted(path for path in directory.iterdir() if not _LEFTOVER.fullmatch(path.name))


def read_folder(path: Path) -> TemplateFolder:
    """Raises ``ConfigError`` for unknown, unreadable and missing files."""
    folder = TemplateFolder()
    problems = [*_read_entries(path, folder)] or [*_missing_files(path, folder)]
    if problems:
        raise ConfigError(problems)
    return folder


def read_sources(path: Path) -> dict[str, str] | None:
    """Returns a template's files with the shared ones that they name, or None if one is unreadable.

    It compiles nothing, so it is about twenty times as fast as loading the template.
    """
    try:
        texts = read_folder(path).texts
        pending = [*texts.values()]
        for text in pending:
            for name in {*_SHARED_FILE.findall(text)} - texts.keys():
                if (path.parent / name).is_file():
                    texts[name] = read_text(path.parent / name)
                    pending.append(texts[name])
    except (ConfigError, OSError, ValueError):
        return None
    return texts


def folder_of(path: Path, texts: Mapping[str, str]) -> TemplateFolder:
    """Like ``read_folder``, for the files that an earlier version had."""
    folder = TemplateFolder(texts=dict(texts))
    try:
        for subfolder in {name.partition("/")[0] for name in texts if "/" in name}:
            _add_translation(folder, subfolder)
    except ValueError as error:
        raise ConfigError([f"{path}: {error}"]) from None
    if problems := [*_missing_files(path, folder)]:
        raise ConfigError(problems)
    return folder


def read_text(path: Path) -> str:
    """Reads a file without its byte order mark, with uniform newlines. Raises ``ValueError``."""
    try:
        content = path.read_bytes()
    except OSError as error:
        raise ValueError(f"cannot be read: {error.strerror}") from None
    if content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) or b"\0" in content:
        raise ValueError("is not UTF-8 text, and may be UTF-16; save it as UTF-8")
    try:
        return re.sub(r"\r\n?", "\n", content.decode("utf-8-sig"))
    except UnicodeDecodeError as error:
        raise ValueError(f"is not UTF-8 text at byte {error.start}; save it as UTF-8") from None


def _read_entries(root: Path, folder: TemplateFolder, subfolder: str = "") -> Iterator[str]:
    """Adds the files and translations in a directory to ``folder``, and yields problems."""
    known = CONTENT if subfolder else [DECLARATION, WORKFLOW, *CONTENT]
    for path in entries(root / subfolder):
        try:
            if path.name in known:
                folder.texts[path.relative_to(root).as_posix()] = read_text(path)
            elif path.is_dir() and not subfolder:
                _add_translation(folder, path.name)
                yield from _read_entries(root, folder, path.name)
            else:
                raise ValueError(_unknown_file(path.name, known))
        except ValueError as error:
            yield f"{path}: {error}"


def _add_translation(folder: TemplateFolder, name: str) -> None:
    try:
        language = read_language(name)
    except ValueError:
        language = ""
    if not language or find_locale(language) is None:
        raise ValueError("unknown folder; name a translation by its language, such as de or pt-BR")
    if folder.translations.setdefault(language, name) != name:
        raise ValueError(f"is the same language as {folder.translations[language]}; remove one")


def _unknown_file(name: str, known: Collection[str]) -> str:
    """Explains a file's name, which may be a known one as Windows or another tool changed it."""
    lower = name.lower()
    for candidate in known:
        stem, _, suffix = candidate.partition(".")
        if lower in (candidate, f"{candidate}.txt", f"{candidate}.{suffix}"):
            return f"unknown file; rename it to {candidate}"
        if match := re.fullmatch(rf"{stem}[._-]([a-z]{{2}}(?:[-_][a-z]{{2}})?)\.{suffix}", lower):
            return f"unknown file; a translation belongs in {read_language(match[1])}/{candidate}"
    return f"unknown file; expected one of {', '.join(known)}"


def _missing_files(path: Path, folder: TemplateFolder) -> Iterator[str]:
    if DECLARATION not in folder.texts:
        yield f"{path}: {DECLARATION} is missing"
    elif not folder.channels():
        yield f"{path}: has no content; add at least one of {', '.join(CONTENT)}"
    elif "html.html" in folder.texts and "subject.txt" not in folder.texts:
        yield f"{path}: subject.txt is missing, which html.html needs"
    else:
        for subfolder in folder.translations.values():
            problems = _translation_problems(folder, subfolder)
            yield from (f"{path / subfolder}: {problem}" for problem in problems)


def _translation_problems(folder: TemplateFolder, subfolder: str) -> Iterator[str]:
    """A translation may leave out a whole channel, but it must not add one or have half of one."""
    files, used = folder.files(subfolder), set[str]()
    for channel in folder.channels():
        spec = CHANNEL_SPECS[channel]
        used.update(folder.content(channel, subfolder).values())
        groups = [[spec.content[name] for name in group] for group in spec.required]
        missing = [group for group in groups if files.keys().isdisjoint(group)]
        own, translated = folder.content(channel), folder.content(channel, subfolder)
        lacks_approved = translated and "provider_template" in own.keys() - translated.keys()
        if lacks_approved or 0 < len(missing) < len(groups):
            names = spec.template_file if lacks_approved else " or ".join(missing[0])
            yield f"{names} is missing; all files for {channel} come from the same folder"
            return
    for name, path in files.items():
        if path not in used:
            yield f"{name} is never used; add it to the template's own folder first"
