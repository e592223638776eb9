"""Templates that are stored at a provider, and which of them a notification is sent with. Pure."""

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Annotated, Any, Literal, Self, get_args

from pydantic import Field, field_validator, model_validator

from notify.config.languages import matches
from notify.config.types import Strict, Whole
from notify.core.notification import Notification
from notify.core.outcomes import CannotSend, Reason
from notify.core.provider_templates import LANGUAGE, TEMPLATE_NAME, VARIABLE_NAME, is_numbered

_ButtonType = Literal["url", "copy_code", "quick_reply"]
PART_PLACEHOLDERS = frozenset(
    {"header.text", "header.type", "header.link", "header.filename"}
    | {f"buttons.{each}" for each in get_args(_ButtonType)}
)
TEMPLATE_PLACEHOLDERS = PART_PLACEHOLDERS.union(
    {"template", "template_language", "variables", "variable_list", "message_type", "free_text"}
)
FREE_TEXT = {"message_type": "text", "free_text": True}
"""The values of those placeholders for a message that has no template."""
_WHITE_SPACE = re.compile(r"\s+")
_NOT_ON_ONE_LINE = re.compile(r"[\t-\r\x85\u2028\u2029]| {4}")
TemplateName = Annotated[str, Field(pattern=f"^{TEMPLATE_NAME.pattern}$")]
_VariableName = Annotated[str, Field(pattern=f"^{VARIABLE_NAME.pattern}$")]
_Language = Annotated[str, Field(pattern=f"^{LANGUAGE.pattern}$")]
_LimitedPart = Literal["body", "header", "code", "copy_code"]


class TemplateSpec(Strict):
    """A profile's ``[template]``: the provider sends only templates that it has approved."""

    variables: Literal["named", "numbered", "either"]
    # The form of the provider's template ids. Any other name is meant for another provider.
    pattern: re.Pattern[str] = TEMPLATE_NAME
    # In a value, white space with a line break, a tab or four spaces becomes one space.
    one_line: bool = False
    refuses_empty: bool = False
    # What the provider writes between a language and its region.
    language_separator: Literal["_", "-"] | None = None
    # The provider's language codes. Another code becomes the nearest of them, such as de for de-DE.
    languages: tuple[_Language, ...] = ()
    # A notification without a template is sent as text.
    free_text: bool = False
    # The provider fills a missing variable with a sample. So it gets only the templates whose
    # entries list their variables.
    fills_gaps: bool = False
    # The most characters in all values of the body, in a text header, a login code or a coupon.
    max_characters: dict[_LimitedPart, Whole] = Field(default_factory=dict)

    def problem_with(self, alias: "TemplateAlias", *, has_parts: bool) -> str | None:
        """Why an entry does not fit a profile whose request has, or lacks, header and buttons."""
        if not self.fills_gaps:
            unused = alias.has_parts and not has_parts
            return "header, buttons and authentication are not used" if unused else None
        if alias.part_variables and not has_parts:
            return "list all values in variables, because header and buttons are not used"
        if not (alias.authentication or "variables" in alias.model_fields_set):
            return "variables, which may be [], or authentication is required"
        return None

    def check_size(self, part: _LimitedPart, *values: str) -> None:
        """Raises ``ValuesTooLong`` if the values are too long for that part of a template."""
        size, limit = sum(map(len, values)), self.max_characters.get(part)
        if limit is not None and size > limit:
            problem = f"takes {limit} characters for a template's {part}, not {size}"
            raise ValuesTooLong(Reason.UNSUPPORTED, problem)

    def cleaned(self, values: Mapping[str, str]) -> Mapping[str, str]:
        """The values as the provider takes them. Raises ``EmptyValues``."""
        if self.refuses_empty and (empty := [n for n, text in values.items() if not text.strip()]):
            raise EmptyValues(empty)
        if not self.one_line:
            return values
        return {name: _WHITE_SPACE.sub(_on_one_line, text) for name, text in values.items()}

    def spelled(self, language: str | None) -> str | None:
        """A language code as the provider writes it, such as pt_BR for pt-br."""
        if language is None or self.language_separator is None:
            return language
        if nearest := _nearest(language, self.languages):
            return nearest
        first, *rest = re.split("[_-]", language)
        regions = (each.upper() if len(each) == 2 else each for each in rest)
        return self.language_separator.join([first.lower(), *regions])


