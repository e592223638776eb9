"""``notify schedule preview``: what somebody typed, told in words before it fires."""

from collections.abc import Callable

from tests.support.cli.running import Ran

DAILY = ("schedule", "preview", "--cron", "0 9 * * *", "--from", "2027-03-01T00:00:00Z", "-n", "1")


def test_an_offset_is_refused_and_its_zone_shows_what_it_is(offline: Callable[..., Ran]) -> None:
    refused = offline(*DAILY, "--zone", "GMT+8")
    assert refused.code == 2
    assert "zone: is an offset, not a time zone" in refused.err
    assert "Asia/Shanghai" in refused.err
    given = offline(*DAILY, "--zone", "Etc/GMT+8")
    assert given.code == 0
    assert "8 h behind UTC (UTC-08:00)" in given.out
    assert "2027-03-01 09:00:00-08:00" in given.out


def test_friday_the_thirteenth(offline: Callable[..., Ran]) -> None:
    shown = offline(
        *("schedule", "preview", "--cron", "0 9 13 * fri"),
        *("--from", "2027-03-06T00:00:00Z", "-n", "2"),
    )
    assert "either the day of the month or the weekday" in shown.out
    assert [line[:10] for line in shown.out.splitlines()[-2:]] == ["2027-03-12", "2027-03-13"]
    assert "either one matches" in " ".join(offline("schedule", "preview", "--help").out.split())
