"""Loads and checks a template, and renders the content of notifications from it."""

import copy
import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import timedelta, tzinfo
from decimal import Decimal
from functools import cached_property, partial
from pathlib import Path
from typing import Any, Final, TypeVar

from pydantic import Field, StrictBool, TypeAdapter, ValidationError, field_validator

from notify.config import zonenames
from notify.config.languages import (
    fallbacks,
    find_locale,
    is_same_language,
    matches,
    read_language,
    requested_language,
)
from notify.config.toml_files import InvalidToml, parse_toml
from notify.config.types import Duration, Strict, describe_error, root_causes
from notify.core.channels import has_phone_numbers, has_segments
from notify.core.directory.person import Person
from notify.core.directory.tenant import Tenant
from notify.core.fields.fitting import largest_fitting
from notify.core.text.untrusted_json import read_json
from notify.errors import ConfigError, InvalidNotification
from notify.templates.condition_mistakes import QUOTED_NUMBER, lines_ordering_quoted_numbers
from notify.templates.conditions import ConditionResult, WorkflowConditions
from notify.templates.environment import OutputTooLong, RenderingError, TemplateEnvironment
from notify.templates.finishing import finish
from notify.templates.folder import (
    CONTENT_FIELDS,
    DECLARATION,
    SHARED,
    WORKFLOW,
    folder_of,
    read_folder,
    read_text,
)
from notify.templates.formats import DEFAULT_LANGUAGE, FormatOptions, text_direction
from notify.templates.layouts import unused_parts
from notify.templates.packing import pack, version_of
from notify.templates.profiles import person_values, tenant_values
from notify.templates.samples import person_for_preview, tenant_for_preview
from notify.templates.variables import (
    CheckedUrl,
    Variable,
    check_names,
    describe_value_error,
    numbers_as_text,
    trusted_texts,
    values_type,
)
from notify.templates.wording import (
    TEXTS,
    FilledTexts,
    NamedText,
    in_language,
    placeholder_files,
    unfit,
)
from notify.templates.workflow import PREFERENCES_URL, PROFILES, DigestContent, Workflow

_Model = TypeVar("_Model", bound=Strict)
_LONGEST_LIFETIME: Final = 366 * 86400
_ONE_LINE_FILES: Final = ("subject.txt", "title.txt")
# Every template can use these without declaring them.
_BUILT_IN: Final = ("language", "text_direction")


class TemplateDeclaration(Strict):
    """The content of ``template.toml``."""

    description: str = Field(min_length=1)
    language: str | None = None
    """The language of the files in the template's own folder."""
    expires_after: Duration | None = None
    """The default for ``expires_at``, counted from when a notification is due."""
    secret: StrictBool | None = None
    """Whether its content lets a reader act as the recipient, and is never kept or resent. False
    only silences a warning."""
    inline_css: StrictBool = False
    """Whether to copy the rules of ``<style>`` into ``style`` attributes."""
    text_from_html: StrictBool = False
    """Whether an email without ``text.txt`` gets a text part that is derived from its HTML."""
    trusted: tuple[str, ...] = ()
    """The tenant's values whose links are not defused, such as ``tenant.name``."""
    variables: Mapping[str, Variable] = Field(default_factory=dict)
    texts: Mapping[str, NamedText] = Field(default_factory=dict)
    """The texts that a tenant may word itself."""

    @field_validator("expires_after")
    @classmethod
    def _check_expiry(cls, seconds: float | None) -> float | None:
        if seconds is not None and seconds > _LONGEST_LIFETIME:
            raise ValueError("must be at most a year")
        return seconds

    @field_validator("trusted")
    @classmethod
    def _check_trusted(cls, names: tuple[str, ...]) -> tuple[str, ...]:
        if not all(re.fullmatch(r"tenant\.(?:id|name|properties\.\w+)", each) for each in names):
            raise ValueError("can list tenant.id, tenant.name and tenant.properties.NAME")
        return names

    @field_validator("language")
    @classmethod
    def _check_language(cls, language: str | None) -> str | None:
        if language is not None and find_locale(language := read_language(language)) is None:
            raise ValueError("is not a known language")
        return language

    @field_validator("variables", "texts")
    @classmethod
    def _check_names(cls, items: Mapping[str, Any]) -> Mapping[str, Any]:
        check_names(items)
        return items

    def text_problems(self, has_workflow: bool) -> Iterator[str]:
        if not self.texts:
            return
        if not has_workflow:
            yield f"{TEXTS}: need {WORKFLOW}, because only runs get a tenant's wording"
        if self.secret:
            yield f"{TEXTS}: cannot be used in a secret template"
        if TEXTS in self.variables:
            yield f"variables.{TEXTS}: has the name under which the files find [{TEXTS}]"
        own = self.language or DEFAULT_LANGUAGE
        for name, text in self.texts.items():
            if not isinstance(text.default, str) and not matches(own, text.default):
                yield f"{TEXTS}.{name}.default: needs the template's own language, {own}"