def _nearest(language: str, available: Collection[str]) -> str | None:
    """The best of these codes for a reader of the language, or None if they can read none."""
    if language in available:
        return language
    codes = {each.replace("_", "-"): each for each in available}
    found = matches(language.replace("_", "-"), codes) if codes else []
    return codes[found[0]] if found else None


def _on_one_line(space: re.Match[str]) -> str:
    if not _NOT_ON_ONE_LINE.search(space[0]):
        return space[0]
    return "" if space.start() == 0 or space.end() == len(space.string) else " "


class ValuesTooLong(CannotSend):
    """The values for a part of the template have more characters than the provider takes."""


class EmptyValues(CannotSend):
    """The variables with these ``names`` are empty, which the provider would refuse."""

    def __init__(self, names: Sequence[str]) -> None:
        super().__init__(Reason.UNSUPPORTED, f"refuses the empty variable {names[0]}")
        self.names = names


class _TemplatePart(Strict):
    """A place outside a template's body that takes a value."""

    variable: _VariableName
    """The variable with the value. A string instead of the table sets only this key."""

    @model_validator(mode="before")
    @classmethod
    def _expand_shorthand(cls, value: Any) -> Any:
        return {"variable": value} if isinstance(value, str) else value


class TemplateHeader(_TemplatePart):
    """The header of a template, if it takes a value."""

    type: Literal["text", "image", "video", "document"] = "text"
    """"text", or "image", "video" or "document", whose value is a public URL."""
    filename: str | None = Field(default=None, min_length=1)
    """The name under which a document is shown."""

    @model_validator(mode="after")
    def _check(self) -> Self:
        if self.filename and self.type != "document":
            raise ValueError('filename: needs type = "document"')
        return self


class TemplateButton(_TemplatePart):
    """A button of a template that takes a value."""

    type: _ButtonType = "url"
    """"url" for the end of a link, "copy_code" for a coupon, or "quick_reply" for a payload."""
    index: Whole | None = Field(default=None, ge=0, le=9)
    """Its position among all of the template's buttons, from 0. By default, that in this list."""


class TemplateAlias(Strict):
    """What a name in ``provider_template`` means at one provider."""

    id: TemplateName | None = None
    """The template's id at the provider, unless languages has the ids. A string instead of the
    table sets only this key."""
    languages: dict[_Language, TemplateName] = Field(default_factory=dict)
    """The languages in which the template is approved: a list, or a table with the id of each.
    Notify chooses the nearest, and refuses a language that has none."""
    variables: tuple[_VariableName, ...] = ()
    """The names of the template's variables, in order. With them, named values can be sent to a
    provider that numbers its variables, and the reverse."""
    language: _Language | None = None
    """The template's language, if the notification has no provider_language."""
    named: bool | None = None
    """For WhatsApp: whether the template has variables such as {{name}}, instead of {{1}}. By
    default they are numbered if variables is set, and otherwise as in the notification."""
    authentication: bool = False
    """For WhatsApp: it is an authentication template, whose body and button both get the code."""
    header: TemplateHeader | None = None
    """For WhatsApp: the variable that fills the template's header."""
    buttons: tuple[TemplateButton, ...] = Field(default=(), max_length=10)
    """For WhatsApp: the variables that fill the template's buttons."""

    @model_validator(mode="before")
    @classmethod
    def _expand_shorthand(cls, value: Any) -> Any:
        if isinstance(value, dict) and isinstance(languages := value.get("languages"), list):
            if "id" not in value:
                raise ValueError("id: is required, unless languages is a table of ids")
            return value | {"languages": dict.fromkeys(map(str, languages), value["id"])}
        return {"id": value} if isinstance(value, str) else value

    @field_validator("buttons")
    @classmethod
    def _number_buttons(cls, buttons: Sequence[TemplateButton]) -> tuple[TemplateButton, ...]:
        numbered = tuple(
            each.model_copy(update={"index": index}) if each.index is None else each
            for index, each in enumerate(buttons)
        )
        if len({each.index for each in numbered}) < len(numbered):
            raise ValueError("two buttons have the same index")
        return numbered

    @model_validator(mode="after")
    def _check(self) -> Self:
        if self.id is None and not self.languages:
            raise ValueError("id: is required, unless languages is a table of ids")
        if self.language and self.languages and self.language not in self.languages:
            raise ValueError("language: must be one of languages")
        if self.authentication and (self.part_variables or self.named or self.variables[1:]):
            raise ValueError(
                "authentication: such a template takes only the code; remove header, buttons and"
                " named, and list at most one name in variables"
            )
        return self

    @property
    def part_variables(self) -> list[str]:
        """The variables of the header and the buttons, in that order."""
        return [*dict.fromkeys(each.variable for each in (self.header, *self.buttons) if each)]

    @property
    def has_parts(self) -> bool:
        """Whether anything but the body takes a value."""
        return self.authentication or bool(self.part_variables)


