"""The rows of ``notify/stores/README.md``, and the keys that the source code can write."""

import re
from dataclasses import dataclass
from functools import cache

from tests.support.source_code import PACKAGE

PAGE = PACKAGE / "stores" / "README.md"
COLUMNS = ["Name", "Holds", "Owner", "Lifetime", "Restored by", "Personal data"]
FORMS = ["No", "Hash", "Masked", "Clear"]
"""The forms of personal data, from the least revealing."""

_PLACEHOLDERS = {
    "ACCOUNT": "[^:]+:[^:]+",
    "CHANNEL": "[a-z_]+",
    "HASH": "[^:]+",
    "PERSON": "[^:]+",
    "PRIORITY": "(?:urgent|normal|bulk)",
    "DELAY": r"\d+s",
    "NAME": "[^:].*",
}


@dataclass(frozen=True)
class Row:
    names: tuple[str, ...]
    owners: tuple[str, ...]
    lifetime: str
    personal: str

    @property
    def has_ttl(self):
        return self.lifetime.startswith("TTL")

    @property
    def form(self):
        return re.match(r"\w+", self.personal)[0]

    @property
    def outlasts_erasure(self):
        return re.search(r"\bstays?\b", self.personal) is not None


@cache
def rows(store):
    """The rows under the page's heading ``store``."""
    text = PAGE.read_text(encoding="utf-8").partition(f"\n## {store}\n")[2].partition("\n## ")[0]
    found = []
    for line in re.findall(r"(?m)^\| (.*) \|$", text):
        cells = line.split(" | ")
        assert len(cells) == len(COLUMNS), line
        if cells != COLUMNS:
            names, _, owners, lifetime, _, personal = cells
            names, owners = (tuple(re.findall("`([^`]+)`", each)) for each in (names, owners))
            found.append(Row(names, owners, lifetime, personal))
    return found


def names(store):
    return [name for row in rows(store) for name in row.names]


@cache
def _pattern(name):
    parts = re.split("([A-Z]+)", name)
    return re.compile(
        "".join(_PLACEHOLDERS.get(e, ".+") if e.isupper() else re.escape(e) for e in parts)
    )


def name_for(store, actual):
    """The page's name for a real key, table or queue, or None. The most specific one wins."""
    fitting = (each for each in names(store) if _pattern(each).fullmatch(actual))
    return max(fitting, key=lambda each: len(re.sub("[A-Z]", "", each)), default=None)


def row_for(store, actual):
    name = name_for(store, actual)
    return next((row for row in rows(store) if name in row.names), None)


def undocumented(expiring):
    """Returns the keys that have no row, or lack the TTL that their row promises.

    ``expiring`` says for each key, without the prefix, whether it has a TTL.
    """
    found = {key: row_for("Redis", key) for key in expiring}
    return [key for key, row in found.items() if not row or (row.has_ttl and not expiring[key])]


def family(name):
    """The words of a key before its first varying part, and for a provider's key the next word."""
    if name.startswith("a:ACCOUNT:"):
        return "a:" + name.split(":")[2]
    return re.match("[a-z0-9:-]*", name)[0].rstrip(":")


