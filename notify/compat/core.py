"""An earlier reading that stored data relies on: people's ids in 0.3."""

import re
from typing import Final

from notify.core.recipient_syntax import trim

_PERSON_ID: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.:@|+=~-]{0,127}")


def is_earlier_person_id(text: str) -> bool:
    return _PERSON_ID.fullmatch(text) is not None


def without_padding(id: str) -> str:
    """Removes the white space around an id that 0.3 accepted with it as a recipient.

    No person has the padded text as their id. Any other text is returned as it is.
    """
    bare = trim(id)
    return bare if bare != id and is_earlier_person_id(bare) else id
