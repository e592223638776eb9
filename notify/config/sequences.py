"""``sequences/NAME.toml``: a list of workflows with times.

A file is read at each start of its sequence, so an edit needs no reload.
"""

import re
from collections.abc import Iterator
from datetime import time as TimeOfDay
from functools import lru_cache
from pathlib import Path
from typing import Annotated, Any, Final, Literal, Self

from pydantic import (
    AfterValidator,
    BeforeValidator,
    Field,
    StrictBool,
    StrictStr,
    ValidationError,
    model_validator,
)

from notify.config.toml_files import decode_text, parse_toml
from notify.config.types import Strict, describe_error, parse_duration, root_causes
from notify.core.channels import CHANNELS
from notify.core.directory.keywords import keyword_form
from notify.core.workflows.broadcasts import read_topic
from notify.core.workflows.sequences import MAX_SPAN, MAX_STEPS
from notify.errors import ConfigError, InvalidNotification

SEQUENCES_FOLDER: Final = "sequences"
SEQUENCE_NAME: Final = re.compile(r"[a-z0-9][a-z0-9_-]{0,63}")
ROLE_NAME: Final = re.compile(r"[a-z][a-z0-9_-]{0,31}")
_NAME_RULE: Final = "1 to 32 lower-case letters, digits, '_' or '-', a letter first"
# These would give a step the id of a run's message, or of a broadcast's run.
_CHILD_NAME: Final = re.compile(rf"{'|'.join(CHANNELS)}|push-[0-9a-f]{{8}}|p[0-9a-f]{{24}}")
_DAY: Final = 86400


def _check_name(name: str) -> str:
    if not ROLE_NAME.fullmatch(name):
        raise ValueError(f"must be {_NAME_RULE}")
    return name


def _check_step_name(name: str) -> str:
    if _CHILD_NAME.fullmatch(name):
        raise ValueError("must not be the name of a channel, which the ids of messages end with")
    return _check_name(name)


def _read_offset(value: Any) -> float:
    seconds = parse_duration(value)
    if not 0 <= seconds <= MAX_SPAN.total_seconds():
        raise ValueError(f"must be from 0 to {MAX_SPAN.days} days")
    return seconds


def _read_time(value: Any) -> TimeOfDay:
    if isinstance(value, TimeOfDay):
        return value.replace(microsecond=0)
    found = isinstance(value, str) and re.fullmatch(r"([01]?[0-9]|2[0-3]):([0-5][0-9])", value)
    if not found:
        raise ValueError('must be a time of day from "00:00" to "23:59"')
    return TimeOfDay(int(found[1]), int(found[2]))


def _check_topic(topic: str) -> str:
    try:
        return read_topic(topic)
    except InvalidNotification as error:
        raise ValueError(error.problem) from None


def _read_words(value: Any) -> tuple[str, ...]:
    words = [value] if isinstance(value, str) else value
    if not isinstance(words, list | tuple) or not all(isinstance(each, str) for each in words):
        raise ValueError('must be a list of words, such as ["YES"]')
    if not all(0 < len(each.strip()) <= 40 for each in words):
        raise ValueError("each word must have 1 to 40 characters")
    return tuple(dict.fromkeys(map(keyword_form, words)))


_Offset = Annotated[float, BeforeValidator(_read_offset)]


class SequenceStep(Strict):
    """One table ``[[steps]]``. Without ``after``, ``before`` and ``of``, it is sent at once."""

    name: Annotated[StrictStr, AfterValidator(_check_step_name)]
    """The end of the step's id, which is ID:NAME."""
    workflow: StrictStr
    """The name of a template that has a workflow.toml."""
    after: _Offset | None = None
    """How long after the start, or after "of", the step is due."""
    before: _Offset | None = None
    """How long before "of" the step is due."""
    of: StrictStr | None = None
    """The request's variable with the time, or the date, from which the step counts."""
    time: Annotated[TimeOfDay, BeforeValidator(_read_time)] | None = None
    """The time of day in the recipient's zone. With it, "after" and "before" are calendar days."""
    role: Annotated[StrictStr, AfterValidator(_check_name)] | None = None
    """The step goes to the person whom the request names for this role."""
    topic: Annotated[StrictStr, AfterValidator(_check_topic)] | None = None
    """The step goes to the subscribers of this topic."""
    priority: Literal["urgent", "normal", "bulk"] | None = None
    """Replaces the request's priority. An urgent step passes quiet hours."""
    even_if_acknowledged: StrictBool = False
    """Whether the step is still sent after an acknowledgement."""

    @model_validator(mode="after")
    def _check(self) -> Self:
        if self.after is not None and self.before is not None:
            raise ValueError("may have only one of after and before")
        if self.role and self.topic:
            raise ValueError("may have only one of role and topic")
        if self.before is not None and self.of is None:
            raise ValueError('before needs a variable to count from, such as of = "start"')
        if self.time is None and self.before == 0:
            raise ValueError("before must be longer than 0, unless the step has a time")
        if self.time is not None and not self.is_timed:
            raise ValueError('time needs a day, such as after = "1d"; "0d" is that of the start')
        if self.time is not None and self.offset % _DAY:
            raise ValueError('with time, after and before must be whole days, such as "2d"')
        return self

    @property
    def is_timed(self) -> bool:
        return (self.after, self.before, self.of) != (None, None, None)

    @property
    def offset(self) -> float:
        """The seconds from the start, or from ``of``."""
        return -self.before if self.before else self.after or 0.0