# The modules that put a variable directly after the prefix, and where its values are spelled out.
_INDIRECT = {
    "stores/ledger/admissions.py": [
        ("", r'(?:note, window = |append_once\(\s+)f"([a-z]+):', "web/")
    ],
    "stores/ledger/digest_scripts.py": [
        ("", r"'(digests?(?:-[a-z]+)?)'", "stores/ledger/digest_scripts.py")
    ],
    "stores/redis/process_notes.py": [
        ("", r'(?:prefix, name=|name: str = )"([a-z-]+)"', "stores/")
    ],
    # These only pass on keys that other modules spell out.
    "stores/directory/people.py": [],
    "stores/directory/tenant_search.py": [],
    "stores/ledger/cancellations.py": [],
    "stores/ledger/ledger.py": [],
    "stores/ledger/moving.py": [],
    "stores/ledger/partitions.py": [],
    "maintenance/recovery/lost_send_ats.py": [],
    # Their prefix is that of an id.
    "web/api/sending.py": [],
    "web/api/sequence_starts.py": [],
}
# Keys that are built on another key, which the patterns below do not follow.
_DERIVED = [
    ("a:", r'_keys\(\s*provider_ref,([^)]*)\)|name = (f"quota)', "stores/limits/limits.py"),
    ("addresses", r"index \.\. '(:[a-z]+)'", "stores/directory/addresses.py"),
    ("beat::", r"\.\. '(failures)'", "schedules/"),
    ("beat:", r'"(:[a-z0-9-]+)"', "stores/ledger/old_schedule_keys.py"),
    ("beat:", r'"(:[a-z-]+)"', "maintenance/upgrade/schedules.py"),
    ("consent", r"state \.\. '(:[a-z]+)'", "stores/losses/"),
    ("erasure:", r"\{self\._own\}([a-z]+)", "stores/directory/erasures.py"),
    ("", r'(?m)^[A-Z_]+: Final = "([a-z-]+):"$', "core/directory/changes.py"),
    ("test:", r"\{(?:self\._)?prefix\}:(note|probe)\b", "stores/ledger/admissions.py"),
]
_IN_PYTHON = re.compile(r'f"\{([\w.]*prefix)\}:(:?[a-z][a-z0-9:-]*|\{)')
_IN_LUA = re.compile(r"\b(?:prefix|site|ARGV\[\d\]) \.\. '(:?[a-z][a-z:-]*(?=')|:(?=' \.\.))")
# Starts of keys that are no family of their own.
_NOT_KEYS = {"b:webhook", "inbox-changes", "test", "erasure"}


@cache
def _sources():
    """The text of each module, with the values of constants in place of ``{NAME}``."""
    texts = {
        str(path.relative_to(PACKAGE)): path.read_text(encoding="utf-8")
        for path in PACKAGE.rglob("*.py")
    }
    constant = re.compile(r'(?m)^([A-Z_]+): Final = "([a-z:-]+)"$')
    shared = (
        "core/directory/changes.py",
        "stores/ledger/scripts.py",
        "stores/ledger/tombstones.py",
    )
    known = dict(constant.findall("".join(texts[each] for each in shared)))

    def with_values(text):
        values = known | dict(constant.findall(text))
        return re.sub(r"\{(?:scripts\.)?([A-Z_]+)\}", lambda m: values.get(m[1], m[0]), text)

    return {path: with_values(text) for path, text in texts.items()}


def _spelled_out(start, pattern, below):
    text = "".join(text for path, text in _sources().items() if path.startswith(below))
    found = ["".join(each) for each in re.findall(pattern, text)]
    if start == "a:":
        found = re.findall(r'"([a-z]+)', " ".join(found))
    assert found, f"{below} no longer has {pattern}"
    return {start + each for each in found}


@cache
def families_in_source():
    """The ``family`` of each key that the source code builds, in Python or in Lua."""
    found, indirect = set(), set()
    for path, text in _sources().items():
        of_schedules = "schedules" in path.split("/")[:-1]
        starts = _IN_PYTHON.findall(text)
        starts += [("prefix", each) for each in _IN_LUA.findall(text)]
        for prefix, start in starts:
            # The schedules' own prefix already ends with "beat:".
            is_beat = "schedules" in prefix or (of_schedules and "redis." not in prefix)
            if start in ("{", ":"):
                indirect.add(path)
            elif is_beat and not start.startswith("consent"):
                found.add(f"beat::{start.lstrip(':')}")
            else:
                found.add(start.lstrip(":"))
    assert indirect == {*_INDIRECT}, f"update _INDIRECT for {indirect ^ {*_INDIRECT}}"
    for each in (*_DERIVED, *(each for own in _INDIRECT.values() for each in own)):
        found |= _spelled_out(*each)
    return {each.rstrip(":") for each in found} - _NOT_KEYS
