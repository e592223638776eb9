"""What arrives, what the provider must bear, and who is told, in each case of ``cases.py``."""

from itertools import product
from typing import NamedTuple

import pytest

from tests.delivery.results.cases import BEGINS, CASES, HEALTHY, play

pytestmark = pytest.mark.redis

# traffic   a login code each minute, and perhaps a campaign
# standby   whether there is a second provider
# code      whether the vendor's response is in one of Notify's lists
# lost      at most so many notifications do not arrive. Six login codes expire in ten minutes.
# urgent    seconds within which the other urgent ones arrive; "normal" is the same for the rest
# requests  the least and the most requests to the troubled provider that deliver nothing
# page      the minute of the case in which the page begins, at the latest; "-" for none
# ticket    the same for the ticket
# then      "back": the alerts end with the case, and the provider gets its traffic back.
#           "stays": the ticket stays, and so does the standby if it has taken over the login codes,
#           because a probe could be lost. "route": only the ticket for the destination stays.
TABLE = """
case             traffic   standby  code      lost  urgent  normal  requests   page  ticket  then
outage           quiet     no       any       6     300     -       40-70      5     8       back
outage           campaign  no       any       6     300     700     10-35      3     6       back
outage           any       yes      any       0     1       15      8-20       -     8       back
timeouts         quiet     no       any       10    1       -       10-10      5     8       back
timeouts         campaign  no       any       22    300     700     10-22      3     6       back
timeouts         quiet     yes      any       3     1       -       3-3        -     8       stays
timeouts         campaign  yes      any       10    1       15      3-10       -     8       stays
account          quiet     no       any       6     300     -       40-60      5     8       back
account          campaign  no       any       6     300     720     40-90      3     6       back
account          any       yes      any       0     1       15      8-20       -     8       back
sender           quiet     no       any       6     300     -       40-60      5     8       back
sender           campaign  no       any       6     300     1300    1000-1400  3     6       back
sender           any       yes      any       0     1       15      8-20       -     8       back
country          quiet     no       listed    10    1       -       10-10      -     8       back
country          quiet     no       unlisted  6     300     -       40-60      -     8       back
country          campaign  no       listed    210   1       -       210-210    -     6       back
country          campaign  no       unlisted  6     300     1300    1000-1400  -     6       back
country          any       yes      any       0     1       15      8-20       -     8       back
rate_limit       quiet     no       listed    12    300     -       60-100     8     11      back
rate_limit       quiet     no       unlisted  6     300     -       40-60      5     8       back
rate_limit       campaign  no       listed    12    300     1100    60-200     8     11      back
rate_limit       campaign  no       unlisted  6     300     1300    1000-1400  3     6       back
rate_limit       any       yes      listed    0     1       15      10-25      -     11      back
rate_limit       any       yes      unlisted  0     1       15      8-20       -     8       back
receipts         quiet     no       listed    10    1       -       10-10      7     10      back
receipts         quiet     no       unlisted  25    1       -       25-25      22    25      back
receipts         campaign  no       listed    210   1       -       210-210    3     6       back
receipts         campaign  no       unlisted  225   1       -       225-225    3     6       back
receipts         quiet     yes      listed    5     1       -       5-5        -     10      stays
receipts         quiet     yes      unlisted  20    1       -       20-20      -     25      stays
receipts         campaign  yes      any       90    1       15      5-90       -     6       stays
milter           quiet     no       listed    6     300     -       40-70      5     8       back
milter           campaign  no       listed    6     300     700     10-35      3     6       back
milter           quiet     no       unlisted  22    300     -       100-160    8     11      back
milter           campaign  no       unlisted  22    300     2100    500-900    8     11      back
milter           any       yes      listed    0     1       15      8-20       -     8       back
milter           quiet     yes      unlisted  0     1       -       20-25      -     21      back
milter           campaign  yes      unlisted  0     1       25      20-225     -     21      back
mail_account     quiet     no       listed    6     300     -       40-60      5     8       back
mail_account     campaign  no       listed    6     300     1300    1000-1400  3     6       back
mail_account     quiet     no       unlisted  20    1       -       20-20      12    15      back
mail_account     campaign  no       unlisted  220   1       -       220-220    3     6       back
mail_account     any       yes      listed    0     1       15      8-20       -     8       back
mail_account     any       yes      unlisted  15    1       15      10-15      -     15      stays
poison           any       no       any       12    1       15      100-250    -     -       back
poison           any       yes      any       0     1       15      3-12       -     -       back
dirty_list       any       any      listed    60    1       15      60-60      -     -       back
dirty_list       any       no       unlisted  60    1       15      60-500     -     -       back
dirty_list       any       yes      unlisted  0     1       15      3-20       -     -       back
greylisting      quiet     no       any       0     1       660     20-20      -     -       back
greylisting      campaign  no       any       0     1       660     220-220    -     -       back
greylisting      any       yes      any       0     1       25      20-220     -     -       back
foreign_numbers  any       no       listed    50    1       15      50-50      -     6       route
foreign_numbers  any       no       unlisted  50    1       15      50-300     -     6       route
foreign_numbers  any       yes      any       0     1       15      3-12       -     6       route
full_mailboxes   quiet     any      any       25    1       -       150-210    -     6       back
full_mailboxes   campaign  any      any       25    1       15      150-210    -     -       back
blip             any       no       any       0     1       25      5-15       -     -       back
blip             any       yes      any       0     1       15      3-10       -     -       back
late_failures    quiet     any      any       1     1       -       1-1        -     -       back
late_failures    campaign  any      any       23    1       40      23-23      -     -       back
late_deliveries  quiet     any      any       1     1       -       1-1        -     -       back
late_deliveries  campaign  any      any       23    1       40      23-23      -     -       back
"""
CHOICES = (("quiet", "campaign"), ("no", "yes"), ("listed", "unlisted"))
PAGE, TICKET = ("page", "NotifyProviderDown/channel"), ("ticket", "NotifyProviderDown/failing")
# Alertmanager inhibits this page while the other one fires.
EFFECT = ("page", "NotifyWorkerPaused")