class SequenceFile(Strict):
    """The content of a sequence's file."""

    reply: Annotated[tuple[str, ...], BeforeValidator(_read_words)] = ()
    """The SMS or WhatsApp replies that acknowledge the sequence."""
    decline: Annotated[tuple[str, ...], BeforeValidator(_read_words)] = ()
    """The replies with which the first person cancels the sequence."""
    steps: tuple[SequenceStep, ...] = Field(min_length=1, max_length=MAX_STEPS)

    @model_validator(mode="after")
    def _check(self) -> Self:
        names = [each.name for each in self.steps]
        if repeated := next((each for each in names if names.count(each) > 1), None):
            raise ValueError(f"step {repeated}: name: is used more than once")
        if shared := next((each for each in self.decline if each in self.reply), None):
            raise ValueError(f"decline: {shared} is in reply too; a word can have only one meaning")
        return self

    @property
    def roles(self) -> list[str]:
        return [*dict.fromkeys(each.role for each in self.steps if each.role)]


def sequence_path(directory: Path, name: str) -> Path:
    return directory / SEQUENCES_FOLDER / f"{name}.toml"


def sequence_names(directory: Path) -> list[str]:
    """The names of the files in a configuration's folder, whether or not they are valid."""
    paths = (directory / SEQUENCES_FOLDER).glob("*.toml")
    return sorted(each.stem for each in paths if not each.name.startswith("."))


def load_sequence(directory: Path, name: str) -> SequenceFile:
    """Reads a sequence of a configuration.

    Raises ``InvalidNotification`` if there is none of this name, and ``ConfigError``.
    """
    path = sequence_path(directory, name)
    try:
        content = path.read_bytes() if SEQUENCE_NAME.fullmatch(name) else None
    except (FileNotFoundError, NotADirectoryError):
        content = None
    except OSError as error:
        raise ConfigError([f"{path}: cannot be read: {error.strerror}"]) from None
    if content is None:
        known = ", ".join(filter(SEQUENCE_NAME.fullmatch, sequence_names(directory))) or "none"
        raise InvalidNotification("sequence", f"has no file in {SEQUENCES_FOLDER}/; known: {known}")
    return _parse(path, content)


@lru_cache(maxsize=256)
def _parse(path: Path, content: bytes) -> SequenceFile:
    try:
        values = parse_toml(decode_text(content))
    except ValueError as error:
        raise ConfigError([f"{path}: {error}"]) from None
    try:
        return SequenceFile.model_validate(values)
    except ValidationError as error:
        raise ConfigError([f"{path}: {each}" for each in _problems(error, values)]) from None


def _problems(error: ValidationError, values: dict[str, Any]) -> Iterator[str]:
    """Yields each problem with its step, by name or else by number."""
    for item in root_causes(error.errors()):
        keys, problem = [*map(str, item["loc"])], describe_error(item)
        match item["loc"]:
            case ("steps", int(index), *_):
                table = values["steps"][index]
                name = table.get("name") if isinstance(table, dict) else None
                is_named = isinstance(name, str) and ROLE_NAME.fullmatch(name)
                keys[:2] = [f"step {name if is_named else index + 1}"]
                if keys[1:] in (["reply"], ["decline"]):
                    problem = "belongs above the first [[steps]]"
            case ("steps",) if item["type"] != "too_long":
                problem = "needs a table [[steps]], with two brackets, for each step"
        yield ": ".join([*keys, problem])
