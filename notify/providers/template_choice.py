"""Which of a provider's templates a notification is sent with, and with which values. Pure."""

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from notify.config.languages import matches
from notify.config.provider_templates import LimitedPart, TemplateAlias, TemplateSpec
from notify.config.providers import AnyProvider, ProfileProvider
from notify.core.fields.provider_templates import is_numbered
from notify.core.notification import Notification
from notify.core.outcomes import CannotSend, Reason

FREE_TEXT = {"message_type": "text", "free_text": True}
"""The values of those placeholders for a message that has no template."""
_WHITE_SPACE = re.compile(r"\s+")
_NOT_ON_ONE_LINE = re.compile(r"[\t-\r\x85\u2028\u2029]| {4}")


class ValuesTooLong(CannotSend):
    """The values for a part of the template have more characters than the provider takes."""


class EmptyValues(CannotSend):
    """The variables with these ``names`` are empty, which the provider would refuse."""

    def __init__(self, names: Sequence[str]) -> None:
        super().__init__(Reason.UNSUPPORTED, f"refuses the empty variable {names[0]}")
        self.names = names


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


def template_for(provider: AnyProvider, notification: Notification) -> ChosenTemplate | None:
    """The template to send with, if the provider needs one. Raises ``CannotSend``."""
    if not isinstance(provider, ProfileProvider) or (spec := provider.profile.template) is None:
        return None
    if spec.free_text and notification.provider_template is None:
        return None
    return _choose(notification, spec, provider.templates, provider.all_values)


def lacks_template_entry(provider: AnyProvider, notification: Notification) -> bool:
    """Whether the provider would ask its vendor for a template that ``templates`` does not list."""
    if not isinstance(provider, ProfileProvider):
        return False
    chosen = _usable_template(provider, notification)
    is_named = chosen is not None and not chosen.is_default
    return is_named and notification.provider_template not in provider.templates


def is_code(providers: Sequence[AnyProvider], notification: Notification) -> bool:
    """Whether any provider has an ``authentication`` template for it, whichever sends it."""
    chosen = (_usable_template(e, notification) for e in providers if e.has_code_templates)
    return any(each is not None and each.is_authentication for each in chosen)


def _usable_template(provider: AnyProvider, notification: Notification) -> ChosenTemplate | None:
    try:
        return template_for(provider, notification)
    except CannotSend:
        return None


def _choose(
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
        variables = _cleaned(spec, {values.get("parameter") or "1": notification.body})
        return ChosenTemplate(
            id=default, language=_spelled(spec, language), variables=variables, is_default=True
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
        return alias.id or "", _spelled(spec, wanted)
    language = _nearest(wanted, approved) if wanted else None
    if language is None and requested:
        problem = f"has the template in {', '.join(approved)}, but not in {requested}"
        raise CannotSend(Reason.UNSUPPORTED, problem)
    language = language or next(iter(approved))
    return approved[language], _spelled(spec, language)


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
        code = _cleaned(spec, {name: given[name]})[name]
        _check_size(spec, "code", code)
        to_copy = {"buttons.url": [{"index": 0, "value": code}]}
        return chosen(variables={"1": code}, parts=to_copy, is_authentication=True)
    form = spec.variables
    if form == "either" and alias.named is not None:
        form = "named" if alias.named else "numbered"
    body, by_name = _split(_cleaned(spec, given), alias)
    _check_size(spec, "body", *body.values())
    parts: dict[str, Any] = {}
    if (header := alias.header) and header.type == "text":
        named = form == "named" or (
            form == "either" and not (alias.variables or is_numbered(given))
        )
        _check_size(spec, "header", by_name[header.variable])
        parts["header.text"] = {header.variable if named else "1": by_name[header.variable]}
    elif header:
        parts["header.link"] = by_name[header.variable]
        parts |= {"header.type": header.type, "header.filename": header.filename}
    for button in alias.buttons:
        if button.type == "copy_code":
            _check_size(spec, "copy_code", by_name[button.variable])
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


def _check_size(spec: TemplateSpec, part: LimitedPart, *values: str) -> None:
    """Raises ``ValuesTooLong`` if the values are too long for that part of a template."""
    size, limit = sum(map(len, values)), spec.max_characters.get(part)
    if limit is not None and size > limit:
        problem = f"takes {limit} characters for a template's {part}, not {size}"
        raise ValuesTooLong(Reason.UNSUPPORTED, problem)


def _cleaned(spec: TemplateSpec, values: Mapping[str, str]) -> Mapping[str, str]:
    """The values as the provider takes them. Raises ``EmptyValues``."""
    if spec.refuses_empty and (empty := [n for n, text in values.items() if not text.strip()]):
        raise EmptyValues(empty)
    if not spec.one_line:
        return values
    return {name: _WHITE_SPACE.sub(_on_one_line, text) for name, text in values.items()}


def _spelled(spec: TemplateSpec, language: str | None) -> str | None:
    """A language code as the provider writes it, such as pt_BR for pt-br."""
    if language is None or spec.language_separator is None:
        return language
    if nearest := _nearest(language, spec.languages):
        return nearest
    first, *rest = re.split("[_-]", language)
    regions = (each.upper() if len(each) == 2 else each for each in rest)
    return spec.language_separator.join([first.lower(), *regions])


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
