"""The settings for templates that are stored at a provider."""

import re
from collections.abc import Sequence
from typing import Annotated, Any, Literal, Self, get_args

from pydantic import Field, field_validator, model_validator

from notify.config.types import Strict, Whole
from notify.core.fields.provider_templates import LANGUAGE, TEMPLATE_NAME, VARIABLE_NAME

_ButtonType = Literal["url", "copy_code", "quick_reply"]
PART_PLACEHOLDERS = frozenset(
    {"header.text", "header.type", "header.link", "header.filename"}
    | {f"buttons.{each}" for each in get_args(_ButtonType)}
)
TEMPLATE_PLACEHOLDERS = PART_PLACEHOLDERS.union(
    {"template", "template_language", "variables", "variable_list", "message_type", "free_text"}
)
TemplateName = Annotated[str, Field(pattern=f"^{TEMPLATE_NAME.pattern}$")]
_VariableName = Annotated[str, Field(pattern=f"^{VARIABLE_NAME.pattern}$")]
_Language = Annotated[str, Field(pattern=f"^{LANGUAGE.pattern}$")]
LimitedPart = Literal["body", "header", "code", "copy_code"]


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
    max_characters: dict[LimitedPart, Whole] = Field(default_factory=dict)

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
