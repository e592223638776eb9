"""A draft as the browser sends it, laid over the files, and what it must pass to be published."""

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Annotated, Self

from pydantic import BaseModel, Field

from notify.core.fields.fitting import shortened
from notify.core.text.untrusted_json import read_json
from notify.errors import InvalidInput, NotFound
from notify.templates.folder import DECLARATION, WORKFLOW
from notify.web.console.drafts.files import (
    content_like,
    is_shared,
    own_contents,
    shared_contents,
    text_of,
)
from notify.web.console.drafts.processes import DraftProcesses, DraftRefused
from notify.web.console.drafts.rendering import DraftProblem, RenderedDraft
from notify.web.console.drafts.site_checks import declaration_problems, size_problems
from notify.web.services import Services

# An error for each of many wrong entries would take far more memory than the request.
_Texts = Annotated[dict[str, str], Field(max_length=1000, fail_fast=True)]


class DraftForm(BaseModel):
    texts: _Texts
    """The text areas, by their files' names."""
    originals: _Texts = Field(default_factory=dict)
    """The contents of those files when the page was opened. Only saving and patches need them."""
    values: _Texts = Field(default_factory=dict)
    """The variables that replace their samples. An empty one is left out."""
    language: str = ""
    channel: str = ""
    """Where to send a test."""

    @classmethod
    def parse(cls, body: bytes) -> Self:
        try:
            return cls.model_validate(read_json(body))
        except ValueError:
            raise InvalidInput("the request is not a draft; reload the page") from None


class Draft:
    """Its methods raise ``DraftRefused`` and ``InvalidInput``."""

    def __init__(
        self, services: Services, processes: DraftProcesses, name: str, form: DraftForm
    ) -> None:
        if name not in services.templates.names():
            raise NotFound("there is no such template")
        self._services, self._processes = services, processes
        self._directory = services.settings.templates
        self.name, self.form = name, form
        own = own_contents(self._directory, name)
        # The names come from the browser, so each must be that of a file which exists.
        known = own | shared_contents(self._directory, {"": "\n".join(form.texts)})
        if unknown := sorted(form.texts.keys() - known.keys()):
            file = shortened(unknown[0], 100)
            raise InvalidInput(f"{file!a} is not a file of this template; reload the page")
        self._typed = {file: text_of(text) for file, text in form.texts.items()}
        if problems := [*_unstorable(self._typed)]:
            raise DraftRefused(*problems)
        # A file that this person has not changed counts as it is now, even if a colleague has.
        self.stored = {file: known[file] for file in form.texts}
        edited = {
            file: text
            for file, text in self._typed.items()
            if file not in form.originals or text != text_of(form.originals[file])
        }
        self._texts = self._with_shared(own | edited)

    def preview(self) -> RenderedDraft:
        return self._render(self.name, self._texts, self.form.values, self.form.language)

    def checked_contents(self) -> dict[str, str]:
        """Returns the new content of each changed file, if the change breaks no template."""
        originals = self.form.originals
        if originals.keys() != self._typed.keys():
            raise InvalidInput("must have the same files as texts", field="originals")
        contents = {file: content_like(originals[file], self._typed[file]) for file in originals}
        changed = {file: new for file, new in contents.items() if new != originals[file]}
        if not changed:
            raise InvalidInput("nothing was changed")
        problems = self._problems(self.name, self._texts)
        if not problems and {DECLARATION, WORKFLOW} & changed.keys():
            problems += declaration_problems(self.name, self._texts, self._services.settings)
        if not problems and (shared := {f: self._typed[f] for f in changed if is_shared(f)}):
            problems += self._problems_of_others(shared)
        if problems:
            raise DraftRefused(*problems)
        return changed

    def _problems_of_others(self, shared: Mapping[str, str]) -> Iterator[DraftProblem]:
        """Yields a problem for each valid template that these shared files would break."""
        for other in sorted({*self._services.templates.names()} - {self.name}):
            with suppress(InvalidInput):
                before = self._with_shared(own_contents(self._directory, other))
                if before.keys().isdisjoint(shared):
                    continue
                found = self._problems(other, self._with_shared({**before, **shared}))
                if found and not self._problems(other, before):
                    place = ":".join(str(e) for e in map(found[0].get, ("file", "line")) if e)
                    cause = ": ".join(filter(None, (place, found[0]["text"])))
                    yield {"text": f"this would break the template {other}: {cause}"}

    def _problems(self, name: str, texts: Mapping[str, str]) -> list[DraftProblem]:
        try:
            rendered = self._render(name, texts, with_samples=True)
        except DraftRefused as refused:
            return [*refused.problems]
        samples = rendered.get("samples", ())
        return [*rendered["problems"], *size_problems(samples, self._services.settings)]

    def _with_shared(self, contents: Mapping[str, str]) -> dict[str, str]:
        complete = {**contents, **shared_contents(self._directory, contents)}
        return {file: text_of(content) for file, content in complete.items()}

    def _render(
        self,
        name: str,
        texts: Mapping[str, str],
        values: Mapping[str, str] | None = None,
        language: str = "",
        with_samples: bool = False,
    ) -> RenderedDraft:
        zone = self._services.settings.console.zone
        case = {
            "values": values or {},
            "language": language,
            "zone": zone,
            "with_samples": with_samples,
        }
        rendered: RenderedDraft = self._processes.run("render", name=name, texts=texts, **case)
        return rendered


def _unstorable(texts: Mapping[str, str]) -> Iterator[DraftProblem]:
    """Yields the first character of each text that Notify could not read back from a file."""
    for file, text in texts.items():
        if found := re.search("[\0\ud800-\udfff]", text):
            problem = f"remove the invalid character U+{ord(found[0]):04X}"
            yield {"text": problem, "file": file, "line": text.count("\n", 0, found.start()) + 1}