@dataclass(frozen=True, kw_only=True, slots=True)
class ChosenTemplate:
    """A provider's template, with the variables in the form that the provider takes."""

    id: str
    language: str | None
    variables: Mapping[str, str]
    parts: Mapping[str, Any] = field(default_factory=dict)
    """The values of the ``PART_PLACEHOLDERS``."""
    is_default: bool = False
    """Whether it is the configured template that carries the notification's body."""
    is_authentication: bool = False

    def placeholders(self) -> dict[str, Any]:
        """The values of the ``TEMPLATE_PLACEHOLDERS``."""
        return {
            "message_type": "template",
            "template": self.id,
            "template_language": self.language,
            "variables": dict(self.variables) or None,
            "variable_list": list(self.variables.values()),
            **self.parts,
        }


def choose_template(
    notification: Notification,
    spec: TemplateSpec,
    aliases: Mapping[str, TemplateAlias],
    values: Mapping[str, str],
) -> ChosenTemplate:
    """Returns the template that the notification names, or else the one that carries its body.

    That default is described by the provider's ``values`` named ``template``, ``parameter`` and
    ``language``. Raises ``CannotSend`` if the provider has neither.
    """
    name, language = notification.provider_template, values.get("language")
    if name and (name in aliases or (spec.pattern.fullmatch(name) and not spec.fills_gaps)):
        alias = aliases.get(name) or TemplateAlias.model_construct(id=name)
        translation = _translation(alias, spec, notification.provider_language, language)
        return _fill(alias, spec, notification.provider_variables, *translation)
    if notification.body and (default := values.get("template")):
        if default in aliases and (alias := aliases[default]).authentication:
            chosen = _fill(
                alias, spec, {"1": notification.body}, *_translation(alias, spec, None, language)
            )
            return replace(chosen, is_default=True)
        variables = spec.cleaned({values.get("parameter") or "1": notification.body})
        return ChosenTemplate(
            id=default, language=spec.spelled(language), variables=variables, is_default=True
        )
    cause = "needs a provider_template" if name is None else f"has no template {name}"
    raise CannotSend(Reason.UNSUPPORTED, cause)


def _translation(
    alias: TemplateAlias, spec: TemplateSpec, requested: str | None, usual: str | None
) -> tuple[str, str | None]:
    """Returns the id and the language to send. ``usual`` is the provider's default language.

    Raises ``CannotSend`` if the template is not approved in the requested language.
    """
    wanted = requested or alias.language or usual
    if not (approved := alias.languages):
        return alias.id or "", spec.spelled(wanted)
    language = _nearest(wanted, approved) if wanted else None
    if language is None and requested:
        problem = f"has the template in {', '.join(approved)}, but not in {requested}"
        raise CannotSend(Reason.UNSUPPORTED, problem)
    language = language or next(iter(approved))
    return approved[language], spec.spelled(language)


