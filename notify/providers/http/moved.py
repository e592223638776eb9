"""Reads the new id of a recipient from a refusal, as for a Telegram group. Pure."""

from notify.config.profiles import OF_RECIPIENT, ResponseSpec
from notify.core.text.untrusted_json import read_json
from notify.providers.http.answers import PROVIDER_ID, find
from notify.providers.http.client import Response


def moved_recipient(response: Response, answers: ResponseSpec) -> dict[str, str]:
    """Returns the new values of placeholders such as ``{recipient.chat_id}``, if there are any."""
    try:
        body = read_json(response.body) if answers.moved else None
    except ValueError:
        return {}
    found = {name: find(body, path) for name, path in answers.moved.items()}
    return {
        f"{OF_RECIPIENT}{name}": str(value)
        for name, value in found.items()
        if type(value) in (str, int) and PROVIDER_ID.fullmatch(str(value))
    }
