"""Any sequence of steps on one id: never two senders, and nothing that is decided is undone."""

from collections.abc import Iterator
from contextlib import closing
from typing import Any
from uuid import uuid4

import pytest
import redis
from hypothesis import HealthCheck, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule, run_state_machine_as_test

from notify.stores.ledger import Claimed, Duplicate, Ledger, LedgerEntry, Stale, Unpublished
from notify.stores.redis.connection import SharedRedis
from tests.support.redis.ledger_driver import ID, STEPS, LedgerDriver

pytestmark = [pytest.mark.redis, pytest.mark.essential]

generations = st.integers(1, 3)
attempts = st.integers(1, 4)


@pytest.fixture
def shared(redis_url: str) -> Iterator[SharedRedis]:
    with closing(SharedRedis(redis_url, 5)) as opened:
        yield opened


class Steps(RuleBasedStateMachine):
    """Everybody who may touch a record does so in any order, late and more than once."""

    def __init__(self, shared: SharedRedis, raw: redis.Redis) -> None:
        super().__init__()
        # A prefix for each run, over one connection.
        prefix = f"s{uuid4().hex}"
        self.driver = LedgerDriver(Ledger(shared, prefix=prefix), raw, prefix)
        self.driver.ledger.mark()
        self.claims: list[Claimed] = []
        self.delivered: Claimed | None = None
        self.before: LedgerEntry | None = None
        self.owners = 0

    def holder(self) -> str | None:
        """Who may be sending now."""
        record: dict[str, Any] = {}
        if self.driver.raw.type(self.driver.key) == "hash":
            record = self.driver.dump()
        live = record.get("s") == "sending" and int(record["l"]) > 1000
        return record["o"] if live else None

    @rule(generation=generations, attempt=attempts, resend=st.booleans())
    def claim(self, generation: int, attempt: int, resend: bool) -> None:
        holder, known = self.holder(), self.driver.ledger.record(ID)
        self.owners += 1
        answer = self.driver.claim(generation, attempt, f"o{self.owners}", resend=resend)
        if isinstance(answer, Claimed):
            assert holder is None
            assert self.delivered is None
            assert known is None or answer.generation >= known.generation
            self.claims.append(answer)
        elif isinstance(answer, Duplicate):
            assert self.delivered
        elif isinstance(answer, Stale):
            assert known
            assert not known.unpublished
        elif isinstance(answer, Unpublished):
            assert known
            assert known.unpublished or known.state == "sending"
            if known.unpublished:
                assert answer.step == known.step

    @rule(data=st.data(), state=st.sampled_from(["sent", *STEPS]))
    def record(self, data: st.DataObject, state: str) -> None:
        if not self.claims:
            return
        claim = data.draw(st.sampled_from(self.claims))
        known = self.driver.ledger.record(ID)
        done = self.driver.record(claim, state)
        assert known
        same = (known.generation, known.attempt) == (claim.generation, claim.attempt)
        if done:
            assert same
            assert known.state in ("sending", state)
        if done and state == "sent":
            assert self.delivered in (None, claim)
            self.delivered = claim

    @rule(data=st.data(), provider=st.sampled_from(["second", "third"]))
    def fail_over(self, data: st.DataObject, provider: str) -> None:
        if not self.claims:
            return
        claim = data.draw(st.sampled_from(self.claims))
        known = self.driver.ledger.record(ID)
        done = self.driver.fail_over(claim, provider)
        if done:
            assert known
            assert known.state == "sending"
            assert (known.generation, known.attempt) == (claim.generation, claim.attempt)

    @rule(data=st.data())
    def release(self, data: st.DataObject) -> None:
        if self.claims:
            # Its owner will not send any more.
            self.driver.ledger.release(ID, self.claims.pop(-1))

    @rule(generation=generations, attempt=attempts)
    def clear(self, generation: int, attempt: int) -> None:
        known = self.driver.ledger.record(ID)
        self.driver.ledger.mark_published(ID, generation, attempt)
        now = self.driver.ledger.record(ID)
        if known and now and known.unpublished and not now.unpublished:
            assert (generation, attempt) == (known.generation, known.attempt)

    @rule(generation=generations)
    def replay(self, generation: int) -> None:
        holder, known = self.holder(), self.driver.ledger.record(ID)
        answer = self.driver.replay(generation)
        if answer == "ok":
            assert holder is None
            assert self.delivered is None
            assert known is None or known.generation <= generation
        assert (answer == "sent") == (self.delivered is not None)

    @rule()
    def expire(self) -> None:
        if self.holder():
            self.driver.expire()

    @invariant()
    def nothing_is_undone(self) -> None:
        before, now = self.before, self.driver.ledger.record(ID)
        self.before = now
        if before is None:
            return
        assert now
        assert now.generation >= before.generation
        if before.state == "sent":
            assert now == before
        if before.generation == now.generation:
            assert now.attempt >= before.attempt
            assert now.state == "sent" or len(now.attempts) >= len(before.attempts)
        assert self.driver.raw.pttl(self.driver.key) > 0


def test_any_sequence_of_steps(shared: SharedRedis, raw: redis.Redis) -> None:
    run_state_machine_as_test(
        lambda: Steps(shared, raw),  # type: ignore[arg-type]
        settings=settings(
            max_examples=80,
            stateful_step_count=30,
            deadline=None,
            suppress_health_check=list(HealthCheck),
        ),
    )
