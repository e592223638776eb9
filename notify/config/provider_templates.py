"""Templates that are stored at a provider, and which of them a notification is sent with. Pure."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Annotated, Any, Literal

from pydantic import Field, model_validator

from notify.config.types import Strict
from notify.core.notification import Notification
from notify.core.outcomes import CannotSend, Reason
from notify.core.provider_templates import LANGUAGE, TEMPLATE_NAME, VARIABLE_NAME, is_numbered

TEMPLATE_PLACEHOLDERS = frozenset({"template", "template_language", "variables", "variable_list"})
TemplateName = Annotated[str, Field(pattern=f"^{TEMPLATE_NAME.pattern}$")]
_VariableName = Annotated[str, Field(pattern=f"^{VARIABLE_NAME.pattern}$")]


class TemplateSpec(Strict):
    """A profile's ``[template]``: the provider sends only templates that it has approved."""

    variables: Literal["named", "numbered", "either"]
    # The form of the provider's template ids. Any other name is meant for another provider.
    pattern: re.Pattern[str] = TEMPLATE_NAME


class TemplateAlias(Strict):
    """What a name in ``provider_template`` means at one provider."""

    id: TemplateName
    """The template's id at the provider. A string instead of the table sets only this key."""
    variables: tuple[_VariableName, ...] = ()
    """The names of the template's variables, in order. With them, named values can be sent to a
    provider that numbers its variables, and the reverse."""
    language: Annotated[str, Field(pattern=f"^{LANGUAGE.pattern}$")] | None = None
    """The template's language, if the notification has no provider_language."""

    @model_validator(mode="before")
    @classmethod
    def _expand_shorthand(cls, value: Any) -> Any:
        return {"id": value} if isinstance(value, str) else value


@dataclass(frozen=True, kw_only=True, slots=True)
class ChosenTemplate:
    """A provider's template, with the variables in the form that the provider takes."""

    id: str
    language: str | None
    variables: Mapping[str, str]
    is_default: bool = False
    """Whether it is the configured template that carries the notification's body."""

    def placeholders(self) -> dict[str, Any]:
        """The values of the ``TEMPLATE_PLACEHOLDERS``."""
        return {
            "template": self.id,
            "template_language": self.language,
            "variables": dict(self.variables) or None,
            "variable_list": list(self.variables.values()),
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
    if name is not None and (name in aliases or spec.pattern.fullmatch(name)):
        alias = aliases.get(name) or TemplateAlias.model_construct(id=name)
        return ChosenTemplate(
            id=alias.id,
            language=notification.provider_language or alias.language or language,
            variables=_convert(notification.provider_variables, spec, alias.variables),
        )
    if notification.body and (default := values.get("template")):
        variables = {values.get("parameter") or "1": notification.body}
        return ChosenTemplate(id=default, language=language, variables=variables, is_default=True)
    cause = "needs a provider_template" if name is None else f"has no template {name}"
    raise CannotSend(Reason.UNSUPPORTED, cause)


def _convert(
    variables: Mapping[str, str], spec: TemplateSpec, names: Sequence[str]
) -> Mapping[str, str]:
    """Names or numbers the variables as the provider needs them. Raises ``CannotSend``."""
    numbered = is_numbered(variables)
    if names:
        if (len(variables) != len(names)) if numbered else (variables.keys() != set(names)):
            raise CannotSend(Reason.UNSUPPORTED, f"needs the variables {', '.join(names)}")
        ordered = list(variables.values()) if numbered else [variables[name] for name in names]
        return (
            dict(zip(names, ordered, strict=True))
            if spec.variables == "named"
            else _by_number(ordered)
        )
    if spec.variables == "named" and numbered:
        raise CannotSend(Reason.UNSUPPORTED, "needs variables with names, not a list")
    if spec.variables == "numbered" and not numbered:
        # The keys of a JSON object have no reliable order.
        if len(variables) > 1:
            raise CannotSend(Reason.UNSUPPORTED, "needs the variables as a list, not by name")
        return _by_number(list(variables.values()))
    return variables


def _by_number(values: Sequence[str]) -> dict[str, str]:
    return {str(number): value for number, value in enumerate(values, 1)}
