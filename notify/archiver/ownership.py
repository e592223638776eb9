"""Decides whether an archiver may begin to work. Pure; ``standing`` gathers the facts and acts.

Redis belongs to one archive. An archiver with another one, such as a second host's own SQLite file,
would take a share of the site's records, and could mistake Redis's data for a loss.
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
    """What an archiver knows when it asks to work."""

    own: ArchiverNote
    meta: Mapping[str, int]
    """The rows of its archive's table ``meta``."""
    roll: ArchiverRoll
    first: Sequence[ArchiverNote]
    """The notes at its first look. One that differs from these has been renewed since."""
    looked_for: float
    """The seconds since that first look."""
    has_seen_outage: bool = False
    """Whether Redis was unavailable meanwhile, so that other archivers' notes may have expired."""
    position: int = 0
    """The last archived change that Redis has. It matters only if Redis names no archive."""
    has_lost: bool = False
    """Whether a loss of data is noted in Redis. It matters only if Redis names no archive."""


@dataclass(frozen=True, slots=True)
class MayWork:
    """No other archive has a claim to Redis."""

    reason: ClassVar[str] = ""


@dataclass(frozen=True, slots=True)
class KeepLooking:
    """Another archiver may be alive or starting. Some seconds will show that."""

    reason: ClassVar[str] = "looking for an archiver that uses another archive"


@dataclass(frozen=True, slots=True)
class NeedsRedis:
    """The archive is new, and nothing shows that it is the site's."""

    reason: ClassVar[str] = (
        "Redis is unavailable, and must confirm that this new archive is the site's"
    )


@dataclass(frozen=True, kw_only=True, slots=True)
class OtherArchive:
    """Redis belongs to another archive. Without ``rivals``, an archiver has found that earlier."""

    rivals: tuple[ArchiverNote, ...] = ()
    remember: int | None = None
    """That archive's identity, if this one has yet to store that its archiver has waited."""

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
    own, meta, roll = facts.own, facts.meta, facts.roll
    rivals = tuple(roll.rivals(own.identity, own.location))
    live = [each for each in rivals if each not in facts.first]  # Only a renewal proves life.
    if live and WAITED_FOR not in meta:
        return OtherArchive(rivals=rivals, remember=live[0].identity)
    if live or roll.needs_recover(meta, own.location):
        return OtherArchive(rivals=rivals)
    if rivals or (facts.looked_for < LIVE_FOR and _expects_other(facts)):
        return KeepLooking()
    return MayWork()


def judge_without_redis(meta: Mapping[str, int]) -> AdmissionVerdict:
    """Decides while Redis is down. Dead letters do not need it, so a known archive takes them."""
    if WAITED_FOR in meta:
        return OtherArchive()
    return MayWork() if has_history(meta) else NeedsRedis()


def _expects_other(facts: AdmissionFacts) -> bool:
    """Whether Redis shows signs of an archive elsewhere, whose archiver may be starting too."""
    own, roll = facts.own, facts.roll
    if roll.location == own.location:
        return False
    if roll.identity is not None:
        return roll.identity != own.identity or roll.has_silent or facts.has_seen_outage
    is_behind = facts.meta[LAST_CHANGE] < facts.position
    return is_behind or (facts.has_lost and not has_history(facts.meta))
