"""Alert, runbook, check, reason and metric: none is without its partner."""

import re
from pathlib import Path

import pytest

from notify.core.outcomes import Reason
from notify.maintenance.doctor.checks import ALL_CHECKS, Check
from notify.operations.runbooks import find_runbook, sections_by_name
from notify.providers.explanations import explain
from tests.support.manual import ALL, INDEX, links
from tests.support.monitoring.documented_metrics import metrics
from tests.support.monitoring.promtool import RULES, alerts_of

ALERTS = alerts_of(RULES.read_text(encoding="utf-8"))
PARTS = ("Impact", "Diagnosis", "Mitigation", "Verify")
_METRIC = re.compile(r"\bnotify_[a-z0-9_]+")


@pytest.mark.parametrize("alert", sorted(ALERTS))
def test_each_alert_leads_to_a_section_that_says_what_to_do(alert: str) -> None:
    (runbook,) = set(ALERTS[alert])
    path = find_runbook(alert)
    assert path.name == runbook
    if alert == "NotifyInhibitor":  # It reaches nobody.
        return
    sections = path.read_text(encoding="utf-8").split("\n## ")
    by_anchor = {each.partition("\n")[0].lower().replace(" ", "-"): each for each in sections}
    section = by_anchor[sections_by_name(path)[alert]]
    assert [part for part in PARTS if f"\n**{part}.**" not in section] == []


@pytest.mark.parametrize("check", ALL_CHECKS, ids=lambda check: check.name)
def test_each_check_leads_to_a_section_of_its_runbook(check: Check) -> None:
    path = find_runbook(check.name)
    assert path.stem == check.runbook
    assert check.name in sections_by_name(path)


@pytest.mark.parametrize("reason", list(Reason))
def test_each_reason_has_a_row_in_its_runbook(reason: Reason) -> None:
    path = find_runbook(reason)
    assert path.stem == explain(reason).runbook
    assert re.search(rf"^\| [^|]*`{reason}`", path.read_text(encoding="utf-8"), re.MULTILINE)


def test_no_runbook_covers_an_alert_or_check_that_is_gone_or_that_another_covers() -> None:
    covered = [name for path in ALL for name in sections_by_name(path)]
    assert sorted(covered) == sorted([*ALERTS, *(check.name for check in ALL_CHECKS)])


def test_each_runbook_can_be_reached_from_the_index() -> None:
    assert links(INDEX) == {path.name for path in ALL} - {INDEX.name}


@pytest.mark.parametrize("runbook", ALL, ids=lambda path: path.stem)
def test_each_metric_exists(runbook: Path) -> None:
    for line in runbook.read_text(encoding="utf-8").splitlines():
        text = line.removeprefix("from notify_client import ").replace("manage.py notify_relay", "")
        for name in _METRIC.findall(text):
            sought = "| grep" in line and any(each.startswith(name) for each in metrics())
            assert name in metrics() or sought, name
