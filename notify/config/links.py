"""``[links]`` in ``notify.toml``: the URLs that people open without a login, and their tokens.

A token is ``PERSON.SUBJECT.SIGNATURE``. PERSON is the hash of the person's id. SUBJECT is the
category of an unsubscribe link, "-" for a link without one, or the expiry of an inbox link; if the
link is bound to a tenant, a full stop and the tenant's id follow. The signature is an HMAC of both
and of the purpose, so a token is checked without a lookup. A preference token contains no time:
rendering a message again gives the same content, and the links in old emails keep working.

In a link that acknowledges a sequence, PERSON is the hash of the sequence's id, and SUBJECT has the
step's number and the sequence's start.
"""

import hmac
import re
from dataclasses import dataclass
from typing import Annotated, Final, Literal, Self

from pydantic import AfterValidator, Field, SecretStr, model_validator

from notify.config.preference_page import PageTexts
from notify.config.types import BaseUrl, LanguageKey, RandomSecret, Strict
from notify.core.directory.person import person_key
from notify.core.directory.tenant import TENANT_ID, check_color, check_logo_url
from notify.core.fields.recipient_syntax import unsubscribe_problem
from notify.core.workflows.sequences import PlannedStep, SequencePlan, sequence_key
from notify.errors import FieldProblem

LINKS_PATH: Final = "/p"
"""Where ``notify api`` serves the links."""
LINKS_SECRET: Final = "links-secret"
"""The file in the folder ``secrets`` that ``notify init`` and the installer create."""
TEST_PERSON: Final = person_key("")
"""The person in a test key's links. Nobody has the empty id, and nothing is stored for it."""
PersonPurpose = Literal["preferences", "inbox", "inbox with general"]
"""The last shows a tenant's items and those without a tenant."""
LinkPurpose = PersonPurpose | Literal["acknowledge"]

_NO_CATEGORY: Final = "-"
_TOKEN: Final = re.compile(
    rf"([0-9a-f]{{32}})\.([a-z0-9_-]{{1,40}})(?:\.({TENANT_ID.pattern}))?\.[0-9a-f]{{32}}"
)
_LONGEST_TOKEN: Final = 171


@dataclass(frozen=True, kw_only=True, slots=True)
class Link:
    """What a valid token stands for. ``person`` is the hash of the person's id."""

    person: str
    category: str | None = None
    expires_at: float | None = None
    tenant: str | None = None
    with_general: bool = False


@dataclass(frozen=True, kw_only=True, slots=True)
class StepLink:
    """What a valid token that acknowledges a sequence stands for."""

    sequence_key: str
    subject: str

    def step_in(self, plan: SequencePlan) -> PlannedStep | None:
        """Returns None if the link is of another use of the plan's id."""
        return next((e for e in plan.steps if _step_subject(plan, e) == self.subject), None)


def _step_subject(plan: SequencePlan, step: PlannedStep) -> str:
    return f"{plan.steps.index(step)}-{round(plan.started_at.timestamp() * 1000)}"


def _fits_header(url: str) -> str:
    if unsubscribe_problem(f"{url}/{'0' * _LONGEST_TOKEN}"):
        raise ValueError("must be an https URL such as https://notify.example.com/p")
    return url


def _token(
    secret: SecretStr, purpose: LinkPurpose, person: str, subject: str, tenant: str | None
) -> str:
    subject = f"{subject}.{tenant}" if tenant else subject
    signed = f"link\n{purpose}\n{person}\n{subject}".encode()
    signature = hmac.digest(secret.get_secret_value().encode(), signed, "sha256")[:16]
    return f"{person}.{subject}.{signature.hex()}"


def without_tokens(text: str) -> str:
    """Replaces the token of each link in a text, so that its reader cannot act as the person."""
    return _TOKEN.sub("HIDDEN", text)


