"""A cron range wraps around as in Celery's ``crontab``."""

from itertools import permutations

import pytest
from celery.schedules import crontab
from cronsim import CronSim

from notify.config.cron import NAIVE, cron_text

FIELDS = [
    ("minute", "minutes", (0, 1, 10, 45, 58, 59)),
    ("hour", "hours", (0, 1, 6, 21, 22, 23)),
    ("day_of_month", "days", (1, 2, 5, 28, 30, 31)),
    ("month_of_year", "months", (1, 2, 11, 12, "mar", "oct")),
    ("day_of_week", "weekdays", (0, 1, 2, 4, 6, "wed", "fri")),
]


@pytest.mark.parametrize("rest", ["", "/2", "/3", "/5", ",3"])
@pytest.mark.parametrize("index", range(5))
def test_every_range_has_the_values_that_celery_gives_it(index, rest):
    theirs, ours, ends = FIELDS[index]
    for start, stop in permutations(ends, 2):
        fields = ["*"] * 5
        fields[index] = span = f"{start}-{stop}{rest}"
        found = getattr(CronSim(cron_text(" ".join(fields)), NAIVE), ours)
        assert found == getattr(crontab(**{theirs: span}), theirs), span


def test_sunday_may_begin_a_range_as_seven():
    assert cron_text("0 9 * * 7-2") == "0 9 * * 0,1,2"


@pytest.mark.parametrize(
    "expression", ["60-5 * * * *", "0 24-2 * * *", "0 22-2/0 * * *", "0 0 28-0 * *", "0 0 * * 8-1"]
)
def test_a_range_with_an_impossible_end_is_refused(expression):
    with pytest.raises(ValueError, match="' is no "):
        cron_text(expression)
