"""Gives a deployment the settings of ``[links]``."""

from pathlib import Path

LINKS_URL = "https://notify.example.com/p"


def links_environ(directory: Path, url: str = LINKS_URL) -> dict[str, str]:
    """Writes a secret into ``directory``, and returns the variables that switch links on."""
    secret = directory / "links-secret"
    secret.write_text("a secret for the links in tests, and nothing else")
    return {"NOTIFY_LINKS_URL": url, "NOTIFY_LINKS_SECRET_FILE": str(secret)}