class LinkSettings(Strict):
    """Links to the preference page and the inbox. Only sites that notify people need them."""

    url: Annotated[BaseUrl, AfterValidator(_fits_header)] | None = None
    """The public URL of the path /p of "notify api", such as https://notify.example.com/p."""
    secret_file: RandomSecret | None = None
    """A random secret, identical on all hosts, that signs the links."""
    previous_secret_files: tuple[RandomSecret, ...] = ()
    """Earlier secrets. The links that they signed keep working for as long as they are listed."""
    page: dict[LanguageKey, PageTexts] = Field(default_factory=dict)
    """A table [links.page.LANGUAGE] translates the preference page, or changes its texts."""
    name: str | None = Field(default=None, min_length=1, max_length=128)
    """The name at the top of the preference page. A tenant's page shows the tenant's instead."""
    logo_url: Annotated[str, AfterValidator(check_logo_url)] | None = None
    """The https URL of the logo beside that name."""
    color: Annotated[str, AfterValidator(check_color)] | None = None
    """The color of that page's buttons, such as "#3049bd"."""

    @model_validator(mode="after")
    def _check(self) -> Self:
        if self.secret_file is None and (self.url or self.previous_secret_files):
            raise FieldProblem("secret_file", "is required to sign the links")
        if self.secret_file is not None and self.url is None:
            raise FieldProblem("url", "is required, such as https://notify.example.com/p")
        return self

    def preferences_url(
        self, person: str, category: str | None = None, tenant: str | None = None
    ) -> str | None:
        """The URL of a person's preference page, or None if the site has no links.

        With a category, it is also the one-click unsubscribe URL of that category.
        """
        return self._url("preferences", person, category or _NO_CATEGORY, tenant)

    def inbox_url(
        self, person: str, expires_at: float, tenant: str | None = None, with_general: bool = False
    ) -> str | None:
        """The URL from which a browser reads a person's inbox, or None without links.

        With a tenant, it has only that tenant's items; ``with_general`` adds those without one.
        """
        purpose: LinkPurpose = "inbox with general" if tenant and with_general else "inbox"
        url = self._url(purpose, person, str(int(expires_at)), tenant)
        return url and f"{url}/inbox"

    def acknowledge_url(self, plan: SequencePlan, step: PlannedStep) -> str | None:
        """The URL at which a step's recipient acknowledges its sequence, or None without links.

        Its token has the sequence in place of a person. The start tells it from a later use of the
        same id.
        """
        url = self._url("acknowledge", sequence_key(plan.id), _step_subject(plan, step), None)
        return url and f"{url}/acknowledge"

    def read_step(self, token: str) -> StepLink | None:
        """Reads an ``acknowledge_url``'s token; None if it is forged or has another purpose."""
        signed = self._signed(token, "acknowledge")
        return StepLink(sequence_key=signed[0], subject=signed[1]) if signed else None

    def read(self, token: str, purpose: PersonPurpose, *, now: float) -> Link | None:
        """Returns None if the token is forged, has expired, or has another purpose."""
        if (signed := self._signed(token, purpose)) is None:
            return self.read(token, "inbox with general", now=now) if purpose == "inbox" else None
        person, subject, tenant = signed
        if purpose != "preferences":
            link = Link(
                person=person,
                expires_at=float(subject),
                tenant=tenant,
                with_general=purpose != "inbox",
            )
            return link if now < float(subject) else None
        category = None if subject == _NO_CATEGORY else subject
        return Link(person=person, category=category, tenant=tenant)

    def _signed(self, token: str, purpose: LinkPurpose) -> tuple[str, str, str | None] | None:
        """Returns a token's person, subject and tenant, if a secret signed it for this purpose."""
        found = _TOKEN.fullmatch(token)
        if found is None:
            return None
        person, subject, tenant = found.groups()
        is_signed = any(
            hmac.compare_digest(_token(secret, purpose, person, subject, tenant), token)
            for secret in filter(None, (self.secret_file, *self.previous_secret_files))
        )
        return (person, subject, tenant) if is_signed else None

    def _url(
        self, purpose: LinkPurpose, person: str, subject: str, tenant: str | None
    ) -> str | None:
        if self.secret_file is None:
            return None
        return f"{self.url}/{_token(self.secret_file, purpose, person, subject, tenant)}"
