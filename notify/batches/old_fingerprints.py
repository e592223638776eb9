"""The fingerprints that release 0.1 gave to a file of recipients.

A batch without a name is named after its fingerprint, and its rows get their ids from that name.
So a file that was sent before the upgrade is recognised only by its old fingerprint.
"""

import hashlib
import json
from collections.abc import Mapping


def earlier_fingerprints(
    content: str, encoding: str, defaults: Mapping[str, str], template: Mapping[str, str]
) -> list[str]:
    """``content`` is the file's SHA-256, and ``template`` has the texts of the template's files."""
    given = {name: value for name, value in defaults.items() if value}
    # A schedule's priority was a default of its rows only if somebody had set it.
    implied = {
        name: value for name, value in given.items() if (name, value) != ("priority", "normal")
    }
    version = _template_version(template) if template else ""
    return [
        _fingerprint(content, {"encoding": encoding, "defaults": each, "version": version})
        for each in ([given] if implied == given else [given, implied])
    ]


def _fingerprint(content: str, options: Mapping[str, object]) -> str:
    given = {name: value for name, value in options.items() if value}
    text = json.dumps([content, given], sort_keys=True)
    return hashlib.sha256(text.encode()).hexdigest() if given else content


def _template_version(texts: Mapping[str, str]) -> str:
    hashed = hashlib.sha256()
    for name, text in sorted(texts.items()):
        for part in (name.encode(), text.encode()):
            hashed.update(len(part).to_bytes(8, "big") + part)
    return hashed.hexdigest()[:12]
