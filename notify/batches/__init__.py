"""Many notifications at once, as a batch: resumable, paced, with an outcome for each row.

``engine`` runs every batch, and ``store`` keeps its progress. The rows come from a
``recipient_file`` (whose ``columns`` become notifications), from a program (``publishing``), or
from dead letters (``replay``, by the ``replay_rules``, one ``replay_window`` at a time; urgent
ones at the ``replay_pace``). ``preview`` checks rows before they are published, and
``checked_rows`` keeps them meanwhile. ``outcomes`` finds out what became of them.

Touches the archive's database (SQLAlchemy), RabbitMQ and Redis through their packages,
recipient files, temporary files, and /proc to see whether a batch's process is alive.
"""

from typing import TYPE_CHECKING, Final

from notify.batches.batch import Batch, Row, check_name
from notify.core.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from notify.batches.engine import Options
    from notify.batches.publishing import open_batches, run_batch

__all__ = ["Batch", "Options", "Row", "check_name", "open_batches", "run_batch"]

# Imported when first used, so that reading a file does not load SQLAlchemy.
_HOMES: Final = {
    "Options": "notify.batches.engine",
    "open_batches": "notify.batches.publishing",
    "run_batch": "notify.batches.publishing",
}

if not TYPE_CHECKING:
    __getattr__ = lazy_exports(__name__, _HOMES)
