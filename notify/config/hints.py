"""Adds the remedy to the usual mistakes in a configuration.

No message quotes a value, which may be a secret.
"""

import errno
import re
import unicodedata
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from difflib import get_close_matches
from ipaddress import ip_address
from itertools import zip_longest
from pathlib import Path
from typing import Any, Final

from pydantic_core import ErrorDetails

from notify.config.profiles import MailProfile, Profile, shipped, shipped_names
from notify.config.providers import ProfileProvider, PythonProvider, SmtpProvider
from notify.config.types import Strict, describe_error
from notify.core.fields.recipient_syntax import address_problem

Profiles = Mapping[str, Profile | MailProfile | None]

_MODELS: Final[Mapping[str, type[Strict]]] = {
    "smtp": SmtpProvider,
    "profile": ProfileProvider,
    "python": PythonProvider,
}
# What other mail libraries call the keys of a mail server.
_SYNONYMS: Final = {
    **dict.fromkeys(("server", "hostname", "address", "url"), "host"),
    **dict.fromkeys(("user", "login", "user_name"), "username"),
    **dict.fromkeys(("pass", "passwd", "secret", "api_key", "token"), "password_file"),
    **dict.fromkeys(("from", "from_address", "from_email"), "sender"),
    **dict.fromkeys(("from_name", "display_name"), "sender_name"),
    **dict.fromkeys(("tls", "ssl", "starttls", "use_tls", "use_ssl", "encryption"), "security"),
    **dict.fromkeys(("verify", "insecure", "cert", "certificate"), "ca_file"),
    "secure": "security",
}
_SECRET_KEYS: Final = ("password", "secret", "client_secret", "key", "token")
_NO_SUCH_FILE: Final = (errno.ENOENT, errno.ENOTDIR, errno.ENAMETOOLONG)
_TYPES: Final = '"smtp", "profile" or "python"'


def explain_error(
    item: ErrorDetails, model: type[Strict], values: Mapping[str, Any], root: Path, own: Profiles
) -> str:
    """Describes an error in ``values``, with the remedy if it is a known mistake."""
    problem = describe_error(item)
    cause = getattr(item.get("ctx", {}).get("error"), "__context__", None)
    if isinstance(cause, OSError) and cause.errno in _NO_SUCH_FILE:
        match item["loc"]:
            case (*_, "secrets", str(name)) if not name.endswith("_file"):
                return f"{problem}; {_use(f'secrets.{name}_file', root)}"
        return f"{problem}; {_file_remedy(str(item['input']), root)}"
    match item["type"], item["loc"]:
        case "union_tag_invalid" | "union_tag_not_found", ("providers", int()):
            return _type_problem(item["input"], own)
        case "tuple_type", ("providers",):
            return f"{problem}; begin each provider with [[providers]], in double brackets"
        case "string_pattern_mismatch", ("providers", int(), _, "name"):
            return "must be 1 to 32 lower-case letters, digits and hyphens, such as mail-eu"
        case "string_pattern_mismatch", ("providers", int(), "smtp", "sender"):
            return "must be one address, such as shop@example.com; a name goes into sender_name"
        case "string_pattern_mismatch", ("providers", int(), _, "countries", int()):
            return 'must be a calling code, such as "+49"'
        case "string_type", ("providers", int(), _, "values", _):
            return f"{problem}; put it in quotation marks"
        case "literal_error", ("providers", int(), "smtp", "security"):
            return f'{problem}; port 587 takes "starttls", and port 465 "tls" (also called SSL)'
        case "extra_forbidden", ("providers", int(number), str(kind), *keys) if kind in _MODELS:
            profile = find_profile(values["providers"][number].get("profile"), own)
            remedy = _key_remedy([*map(str, keys)], kind, profile, root)
            return f"{problem}; {remedy}" if remedy else problem
        case "extra_forbidden", (str(table), str(key)) if table in model.model_fields:
            if f"{key}_file" in getattr(model.model_fields[table].annotation, "model_fields", ()):
                return f"{problem}; {_use(f'{key}_file', root)}"
    return problem


def find_profile(name: object, own: Profiles) -> Profile | None:
    """Returns the site's own or the built-in profile of that name, if it has a request."""
    if not isinstance(name, str):
        return None
    found = own.get(name) or (shipped(name) if name in shipped_names() else None)
    return found if isinstance(found, Profile) else None


def close_profile(name: str, names: Iterable[str]) -> str | None:
    """Returns the profile that a vendor's name or a misspelling most likely means."""
    known, name = sorted(names), name.lower()
    by_word = [each for each in known if name in (each, *each.split("-"))]
    return min(by_word or get_close_matches(name, known, 1, 0.8), key=len, default=None)


