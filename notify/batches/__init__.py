"""Many notifications at once, as a batch: resumable, paced, with an outcome for each row.

``engine`` runs every batch, and ``store`` keeps its progress. The rows come from a
``recipient_file`` (whose ``columns`` become notifications), from a program (``publishing``), or
from dead letters (``replay``, by the ``replay_rules``, one ``replay_window`` at a time; urgent
ones at the ``replay_pace``). ``preview`` checks rows before they are published; ``outcomes`` finds
out what became of them.

Touches the archive's database (SQLAlchemy), RabbitMQ and Redis through their packages,
recipient files, temporary files, and /proc to see whether a batch's process is alive.
"""

from notify.batches.batch import Batch, Row, check_name
from notify.batches.engine import Options
from notify.batches.publishing import open_batches, run_batch

__all__ = ["Batch", "Options", "Row", "check_name", "open_batches", "run_batch"]