class Row(NamedTuple):
    case: str
    traffic: str
    standby: str
    code: str
    lost: str
    urgent: str
    normal: str
    requests: str
    page: str
    ticket: str
    then: str


def rows():
    for line in TABLE.strip().splitlines()[1:]:
        case, *cells = line.split()
        pairs = zip(cells, CHOICES, strict=False)
        for chosen in product(*(both if cell == "any" else [cell] for cell, both in pairs)):
            yield Row(case, *chosen, *cells[3:])


def test_the_table_has_each_combination_once_and_no_page_for_a_healthy_case():
    assert sorted(row[:4] for row in rows()) == sorted(product(CASES, *CHOICES))
    assert {row.page for row in rows() if row.case in HEALTHY} == {"-"}


@pytest.mark.parametrize("row", [*rows()], ids=lambda row: "-".join(row[:4]))
def test_scenario(row, start):
    case = CASES[row.case]
    site = start(case.channel, main="", **({"standby": ""} if row.standby == "yes" else {}))
    ended = play(site, case, listed=row.code == "listed", campaign=row.traffic == "campaign")

    requests = site.vendors.requests
    arrivals = [each for each in requests if each.arrived]
    assert len({each.id for each in arrivals}) == len(arrivals)
    assert len(site.submitted) - len(arrivals) <= int(row.lost)
    for each in arrivals:
        limit = row._asdict()[site.submitted[each.id].priority]
        assert each.at - site.submitted_at[each.id] <= int(limit), each
    least, most = map(int, row.requests.split("-"))
    assert least <= sum(not each.arrived for each in requests) <= most
    last_code = [each for each in arrivals if each.id.startswith("code")][-1]
    assert last_code.provider == ("standby" if row.then == "stays" else "main")

    alerts = site.alerts()
    pages = {each for each in alerts if each[0] == "page"}
    assert pages - {EFFECT} == ({PAGE} if row.page != "-" else set())
    assert alerts.get(EFFECT, set()) <= alerts.get(PAGE, set())
    assert (TICKET in alerts) == (row.ticket != "-")
    for alert, latest in ((PAGE, row.page), (TICKET, row.ticket)):
        if minutes := alerts.get(alert):
            last = ended if alert == PAGE or row.then == "back" else int(site.elapsed // 60)
            assert BEGINS // 60 + 2 <= min(minutes) <= BEGINS // 60 + int(latest)
            assert minutes == set(range(min(minutes), last + 1))
