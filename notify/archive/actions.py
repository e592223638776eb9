"""Who did what: the console's actions, together with what commands record in the archive."""

from datetime import UTC, datetime

from sqlalchemy import insert

from notify.archive.database import Database
from notify.archive.letters import clean, micros
from notify.archive.schema import ACTIONS


def note_action(archive: Database, actor: str, action: str, subject: str, detail: str) -> None:
    """Record what somebody is about to do. Raises ``StoreUnavailable``."""
    texts = {"actor": actor, "action": action, "subject": subject, "detail": detail}
    values = {name: clean(text, 500) for name, text in texts.items()}
    with archive.writing() as connection:
        connection.execute(insert(ACTIONS).values(at=micros(datetime.now(UTC)), **values))