@dataclass(frozen=True, kw_only=True, slots=True)
class RenderedContent:
    """The content of a notification, and the template that it is from."""

    name: str
    version: str
    subject: str | None = None
    body: str | None = None
    html: str | None = None
    link: str | None = None
    data: Any = None
    provider_template: str | None = None
    provider_variables: Mapping[str, str] | None = None
    provider_language: str | None = None
    unfit_texts: tuple[str, ...] = ()
    """The tenant's texts that do not fit the template, and whose defaults it has instead."""

    @property
    def fields(self) -> dict[str, Any]:
        """The content that it has, by the names of a notification's fields."""
        return {
            name: value for name in CONTENT_FIELDS if (value := getattr(self, name)) is not None
        }


class ProblemAtLine(str):
    """One of a ``ConfigError``'s problems, which also has its parts as attributes."""

    __slots__ = ("line", "path", "problem")
    path: Path
    line: int
    problem: str


def _at_line(text: str, path: Path, line: int, problem: str) -> ProblemAtLine:
    found = ProblemAtLine(text)
    found.path, found.line, found.problem = path, line, problem
    return found


class Template:
    """One template: the files of its folder, and those it uses from ``_shared``. Thread-safe."""

    def __init__(self, folder: Path, texts: Mapping[str, str] | None = None) -> None:
        """Raises ``ConfigError`` with all problems, each with its file, and line or key.

        With the ``texts`` of an earlier version, nothing is read from the folder.
        """
        self._path = folder
        self.name = folder.name
        self._environment = TemplateEnvironment()
        self._folder = read_folder(folder) if texts is None else folder_of(folder, _own(texts))
        self._texts = self._folder.texts
        path = folder / DECLARATION
        declaration = _read_toml(TemplateDeclaration, path, self._texts[DECLARATION])
        self.description = declaration.description
        seconds = declaration.expires_after
        self.lifetime = None if seconds is None else timedelta(seconds=seconds)
        """Its ``expires_after``."""
        self.secret = declaration.secret
        """None if it is not marked either way."""
        self.variables = declaration.variables
        self.channels = self._folder.channels()
        self.named_texts = declaration.texts
        self._text_languages = {each for e in self.named_texts.values() for each in e.languages}
        self.languages = tuple(sorted({*self._folder.translations, *self._text_languages}))
        """The languages that have a folder, or defaults of the ``named_texts``, of their own."""
        self._declaration = declaration
        self.samples = {name: variable.sample for name, variable in self.variables.items()}
        self._values = TypeAdapter[Any](values_type(self.variables))
        self._profiles: set[str] = set()
        problems: list[str] = []
        self.workflow: Workflow | None = None
        """How the template reaches a person, if it has a ``workflow.toml``."""
        if WORKFLOW in self._texts:
            self.workflow = _read_toml(Workflow, folder / WORKFLOW, self._texts[WORKFLOW])
            found = self.workflow.problems(self.channels)
            problems.extend(f"{folder / WORKFLOW}: {problem}" for problem in found)
            for name in self.workflow.own_variables:
                if name in self.variables:
                    problems.append(f"{path}: variables.{name}: is set by Notify; remove it")
            scalars = [name for name, each in self.variables.items() if each.type != "list"]
            problem = f"must name a variable of {DECLARATION} that is not a list"
            problems.extend(
                f"{folder / WORKFLOW}: {key}.by: {problem}"
                for key, name in self.workflow.grouping_variables.items()
                if name not in scalars
            )
            if self.workflow.at_most and self.secret:
                problems.append(
                    f"{folder / WORKFLOW}: at_most: cannot be used in a secret template, because"
                    " a new code usually replaces the one that was sent"
                )
        elif declaration.trusted:
            problems.append(f"{path}: trusted: needs {WORKFLOW}, because only runs have a tenant")
        found = declaration.text_problems(self.workflow is not None)
        problems.extend(f"{path}: {each}" for each in found)
        self.conditions = WorkflowConditions(self.workflow, self.variables)
        problems.extend(f"{folder / WORKFLOW}: {each}" for each in self.conditions.problems)
        try:
            self._values.validate_python(self.samples)
        except ValidationError as error:
            for item in root_causes(error.errors()):
                key = _key(("variables", item["loc"][0], "sample", *item["loc"][1:]))
                problems.append(f"{path}: {key}: {describe_value_error(item)}")
        if not any(name.endswith("html.html") for name in self._texts):
            for key in ("inline_css", "text_from_html"):
                if getattr(declaration, key):
                    problems.append(f"{path}: {key}: needs the file html.html")
        problems.extend(self._check_files(folder, texts))
        if problems:
            raise ConfigError(problems)
        self.version = version_of(self._texts)

    @property
    def texts(self) -> Mapping[str, str]:
        """The text of each file that affects the result, by its name."""
        return self._texts

    @cached_property
    def packed(self) -> str:
        """The ``texts`` as one string."""
        return pack(self._texts)

    @property
    def all_languages(self) -> list[str]:
        return sorted({*self.languages, self._declaration.language or DEFAULT_LANGUAGE})

    def is_written_in(self, language: str) -> bool:
        """Whether a reader of this language gets it. Files of no stated language suit anybody."""
        is_stated = self.languages or self._declaration.language
        return not is_stated or bool(matches(language, self.all_languages))

    def is_unchanged(self) -> bool:
        """Reads the files again, and returns whether they still are this version."""
        shared = self._texts.keys() - _own(self._texts).keys()
        try:
            texts = {name: read_text(self._path.parent / name) for name in shared}
            return read_folder(self._path).texts | texts == self._texts
        except (ConfigError, OSError, ValueError):
            return False

    def warnings(self) -> Iterator[str]:
        """Yields the likely mistakes in its conditions and its files' comparisons."""
        yield from (f"{self._path / WORKFLOW}: {each}" for each in self.conditions.warnings())
        for name in sorted(self._texts.keys() - {DECLARATION, WORKFLOW}):
            lines = lines_ordering_quoted_numbers(self._environment.parse(self._texts[name]))
            yield from (f"{self._path_of(name)}:{line}: {QUOTED_NUMBER}" for line in lines)

    def layout_problems(self) -> Iterator[ProblemAtLine]:
        """Yields the blocks and texts that no layout shows. A template with some still loads."""
        names = sorted(self._texts.keys() - {DECLARATION, WORKFLOW})
        if not any("extends" in self._texts[name] for name in names):
            return
        trees = {name: self._environment.parse(self._texts[name]) for name in names}
        for name, path in zip(names, map(self._path_of, names), strict=True):
            for line, problem in unused_parts(name, trees):
                yield _at_line(f"{path}:{line}: {problem}", path, line, problem)

    def declaring(self, texts: Mapping[str, str]) -> "Template":
        """Returns a copy with the variables and the workflow of a valid draft, to check what uses
        it. The copy cannot render, because none of the draft's Jinja is compiled."""
        other = copy.copy(self)
        path = self._path / DECLARATION
        other.variables = _read_toml(TemplateDeclaration, path, texts[DECLARATION]).variables
        other._values = TypeAdapter(values_type(other.variables))
        if WORKFLOW in texts:
            other.workflow = _read_toml(Workflow, self._path / WORKFLOW, texts[WORKFLOW])
        return other

    def files_for(self, channel: str, language: str | None) -> Mapping[str, str]:
        """The name of the file that each of a channel's fields is rendered from."""
        return self._choose_files(channel, language)[0]

    def _path_of(self, name: str) -> Path:
        return (self._path.parent if name.startswith(f"{SHARED}/") else self._path) / name

    def read(self, texts: Mapping[str, str]) -> dict[str, Any]:
        """Parses values that come as text, from an option or a file. Unparsable ones stay text."""
        values: dict[str, Any] = dict(texts)
        for name, text in texts.items():
            variable = self.variables.get(name)
            if variable and variable.type in ("integer", "number", "boolean", "list"):
                try:
                    values[name] = read_json(text, parse_float=Decimal)
                except ValueError:
                    continue
        return values

    def numbers_as_text(self, variables: Mapping[str, Any]) -> Mapping[str, Any]:
        """Converts the numbers that are given for lines and texts, such as a code, to strings."""
        converted: Mapping[str, Any] = numbers_as_text(self.variables, variables)
        return converted

    def check_variables(self, variables: Mapping[str, Any]) -> dict[str, Any]:
        """Returns the checked values. Raises ``InvalidNotification``, naming the variable."""
        return dict(vars(self._validate(variables)))

    def accepts(self, variables: Mapping[str, Any]) -> bool:
        """Whether ``check_variables`` would pass."""
        try:
            self._validate(variables)
        except InvalidNotification:
            return False
        return True

    def _validate(self, variables: Mapping[str, Any]) -> Any:
        try:
            return self._values.validate_python(variables)
        except ValidationError as error:
            item = root_causes(error.errors())[0]
            # A numeric key may be somebody's phone number, so the error leaves it out.
            location = item["loc"][:-1] if item["type"] == "invalid_key" else item["loc"]
            raise InvalidNotification(
                _key(("variables", *location)), describe_value_error(item)
            ) from None

    def check_tenant(self, tenant: Tenant | str | None) -> None:
        """Raises ``InvalidNotification`` if a run lacks the tenant that the workflow requires."""
        if tenant is None and self.workflow and self.workflow.requires_tenant:
            raise InvalidNotification("tenant", f"is required by the workflow {self.name}")

    def render(
        self,
        channel: str,
        variables: Mapping[str, Any],
        *,
        language: str | None = None,
        zone: tzinfo | None = None,
        preferences_url: str = "",
        digest: DigestContent | None = None,
        person: Person | None = None,
        tenant: Tenant | None = None,
        for_program: bool = False,
    ) -> RenderedContent:
        """Renders one channel's content, for a recipient with this ``language`` and time ``zone``.

        If the workflow has a digest and none is given, ``variables`` are its only item. In JSON
        ``for_program``, which no chat shows, links and mentions are not broken.
        Raises ``InvalidNotification``, which names the variable but never its value. If a file
        cannot be rendered, its cause is a ``RenderingError``.
        """
        if channel not in self.channels:
            channels = ", ".join(self.channels)
            problem = f"{self.name} has nothing for channel {channel}; it has {channels}"
            raise InvalidNotification("template", problem)
        if person is not None:
            self.check_tenant(tenant)
        language = requested_language(language)
        values = self.check_variables(variables)
        items: tuple[Any, ...] = ()
        if self.workflow and self.workflow.digest:
            digest = digest or DigestContent(items=[variables], count=1)
            items = tuple(map(self._validate, digest.items))
            values |= {"items": items, "count": digest.count}
        trusted = None
        if channel == "webhook":
            given = [values, *map(vars, items)]
            trusted = {text for each in given for text in trusted_texts(self.variables, each)}
        files, written_in = self._choose_files(channel, language)
        options = FormatOptions(
            language=_format_language(language, written_in),
            zone=zone,
            sms=has_segments(channel),
            numbers_as_text=has_phone_numbers(channel),
        )
        values = {
            "language": options.language or DEFAULT_LANGUAGE,
            "text_direction": text_direction(options.language),
            PREFERENCES_URL: CheckedUrl(preferences_url),
            **values,
        }
        for name in self._profiles:
            values[name] = (
                person_values(person)
                if name == "person"
                else tenant_values(tenant, self._declaration.trusted)
            )
        used: set[str] = set()
        left_out: Collection[str] = ()
        if self.named_texts:
            values[TEXTS], left_out = self._filled_texts(tenant, values, options, used)
        try:
            outputs = {
                field: self._environment.render(file, values, options)
                for field, file in files.items()
            }
            content = finish(
                outputs,
                files,
                channel=channel,
                inline_css=self._declaration.inline_css,
                text_from_html=self._declaration.text_from_html,
                trusted=trusted,
                for_program=for_program,
            )
        except ValueError as error:
            problem, too_large = f"{self.name}: {error}", isinstance(error, OutputTooLong)
            cause = error if isinstance(error, RenderingError) else None  # others may quote values
            raise InvalidNotification("template", problem, too_large=too_large) from cause
        if left_out:
            content["unfit_texts"] = tuple(sorted(used.intersection(left_out)))
        return RenderedContent(name=self.name, version=self.version, **content)

    def _filled_texts(
        self,
        tenant: Tenant | None,
        values: Mapping[str, Any],
        options: FormatOptions,
        used: set[str],
    ) -> tuple[FilledTexts, Collection[str]]:
        """Returns the value of ``texts``, and the names of the tenant's texts that it lacks."""
        own = self._declaration.language or DEFAULT_LANGUAGE
        language = options.language or own
        defaults = {name: e.default_in(language, own) for name, e in self.named_texts.items()}
        wording = in_language(tenant.wording, language) if tenant else {}
        left_out = unfit(self.named_texts, wording)
        fitting = {name: text for name, text in wording.items() if name not in left_out}
        render = partial(self._environment.render, values={**values}, options=options)
        return FilledTexts(defaults, fitting, render, used), left_out

    def preview(
        self,
        channel: str,
        variables: Mapping[str, Any] | None = None,
        *,
        language: str | None = None,
        zone: tzinfo | None = None,
        person: Mapping[str, Any] | None = None,
        tenant: Mapping[str, Any] | Tenant | None = None,
        items: Sequence[Mapping[str, Any]] = (),
        preferences_url: str = "",
        check_size: Callable[[RenderedContent], None] = lambda content: None,
    ) -> RenderedContent:
        """Renders a channel's content as a worker would. Omitted values come from samples.

        ``person`` and ``tenant`` are their fields as in the API; with ``{}`` they have no values.
        Each of a digest's ``items``, oldest first, overlays ``variables``. It shows fewer of them
        if ``check_size`` finds the content ``too_large``. Raises ``InvalidNotification``.
        """
        given = self.numbers_as_text(self.samples if variables is None else variables)
        someone = person_for_preview(person)
        render = partial(
            self.render,
            channel,
            language=language or someone.language,
            zone=zone or (zonenames.zone(someone.zone) if someone.zone else None),
            preferences_url=preferences_url,
            person=someone,
            tenant=tenant_for_preview(tenant),
        )
        if not items:
            return render(given)
        if not (self.workflow and self.workflow.digest):
            raise InvalidNotification("items", f"need a digest, and {self.name} has none")
        results = self.preview_conditions(given, person=person, tenant=tenant, items=items)
        false = {each.key for each in results if not each.result}
        chosen = (rule for key, rule in self.workflow.digest_by_key.items() if key not in false)
        limit = next(chosen, self.workflow.digests[0]).max_items
        checked = self._check_items(given, items[-limit:])

        def showing(number: int) -> RenderedContent:
            digest = DigestContent(items=checked[-number:], count=len(items))
            content = render(checked[-1], digest=digest)
            if number > 1:
                check_size(content)
            return content

        return largest_fitting(1, len(checked), showing)

    def preview_conditions(
        self,
        variables: Mapping[str, Any] | None = None,
        *,
        person: Mapping[str, Any] | None = None,
        tenant: Mapping[str, Any] | Tenant | None = None,
        items: Sequence[Mapping[str, Any]] = (),
    ) -> list[ConditionResult]:
        """Evaluates the workflow's conditions for the values of a ``preview``."""
        if not (self.workflow and self.workflow.conditional):
            return []
        given = {**(self.samples if variables is None else variables), **(items or [{}])[-1]}
        values = self.check_variables(self.numbers_as_text(given))
        profiles = person_for_preview(person), tenant_for_preview(tenant)
        return [*self.conditions.results(values, *profiles)]

    def _check_items(
        self, variables: Mapping[str, Any], items: Sequence[Mapping[str, Any]]
    ) -> list[Any]:
        """Validates a preview's items. The ``variables`` that they share are validated only once.

        ``render`` takes the results in place of mappings, and does not validate them again.
        """
        overlaid = set.intersection(*map(set, items))
        shared = {name: value for name, value in variables.items() if name not in overlaid}
        valid = vars(self._validate(self.samples | shared))
        stand_ins = {name: sample for name, sample in self.samples.items() if name in shared}
        return [
            replace(
                self._validate({**stand_ins, **self.numbers_as_text(item)}),
                **{name: valid[name] for name in stand_ins if name not in item},
            )
            for item in items
        ]

    def _choose_files(
        self, channel: str, language: str | None
    ) -> tuple[dict[str, str], str | None]:
        """The channel's files in the best folder for a language, and their language if known."""
        own = self._declaration.language
        translations = self._folder.translations
        available = {*self.languages, own or DEFAULT_LANGUAGE}
        for tag in matches(language, available) if language and self.languages else ():
            subfolder = translations.get(tag)
            if subfolder and (files := self._folder.content(channel, subfolder)):
                return files, tag
            if tag == (own or DEFAULT_LANGUAGE):
                break
            if tag in self._text_languages:
                return self._folder.content(channel), tag
        if own is None and language and self.languages:
            own = DEFAULT_LANGUAGE
        return self._folder.content(channel), own

    def _check_files(self, folder: Path, stored: Mapping[str, str] | None) -> Iterator[str]:
        """Compiles each file and the shared ones it includes; yields problems and unused
        variables."""
        used = set(self.conditions.variables)
        valid = not self.conditions.problems
        pending = sorted(self._texts.keys() - {DECLARATION, WORKFLOW})
        built_in = (
            (*_BUILT_IN, *self.workflow.own_variables, *PROFILES) if self.workflow else _BUILT_IN
        )
        digests = self.workflow.digests if self.workflow else ()
        used.update(each.by for each in digests if each.by)
        for key, text in placeholder_files(self.named_texts):
            parsed = self._environment.add(key, text)
            found = [problem for _, problem in parsed.problems]
            undeclared = parsed.variables.keys() - {*self.variables, *built_in}
            found += (f"variable {each!r} is not declared" for each in sorted(undeclared))
            yield from (f"{folder / DECLARATION}: {key}: {each}" for each in found)
            used |= parsed.variables.keys() | (parsed.attributes if digests else set())
            valid = valid and not found
        printed: set[str] = set()
        if self.named_texts:
            built_in = (*built_in, TEXTS)
        for name in pending:
            shared = name.startswith(f"{SHARED}/")
            path = folder.parent / name if shared else folder / name
            if shared:
                try:
                    self._texts[name] = read_text(path) if stored is None else stored[name]
                except ValueError as error:
                    valid = False
                    yield f"{path}: {error}"
                    continue
            parsed = self._environment.add(name, self._texts[name])
            problems = parsed.problems
            for variable, line in parsed.variables.items():
                declared = self.variables.get(variable)
                if declared is None and variable not in built_in:
                    problems.append((line, f"variable {variable!r} is not declared"))
                elif declared and declared.type == "text" and path.name in _ONE_LINE_FILES:
                    problem = f'{variable!r} can contain line breaks; give it the type "line"'
                    problems.append((line, problem))
            for included, line in parsed.included.items():
                if not re.fullmatch(rf"{SHARED}/(?:[\w-]+/)?\w[\w.-]*\{path.suffix}", included):
                    problem = f'only files named "{SHARED}/NAME{path.suffix}" can be used here'
                    problems.append((line, problem))
                elif stored is not None and included not in stored:
                    problems.append((line, f"the templates have no file {included}"))
                elif included not in pending:
                    pending.append(included)
            for line, problem in sorted(problems):
                yield _at_line(f"{path}:{line}: {problem}", path, line, problem)
            used |= parsed.variables.keys()
            if digests:
                used |= parsed.attributes
            printed |= parsed.attributes
            valid = valid and not problems
        self._profiles = used.intersection(PROFILES) - self.variables.keys()
        for name in sorted(self.variables.keys() - used if valid else ()):
            yield f"{folder / DECLARATION}: variables.{name}: is not used by any file"
        for name in sorted(self.named_texts.keys() - printed if valid else ()):
            yield f"{folder / DECLARATION}: {TEXTS}.{name}: is not used by any file"


