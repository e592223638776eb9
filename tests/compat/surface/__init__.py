"""The public surface as data, and what a later version has lost of it.

A surface maps each thing (a function, an option, a route) to a set of facts about it. A later
version must keep every thing and every fact. Three kinds of fact are special:

- ``requires X`` may disappear, but must not be added to a thing that existed before;
- ``value X`` also holds where ``any value`` does;
- ``keyword X`` also holds where ``any keyword`` does.
"""

import json
from collections import defaultdict
from pathlib import Path

FOLDER = Path(__file__).parent


def collect(pairs):
    """Builds a surface from (thing, fact) pairs. A fact of None only says that the thing exists."""
    surface = defaultdict(set)
    for thing, fact in pairs:
        surface[thing] |= {fact} - {None}
    return dict(surface)


def losses(old, new):
    """One line for each thing or fact of ``old`` that a program can no longer rely on."""
    found = []
    for thing, facts in old.items():
        if thing not in new:
            found.append(thing)
            continue
        found += [f"{thing}: {fact}" for fact in facts if not _holds(fact, new[thing])]
        found += [f"{thing}: now {fact}" for fact in new[thing] - facts if _is_demand(fact)]
    return sorted(found)


def _is_demand(fact):
    return fact.startswith("requires ")


def _holds(fact, facts):
    return fact in facts or _is_demand(fact) or f"any {fact.partition(' ')[0]}" in facts


def read(name):
    stored = json.loads((FOLDER / f"{name}.json").read_text(encoding="utf-8"))
    return {thing: set(facts) for thing, facts in stored.items()}


def write(name, surface):
    """Writes one line for each thing, so that two snapshots can be compared with diff."""
    lines = [
        f"{json.dumps(thing)}: {json.dumps(sorted(surface[thing]))}" for thing in sorted(surface)
    ]
    (FOLDER / f"{name}.json").write_text("{\n" + ",\n".join(lines) + "\n}\n", encoding="utf-8")