def _fill(
    alias: TemplateAlias,
    spec: TemplateSpec,
    given: Mapping[str, str],
    id: str,
    language: str | None,
) -> ChosenTemplate:
    """Distributes the values among body, header and buttons. Raises ``CannotSend``."""
    chosen = partial(ChosenTemplate, id=id, language=language)
    if alias.authentication:
        name = _code_variable(alias, given)
        code = spec.cleaned({name: given[name]})[name]
        spec.check_size("code", code)
        to_copy = {"buttons.url": [{"index": 0, "value": code}]}
        return chosen(variables={"1": code}, parts=to_copy, is_authentication=True)
    form = spec.variables
    if form == "either" and alias.named is not None:
        form = "named" if alias.named else "numbered"
    body, by_name = _split(spec.cleaned(given), alias)
    spec.check_size("body", *body.values())
    parts: dict[str, Any] = {}
    if (header := alias.header) and header.type == "text":
        named = form == "named" or (
            form == "either" and not (alias.variables or is_numbered(given))
        )
        spec.check_size("header", by_name[header.variable])
        parts["header.text"] = {header.variable if named else "1": by_name[header.variable]}
    elif header:
        parts["header.link"] = by_name[header.variable]
        parts |= {"header.type": header.type, "header.filename": header.filename}
    for button in alias.buttons:
        if button.type == "copy_code":
            spec.check_size("copy_code", by_name[button.variable])
        item = {"index": button.index, "value": by_name[button.variable]}
        parts.setdefault(f"buttons.{button.type}", []).append(item)
    return chosen(variables=_convert(body, form, alias.variables), parts=parts)


def _code_variable(alias: TemplateAlias, given: Mapping[str, str]) -> str:
    """The variable with a login code. Any others are for the templates of other providers."""
    if is_numbered(given) or (len(given) == 1 and not alias.variables):
        return next(iter(given))
    name = alias.variables[0] if alias.variables else "code"
    if name not in given:
        raise CannotSend(Reason.UNSUPPORTED, f"needs the variable {name}")
    return name


def _split(
    given: Mapping[str, str], alias: TemplateAlias
) -> tuple[Mapping[str, str], Mapping[str, str]]:
    """Returns the body's variables, and the values by name. Raises ``CannotSend``.

    In a list, the values that only the header and the buttons use follow those of the body.
    """
    if not alias.part_variables:
        return given, {}
    others = [name for name in alias.part_variables if name not in alias.variables]
    if is_numbered(given):
        names = [*(alias.variables or list(given)[: -len(others)]), *others]
        given = dict(zip(names, given.values(), strict=True)) if len(names) == len(given) else {}
    needed = [*alias.variables, *others]
    if any(name not in given for name in needed):
        raise CannotSend(Reason.UNSUPPORTED, f"needs the variables {', '.join(needed)}")
    return {name: text for name, text in given.items() if name not in others}, given


def _convert(variables: Mapping[str, str], form: str, names: Sequence[str]) -> Mapping[str, str]:
    """Names or numbers the variables as the provider needs them. Raises ``CannotSend``."""
    numbered = is_numbered(variables)
    if names:
        if (len(variables) != len(names)) if numbered else (variables.keys() != set(names)):
            raise CannotSend(Reason.UNSUPPORTED, f"needs the variables {', '.join(names)}")
        ordered = list(variables.values()) if numbered else [variables[name] for name in names]
        return dict(zip(names, ordered, strict=True)) if form == "named" else _by_number(ordered)
    if form == "named" and numbered:
        raise CannotSend(Reason.UNSUPPORTED, "needs variables with names, not a list")
    if form == "numbered" and not numbered:
        # The keys of a JSON object have no reliable order.
        if len(variables) > 1:
            raise CannotSend(Reason.UNSUPPORTED, "needs the variables as a list, not by name")
        return _by_number(list(variables.values()))
    return variables


def _by_number(values: Sequence[str]) -> dict[str, str]:
    return {str(number): value for number, value in enumerate(values, 1)}
