"""Schema 8 has the tables of schema 2, and a number that no earlier release has used.

Release 0.1 numbered its schemas from 1 to 7, and 0.2 began again at 1. From here on, a
higher number always means a newer schema.
"""

revision = "8"
down_revision = "2"


def upgrade() -> None:
    """Only the number changes."""
