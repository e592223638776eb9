"""The state of notifications in Redis: claims, outcomes, next steps and cancellations.

Start with ``ledger``. ``scripts`` has the Lua that makes each step atomic, and ``stream`` the
records that wait for the archiver. ``partitions`` says where an id's keys are: on the one Redis, or
on a shard of a cluster.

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
