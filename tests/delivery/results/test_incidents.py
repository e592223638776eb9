"""What arrives and who is told in each history of ``incidents.py``, with concurrent sends."""

from collections import namedtuple

import pytest

from tests.delivery.results import incidents

pytestmark = pytest.mark.redis

# site     "alone", or with a "standby". "second" also has second tries.
# lost     at most so many of the watched messages do not arrive
# within   the seconds within which the others arrive
# main     the least and the most of them that the provider "main" is asked to send
# alert    the most severe alert about a provider: "page", "ticket", or "-" for none
TABLE = """
incident                  channel   site     lost  within  main     alert
stale_and_country         sms       standby  0     1       2-2      ticket
stale_and_country_normal  sms       standby  0     1       2-2      -
stale_and_429             sms       standby  0     15      1-7      -
stale_and_429             sms       second   0     1       1-7      -
stale_and_pause           sms       standby  0     1       1-1      -
stale_and_deadline        sms       standby  0     1       1-1      -
one_person                sms       standby  0     1       2-2      -
open_breaker              sms       standby  0     1       0-0      ticket
mixed_failures            sms       standby  0     1       0-0      ticket
no_greeting               email     standby  0     31      3-3      ticket
handsets_blamed           sms       standby  21    1       20-21    ticket
handsets_blamed           sms       alone    45    1       45-45    page
handsets_blamed_rarely    sms       standby  21    1       20-21    ticket
everybody_asks_again      sms       standby  63    1       20-63    ticket
never_delivered           sms       standby  28    1       20-28    ticket
disabled_sender           whatsapp  standby  6     1       5-6      ticket
silent                    sms       standby  28    1       20-28    ticket
silent                    sms       alone    66    1       66-66    page
silent_and_busy           sms       standby  220   1       200-220  ticket
silent_after_restart      sms       standby  28    1       20-28    ticket
blocked_country           sms       alone    3     1       3-3      ticket
unreachable_numbers       sms       alone    3     1       3-3      -
dead_numbers              sms       alone    0     1       3-3      -
no_deliveries             sms       alone    0     1       40-40    -
no_deliveries             sms       standby  0     1       40-40    -
route_without_deliveries  sms       standby  0     1       50-50    -
slow_receipts             sms       standby  0     1       100-100  -
api_down                  sms       standby  0     1       115-115  -
archiver_down             sms       standby  0     1       115-115  -
renamed                   sms       alone    3     1       3-3      ticket
new_and_refusing          sms       alone    21    1       21-21    page
new_account               sms       standby  0     1       3-3      -
"""
HEAD, *LINES = (line.split() for line in TABLE.strip().splitlines())
ROWS = [*map(namedtuple("Row", HEAD)._make, LINES)]


@pytest.mark.parametrize("row", ROWS, ids=lambda row: f"{row.incident}-{row.site}")
def test_incident(row, start):
    providers = {"main": ""} if row.site == "alone" else {"main": "", "standby": ""}
    site = start(row.channel, concurrent=True, second_try=row.site == "second", **providers)
    getattr(incidents, row.incident)(site)
    site.run(480)

    watched = {id for id in site.submitted if id.startswith("watched")}
    requests = [each for each in site.vendors.requests if each.id in watched]
    arrivals = [each for each in requests if each.arrived]
    assert len({each.id for each in arrivals}) == len(arrivals)
    assert len(watched) - len(arrivals) <= int(row.lost)
    for each in arrivals:
        assert each.at - site.submitted_at[each.id] <= int(row.within), each
    least, most = map(int, row.main.split("-"))
    assert least <= len({each.id for each in requests if each.provider == "main"}) <= most
    severities = {severity for severity, name in site.alerts() if "ProviderDown" in name}
    assert min(severities, default="-") == row.alert
