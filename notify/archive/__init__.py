"""The archive: dead letters and their replays in an SQL database."""

from notify.archive.erasing import Erasure, Mention, People
from notify.archive.letters import ArchivedLetter
from notify.archive.migrations import NEWEST as SCHEMA
from notify.archive.search import COUNTABLE, LABEL, SPANS, Filter
from notify.archive.store import Purge, Reveal, Store

__all__ = [
    "COUNTABLE",
    "LABEL",
    "SCHEMA",
    "SPANS",
    "ArchivedLetter",
    "Erasure",
    "Filter",
    "Mention",
    "People",
    "Purge",
    "Reveal",
    "Store",
]
