"""When a drill ends."""

from notify_drills.settling import DrillProgress, QuietTimer

DONE = DrillProgress(count=10, published=10, sent=9, archived=1, arrivals=11, left=0)


def quiet_needed(progress: DrillProgress) -> float:
    """Seconds of silence after which the drill ends."""
    now = 0.0
    settling = QuietTimer(clock=lambda: now)
    while not settling.over(progress):
        now += 0.5
        assert now < 1000
    return now


def test_it_ends_soon_when_everything_is_somewhere_and_the_queues_are_empty() -> None:
    assert quiet_needed(DONE) == 6


def test_it_waits_longer_for_what_is_missing() -> None:
    missing = DrillProgress(count=10, published=10, sent=8, archived=1, arrivals=9, left=0)
    assert quiet_needed(missing) == 20


def test_it_is_patient_while_messages_are_left_or_nobody_knows() -> None:
    """Longer than the 180 s after which RabbitMQ tries again to forward an expired message."""
    for left in (1, None):
        assert (
            quiet_needed(
                DrillProgress(count=10, published=10, sent=9, archived=1, arrivals=11, left=left)
            )
            == 200
        )


def test_activity_resets_the_idle_timer() -> None:
    now = 0.0
    settling = QuietTimer(clock=lambda: now)
    assert not settling.over(DrillProgress(count=10, published=10, sent=8, archived=1, left=0))
    now = 5.9
    assert not settling.over(DONE)
    now = 11.0
    assert not settling.over(DONE)
    now = 12.0
    assert settling.over(DONE)


def test_faults_go_on_until_nine_tenths_are_settled() -> None:
    assert not DrillProgress(count=100, published=100, sent=80, archived=9).enough_faults
    assert DrillProgress(count=100, published=100, sent=80, archived=10).enough_faults
    assert not DrillProgress(count=100, published=99, sent=90, archived=9).enough_faults
