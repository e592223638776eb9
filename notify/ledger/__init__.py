"""What Redis knows of notifications: claims, outcomes, next steps, and consent.

``ledger`` has the steps of a delivery, and ``scripts`` the Lua that makes each of them atomic.
``stream`` has the records that wait there until the archiver takes them. ``consent`` has people and
the suppression list. ``partitions`` says where an id's keys are: on the one Redis, or on a shard of
a ``cluster``.

``limits`` and ``schedules`` use ``connection`` for their own keys.

Touches Redis, its sentinels and its cluster, through redis-py.
"""

from notify.ledger.cancellations import BATCH, REPLAY, Cancellation
from notify.ledger.connection import Command, SharedRedis
from notify.ledger.health import LedgerHealth
from notify.ledger.ledger import (
    Busy,
    Claim,
    Claimed,
    ClaimTerms,
    Conflict,
    Duplicate,
    Ledger,
    NewGeneration,
    ReplayResult,
    Stale,
    Unpublished,
)
from notify.ledger.records import AttemptRecord, NextStep, Record, RecordSummary

__all__ = [
    "BATCH",
    "REPLAY",
    "AttemptRecord",
    "Busy",
    "Cancellation",
    "Claim",
    "ClaimTerms",
    "Claimed",
    "Command",
    "Conflict",
    "Duplicate",
    "Ledger",
    "LedgerHealth",
    "NewGeneration",
    "NextStep",
    "Record",
    "RecordSummary",
    "ReplayResult",
    "SharedRedis",
    "Stale",
    "Unpublished",
]