def unusable_values(table: Mapping[str, Any], own: Profiles) -> Iterator[str]:
    """Yields a provider's values that are well-formed, but with which no send works."""
    host, sender = table.get("host"), table.get("sender")
    if table.get("type") == "smtp":
        if isinstance(host, str) and re.search(r"[:/@\s]", host) and not _is_address(host):
            yield (
                "host: must be only a name such as smtp.example.com, without a scheme or spaces;"
                " the port goes into port"
            )
        if isinstance(sender, str) and re.fullmatch(r"[^\s<@]*<\S+>", sender):
            yield "sender: must be an address without <>; a name goes into sender_name"
    profile, values = table.get("profile"), table.get("values")
    profile = profile if isinstance(profile, Profile) else find_profile(profile, own)
    if profile and profile.composes_email and isinstance(values, dict):
        sender = values.get("sender")
        if isinstance(sender, str) and address_problem(sender):
            yield "values.sender: must be one address; a name goes into values.sender_name"


def host_problem(host: object) -> str | None:
    """Returns the problem of a mail server's host that is neither a name nor an IP address."""
    if not isinstance(host, str) or _is_address(host):
        return None
    with suppress(UnicodeError):
        has_only_letters = all(e.isascii() or unicodedata.category(e)[0] in "LMN" for e in host)
        if has_only_letters and re.fullmatch(rb"[\w.-]+", host.encode("idna")):
            return None
    return "host: must be a name such as smtp.example.com, or an IP address"


def repeated_path(profile: Profile, api: str) -> str | None:
    """Returns the problem of a base URL that ends with what the profile appends to it."""
    if not profile.request.url.startswith("{value.api}/"):
        return None
    appended, given = profile.request.url.split("/")[1:], api.rstrip("/").split("/")[3:]
    for start, first in enumerate(given):
        pairs = zip_longest(given[start:], appended[: len(given) - start], fillvalue="")
        if first == appended[0] and all(ours == theirs or "{" in ours for theirs, ours in pairs):
            return f"values.api: must end before /{first}, because the profile appends that path"
    return None


def _is_address(host: str) -> bool:
    try:
        ip_address(host.strip("[]"))
    except ValueError:
        return False
    return True


def _file_remedy(name: str, root: Path) -> str:
    folder = root / "secrets"
    for place in (root, root / "channels", folder):
        if any(each.name == Path(name).name for each in place.glob("*")):
            move = "" if place == folder else f"move it to {folder}/, and "
            return f"the file is in {place}/: {move}give only its name"
    return (
        f'give the name of a file in {folder}/, a path, or "env:NAME" for a variable; not the'
        " content itself, or ${NAME}"
    )


def _type_problem(table: Any, own: Profiles) -> str:
    given = table.get("type") if isinstance(table, dict) else None
    if given is None:
        return f"type: is required; it is {_TYPES}"
    if name := close_profile(str(given), {*shipped_names(), *own}):
        return f'type: must be {_TYPES}; write type = "profile" and profile = "{name}"'
    return f'type: must be {_TYPES}; "notify providers profiles" lists the vendors\' profiles'


def _key_remedy(keys: list[str], kind: str, profile: Profile | None, root: Path) -> str:
    *tables, key = keys
    known = {(f.alias or n): f.alias or n for n, f in _MODELS[kind].model_fields.items()}
    if tables in (["dkim"], ["oauth2"]) and key in _SECRET_KEYS:
        return _use(f"{key}_file", root)
    if tables:
        return f"move it above the line [providers.{tables[0]}]" if key in known else ""
    if kind == "smtp" and key in ("values", "secrets"):
        return "a mail server's keys, such as password_file, stand directly in [[providers]]"
    known |= {name: f"limits.{name}" for name in ("rate", "daily", "concurrency")}
    known |= {each.partition(".")[2]: each for each in profile.declared_keys} if profile else {}
    key = key.lower().replace("-", "_").removeprefix("smtp_")
    guesses = (key, f"{key}_file", _SYNONYMS.get(key), *get_close_matches(key, known, 1, 0.75))
    return next((_use(known[each], root) for each in guesses if each in known), "")


def _use(key: str, root: Path) -> str:
    if key.endswith("_file"):
        return f'use {key}, with the name of a file in {root / "secrets"}/, or "env:NAME"'
    return 'use security = "starttls" or "tls"' if key == "security" else f"use {key}"
