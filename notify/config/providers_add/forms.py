"""What a user must supply for one kind of provider: a mail server, or any profile. Pure."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final

from notify.config.profile_keys import Choice, Option
from notify.config.profiles import Profile
from notify.config.provider_warnings import BLANK, TLS_PORTS
from notify.config.providers_add.tables import HEADER
from notify.config.toml_editing import assignment

SMTP: Final = "smtp"
RATE: Final = "limits.rate"
_AWS_KEY: Final = ("values.key_id", "secrets.secret_file")
_AWS_LOGIN: Final = Choice(
    about="How Notify logs in",
    options=(
        Option(about="With an access key", needs=_AWS_KEY),
        Option(about="With the role of the pod, task or instance", needs=("aws_role",)),
    ),
)


def short_name(key: str) -> str:
    """The name of a key on the command line: ``token`` for ``secrets.token_file``."""
    name = key.removeprefix("values.").removeprefix("secrets.")
    return name.removesuffix("_file") if is_secret(key) else name


def is_secret(key: str) -> bool:
    """Whether the key names a secret that Notify keeps, and not a file that others maintain."""
    is_path = key in ("ca_file", "oauth2.token_file") or key.startswith("values.")
    return key.endswith("_file") and not is_path


def secret_name(provider: str, key: str) -> str:
    """The usual name of a secret's file, such as ``twilio-auth-token``."""
    return f"{provider}-{short_name(key)}".replace("_", "-").replace(".", "-")


@dataclass(frozen=True, slots=True)
class Question:
    """One key, written as in a channel's file. A ``key_file`` has several lines."""

    key: str
    about: str
    required: bool = False
    default: str | None = None
    key_file: bool = False


@dataclass(frozen=True, kw_only=True, slots=True)
class Form:
    """The questions that set up one kind of provider. ``kind`` is "smtp" or a profile's name."""

    kind: str
    channels: tuple[str, ...]
    questions: tuple[Question, ...]
    choices: tuple[Choice, ...] = ()
    profile: Profile | None = None

    def start(self, name: str) -> dict[str, Any]:
        """The first keys of the provider's table."""
        kind = {"type": "profile", "profile": self.kind} if self.profile else {"type": SMTP}
        return {"name": name, **kind}

    def missing(self, given: Collection[str]) -> list[str]:
        """The keys that are still needed. A choice that is not begun takes its usual option."""
        needed = {each.key for each in self.questions if each.required}
        for choice in self.choices:
            begun = [e for e in choice.options if any(key in given for key in e.needs)]
            needed.update(key for each in begun or choice.options[:1] for key in each.needs)
        if "username" in given and not any(key.startswith("oauth2") for key in given):
            needed.add("password_file")
        if "password_file" in given:
            needed.add("username")
        return [e.key for e in self.questions if e.key in needed and e.key not in given]

    def defaults(self, given: Mapping[str, Any]) -> dict[str, Any]:
        """A mail server's port and security, each of which follows from the other."""
        if self.profile:
            return {}
        port = given.get("port", 465 if given.get("security") == "tls" else 587)
        return {"port": port, "security": "tls" if port in TLS_PORTS else "starttls"}

    def suggested_limits(self, given: Collection[str]) -> dict[str, Any]:
        """The profile's limits that are not given; none if the whole table or a unit is.

        A vendor that queues counts its rate in segments. That unit is not suggested beside a quota
        or a daily cap, because it would change what they count.
        """
        if not self.profile or "limits" in given or "limits.unit" in given:
            return {}
        limits = {f"limits.{key}": value for key, value in self.profile.suggested_limits.items()}
        has_caps = "limits.quota" in given or "limits.daily" in given
        if self.profile.queues_above and RATE in given and not has_caps:
            limits["limits.unit"] = "segments"
        return {key: value for key, value in limits.items() if key not in given}

    def example(self) -> str:
        """A block to paste and fill in, in which the optional keys are comments."""
        return "\n".join(self._example_lines())

    def _example_lines(self) -> Iterator[str]:
        yield HEADER
        yield from (assignment(*each) for each in self.start(self.kind).items())
        defaults = self.defaults({})
        needed = [*self.missing(()), *defaults]
        if not self.profile:
            needed += ["username", "password_file"]
        for each in sorted(self.questions, key=lambda each: each.key not in needed):
            value = defaults.get(each.key) or each.default or BLANK
            if is_secret(each.key):
                value = secret_name(self.kind, each.key)
            elif each.key == "match":
                value = [{"host": "hooks.example.com"}]
            elif "{" in str(value):  # Only a default may refer to other values.
                value = BLANK
            yield f"# {each.about}"
            yield f"{'' if each.key in needed else '# '}{assignment(each.key, value)}"
            if each.key == RATE:
                yield f"# {assignment('limits.unit', 'segments')}"
        if self.profile and self.profile.suggested_limits:
            yield "# The vendor's usual limits"
            yield assignment("limits", self.profile.suggested_limits)


SMTP_FORM: Final = Form(
    kind=SMTP,
    channels=("email",),
    questions=(
        Question("host", "The mail server, such as smtp.example.com", required=True),
        Question("port", "Its port: 587 for STARTTLS, or 465 for TLS"),
        Question("security", "starttls or tls; none only for a server on this machine"),
        Question("username", "The user name, if the server needs a login"),
        Question("password_file", "The password"),
        Question("sender", "The From address, such as shop@example.com", required=True),
        Question("sender_name", "The display name of the From address"),
        Question("ca_file", "The path of the CA certificate, if the server's is a private one"),
    ),
)


def form_of(profile: Profile) -> Form:
    """Derives the questions from the values, secrets and choices that a profile declares."""
    required, choices = dict(profile.declared_keys), profile.choices
    if profile.request.signer in ("aws-ses", "aws-sns"):
        required |= dict.fromkeys(_AWS_KEY, False)
        choices += (_AWS_LOGIN,)
    signs_with = profile.token.jwt.key if profile.token and profile.token.jwt else None
    if profile.request.signer == "web-push":
        signs_with = "key"
    questions = [
        Question(key := f"values.{name}", value.about, required[key], value.default)
        for name, value in profile.values.items()
    ] + [
        Question(key := f"secrets.{name}_file", each.about, required[key], None, name == signs_with)
        for name, each in profile.secrets.items()
    ]
    if profile.queues_above:
        about = "The sender's rate in segments, above which a login code would wait in a queue"
        questions.append(Question(RATE, f"{about}: {profile.queues_above}"))
    if "webhook" in profile.channels and not profile.match:
        questions.append(Question("match", "The host of the URLs that this provider handles"))
    return Form(
        kind=profile.name,
        channels=profile.channels,
        questions=tuple(questions),
        choices=choices,
        profile=profile,
    )