def _own(texts: Mapping[str, str]) -> dict[str, str]:
    """The files of a template's own folder."""
    return {name: text for name, text in texts.items() if not name.startswith(f"{SHARED}/")}


def _format_language(requested: str | None, written_in: str | None) -> str | None:
    """The language of dates, numbers and plurals: that of the text around them.

    A recipient's region refines it, so that de-CH gets the text of de with Swiss numbers.
    """
    if requested is None or written_in is None:
        return requested or written_in
    # Another code for the same language, such as iw for he, is not one that all browsers know.
    has_same_code = fallbacks(requested)[-1] == fallbacks(written_in)[-1]
    refines = has_same_code and is_same_language(requested, written_in)
    return requested if refines and requested not in fallbacks(written_in) else written_in


def _read_toml(model: type[_Model], path: Path, text: str) -> _Model:
    """Parses and validates ``template.toml`` or ``workflow.toml``. Raises ``ConfigError``."""
    try:
        values = parse_toml(text, Decimal if model is TemplateDeclaration else float)
    except InvalidToml as error:
        raise ConfigError([_at_line(f"{path}: {error}", path, error.line, str(error))]) from None
    except ValueError as error:
        raise ConfigError([f"{path}: {error}"]) from None
    try:
        return model.model_validate(values)
    except (RecursionError, ArithmeticError) as error:
        raise ConfigError([f"{path}: has a value that cannot be read: {error}"]) from None
    except ValidationError as error:
        problems = [
            f"{path}: {_key(item['loc'])}: {describe_error(item)}" for item in error.errors()
        ]
        raise ConfigError(problems) from None


def _key(location: tuple[int | str, ...]) -> str:
    """Formats an error's location, counting items from 1. A part that is no valid name is left out,
    because it may be personal data that was passed as a key by mistake."""
    return ".".join(
        str(part + 1) if isinstance(part, int) else part
        for part in location
        if isinstance(part, int) or re.fullmatch(r"[A-Za-z_]\w{0,39}", part, re.ASCII)
    )
