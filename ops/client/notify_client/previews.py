"""What a preview of a template takes and returns."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, TypedDict

from notify_client.results import JsonValue


class PreviewFields(TypedDict, total=False):
    """The options of a preview.

    ``person`` and ``tenant`` replace the sample person's and tenant's fields; ``tenant`` may also
    be a stored tenant's id. With ``sample``, omitted variables get their samples. Each of a
    digest's ``items`` overlays the variables.
    """

    language: str
    sample: bool
    person: Mapping[str, Any]
    tenant: Mapping[str, Any] | str
    items: Sequence[Mapping[str, Any]]


@dataclass(frozen=True, kw_only=True)
class Preview(JsonValue):
    """A template's content for one channel."""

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
    segments: int | None = None
    encoding: str | None = None
    unfit_texts: Sequence[str] = ()
    """The tenant's texts that no longer fit the template, so that their defaults are shown."""
    conditions: Sequence[Mapping[str, Any]] = ()
    """The ``key``, ``condition``, ``result`` and ``error`` of each of a workflow's conditions."""
