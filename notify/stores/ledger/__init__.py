"""The ledger: the state of each notification in Redis, which keeps it from being sent twice.

It stores claims (a worker's exclusive right to send a notification), the outcome of each attempt,
the step that follows a failure, and cancellations. Start with the module ``ledger``. ``scripts``
has the Lua that makes each change atomic, and ``stream`` has the results that wait to be copied to
the SQL archive. ``partitions`` says where an id's keys are: on the main Redis, or on a shard of a
cluster.

Touches Redis, through ``notify.stores.redis``.
"""

from notify.stores.ledger.cancellations import BATCH, REPLAY, Cancellation
from notify.stores.ledger.claims import (
    Busy,
    Claim,
    Claimed,
    ClaimTerms,
    Conflict,
    Duplicate,
    Stale,
    Unpublished,
)
from notify.stores.ledger.corrections import NewGeneration, ReplayResult
from notify.stores.ledger.health import LedgerHealth
from notify.stores.ledger.ledger import Ledger
from notify.stores.ledger.records import HistoryEntry, LedgerEntry, NextStep, RecordSummary

__all__ = [
    "BATCH",
    "REPLAY",
    "Busy",
    "Cancellation",
    "Claim",
    "ClaimTerms",
    "Claimed",
    "Conflict",
    "Duplicate",
    "HistoryEntry",
    "Ledger",
    "LedgerEntry",
    "LedgerHealth",
    "NewGeneration",
    "NextStep",
    "RecordSummary",
    "ReplayResult",
    "Stale",
    "Unpublished",
]
