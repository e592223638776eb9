"""Builds a profile for a test."""

from typing import Any

from notify.config.profiles import Profile

URL = "https://gateway.example/"


def profile(**changes: Any) -> Profile:
    values: dict[str, Any] = {
        "name": "ours",
        "title": "Ours",
        "source": "https://example.com/docs",
        "channels": ["sms", "webhook"],
        "request": {"url": URL, "json": {"text": "{text}"}},
    }
    return Profile.model_validate(values | changes)
