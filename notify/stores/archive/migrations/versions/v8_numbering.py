"""Migration to schema 8, which has the tables of schema 2 under a number that was never used.

Release 0.1 numbered its schemas from 1 to 7, and 0.2 began again at 1. From here on, a higher
number always means a newer schema.
"""

revision = "8"
down_revision = "2"


def upgrade() -> None:
    """Only the number changes."""
