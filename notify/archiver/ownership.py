"""Decides whether an archiver process may begin to work with its archive (its SQL database).

A site's Redis belongs to exactly one archive, whose identity it stores. An archiver with another
archive, such as a second host's own SQLite file, would take a share of the site's records, and
could conclude that Redis has lost data. Each archiver therefore keeps renewing a note in Redis that
names its archive, and a starting archiver compares these notes with its own.

The functions here do no I/O. The module ``standing`` gathers their input, and acts on their
verdict.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import ClassVar, Final

from notify.core.storage.archive_meta import LAST_CHANGE, WAITED_FOR
from notify.stores.losses.archive_identity import has_history
from notify.stores.losses.archivers import LIVE_FOR, ArchiverNote, ArchiverRoll

ADVICE: Final = "give every host the same archive.url (notify runbook hosts-disagree)"


@dataclass(frozen=True, kw_only=True, slots=True)
class AdmissionFacts:
    """What a starting archiver knows. ``own`` is its note, and ``roll`` has all notes in Redis."""

    own: ArchiverNote
    meta: Mapping[str, int]
    """The rows of its archive's table ``meta``."""
    roll: ArchiverRoll
    first: Sequence[ArchiverNote]
    """The notes at the first check. A note that differs from these has been renewed since."""
    looked_for: float
    """The seconds since that first check."""
    has_seen_outage: bool = False
    """Whether Redis was unavailable meanwhile, so that other archivers' notes may have expired."""
    position: int = 0
    """How far an archive has copied the change log (of people and so on), according to Redis.

    It matters only if Redis names no archive.
    """
    has_lost: bool = False
    """Whether a loss of data is noted in Redis. It matters only if Redis names no archive."""


@dataclass(frozen=True, slots=True)
class MayWork:
    """The archiver may work, because Redis belongs to no other archive."""

    reason: ClassVar[str] = ""


@dataclass(frozen=True, slots=True)
class KeepLooking:
    """Check again in a few seconds, because another archiver may be alive or starting."""

    reason: ClassVar[str] = "looking for an archiver that uses another archive"


@dataclass(frozen=True, slots=True)
class NeedsRedis:
    """The archiver must wait, because only Redis can confirm that a new archive is the site's."""

    reason: ClassVar[str] = (
        "Redis is unavailable, and must confirm that this new archive is the site's"
    )


@dataclass(frozen=True, kw_only=True, slots=True)
class OtherArchive:
    """The archiver must wait, because Redis belongs to another archive.

    ``rivals`` are the archivers that use the other archive. If there are none, the verdict rests on
    an earlier conflict, which is stored in this archive.
    """

    rivals: tuple[ArchiverNote, ...] = ()
    remember: int | None = None
    """The other archive's identity, if the conflict has yet to be stored in this archive."""

    @property
    def reason(self) -> str:
        if self.rivals:
            rival = self.rivals[0].process
            return f"Redis belongs to another archive, which the {rival} uses; {ADVICE}"
        cause = "Redis was in use with another archive, whose archiver is not running now"
        choice = "if this archive is the site's, run notify recover --yes"
        return f"{cause}; {choice}; otherwise start that archiver, and {ADVICE}"


AdmissionVerdict = MayWork | KeepLooking | NeedsRedis | OtherArchive


def judge_admission(facts: AdmissionFacts) -> AdmissionVerdict:
    """Decides whether the archiver may work, must wait, or must check again."""
    # An archive has an identity, a random number that its copies and backups share, and a location,
    # which stands for its file or database. A rival is a working archiver at another location. If
    # Redis already belongs to this archive, only one with a copy of it is a rival.
    own, meta, roll = facts.own, facts.meta, facts.roll
    rivals = tuple(roll.rivals(own.identity, own.location))
    # A note may be left by a dead archiver. Only a renewal shows that the rival is running.
    live = [each for each in rivals if each not in facts.first]
    # A conflict is stored in the archive's row ``WAITED_FOR``, as the other archive's identity.
    if live and WAITED_FOR not in meta:
        return OtherArchive(rivals=rivals, remember=live[0].identity)
    # A stored conflict outlasts the rival: ``needs_recover`` stays true until ``notify recover``
    # has run, or Redis belongs to this archive.
    if live or roll.needs_recover(meta, own.location):
        return OtherArchive(rivals=rivals)
    # A note expires ``LIVE_FOR`` seconds after its last renewal. Wait until a rival's note is
    # renewed or has expired, and give an expected archiver that long to appear.
    if rivals or (facts.looked_for < LIVE_FOR and _expects_other(facts)):
        return KeepLooking()
    return MayWork()


def judge_without_redis(meta: Mapping[str, int]) -> AdmissionVerdict:
    """Decides while Redis is down.

    An archiver may work if its archive has been used before and has no stored conflict, because
    archiving dead letters (undeliverable messages) needs no Redis.
    """
    if WAITED_FOR in meta:
        return OtherArchive()
    return MayWork() if has_history(meta) else NeedsRedis()


def _expects_other(facts: AdmissionFacts) -> bool:
    """Whether Redis shows signs of an archive elsewhere, whose archiver may be starting too."""
    # ``roll.identity`` and ``roll.location`` are those of the archive that Redis belongs to.
    own, roll = facts.own, facts.roll
    if roll.location == own.location:
        return False
    # Redis belongs to an archive at another location. If its identity is ours, the archive has
    # probably just been moved. But the original may still be in use if its archiver has left an
    # expired note instead of stopping cleanly (``has_silent``), or if an outage of Redis kept it
    # from renewing the note.
    if roll.identity is not None:
        return roll.identity != own.identity or roll.has_silent or facts.has_seen_outage
    # Redis names no archive. It has used another one if it knows of more archived changes than this
    # archive has, or if it waits for a restore that this unused archive cannot provide.
    is_behind = facts.meta[LAST_CHANGE] < facts.position
    return is_behind or (facts.has_lost and not has_history(facts.meta))
