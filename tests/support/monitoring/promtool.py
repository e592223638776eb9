"""Prometheus's own programs, and what they say about the rules that are shipped."""

import json
import os
import re
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from tests.support.monitoring.alert_cases import Case

ROOT = Path(__file__).parents[3]
RULES = ROOT / "ops" / "prometheus" / "notify.rules.yml"
RUNBOOKS = ROOT / "ops" / "runbooks"


def program(name: str) -> str:
    found = shutil.which(name)
    assert found, f"{name} is not installed: run ops/setup"
    return found


def promtool(*arguments: str) -> subprocess.CompletedProcess[str]:
    command = [program("promtool"), *arguments]
    environ = os.environ | {"GOGC": "800"}  # or it mostly collects garbage
    return subprocess.run(
        command, env=environ, capture_output=True, text=True, timeout=240, check=False
    )


def alerts_of(text: str) -> dict[str, list[str]]:
    """The alerts of a file of rules, each with its runbooks."""
    found: dict[str, list[str]] = {}
    name = ""
    for line in text.splitlines():
        if match := re.match(r"\s+- alert: (\S+)$", line):
            name = match[1]
            found.setdefault(name, [])
        elif match := re.match(r'\s+runbook_url: ".+/(\S+)"$', line):
            found[name].append(match[1])
    return found


def condition_of(labels: Mapping[str, str]) -> str:
    """The alert's name, followed by ``/problem`` if it has that label.

    The inhibitor only copies the label from its cause.
    """
    if labels["alertname"] == "NotifyInhibitor":
        return labels["alertname"]
    return f"{labels['alertname']}/{labels.get('problem', '')}".rstrip("/")


def labels_of(condition: str) -> dict[str, str]:
    return dict(zip(("alertname", "problem"), condition.split("/"), strict=False))


def rule_labels(text: str) -> list[dict[str, str]]:
    """The name and the fixed labels of each rule."""
    return [
        {"alertname": name, **dict(re.findall(r"(\w+): (\w+)", labels))}
        for name, labels in re.findall(r"(?s)- alert: (\S+).*?labels: \{(.*?)\}", text)
    ]


def conditions_of(text: str) -> set[str]:
    return {condition_of(labels) for labels in rule_labels(text)}


def firing(series: dict[str, str], path: Path, minutes: int) -> dict[int, list[dict[str, str]]]:
    """The labels of the alerts, by minute. promtool shows them because it expects none.

    ``minutes`` is at most 60, since promtool prints later times in another form.
    """
    test = {
        "interval": "1m",
        "input_series": [{"series": name, "values": values} for name, values in series.items()],
        "promql_expr_test": [
            {"expr": 'ALERTS{alertstate="firing"}', "eval_time": f"{n}m"} for n in range(minutes)
        ],
    }
    order = re.findall(r"- name: (\S+)", RULES.read_text(encoding="utf-8"))
    path.write_text(
        json.dumps({"rule_files": [str(RULES)], "group_eval_order": order, "tests": [test]})
    )
    shown = promtool("test", "rules", str(path))
    assert not shown.returncode or "got:" in shown.stdout + shown.stderr, shown.stderr
    return {
        int(minute): [dict(re.findall(r'\b([a-z]+)="(.*?)"', each)) for each in got.split("{")[1:]]
        for minute, got in re.findall(
            r"time: (\d+)m.*\n.*\n\s*got:(.*)", shown.stdout + shown.stderr
        )
    }


def as_tests(cases: Sequence[Case], directory: Path, *, annotated: bool = False) -> list[str]:
    """Files for ``promtool test rules``: JSON, which is YAML.

    Each group of rules has its own, because promtool evaluates all rules of a file for every case.
    With ``annotated`` every case expects silence, so that promtool shows what fires instead. Each
    alert then has its own file, since only its texts are of interest.
    """
    text, paths = RULES.read_text(encoding="utf-8"), []
    groups = re.split(r"(?m)^(?=  - name: )", text)[1:]
    if annotated:
        groups = [each for group in groups for each in _group_for_each_alert(group)]
    for number, group in enumerate(groups):
        rules, path = directory / f"rules-{number}.yml", directory / f"tests-{number}.yml"
        # A rule about other alerts needs them all.
        rules.write_text(text if "ALERTS" in group else f"groups:\n{group}", encoding="utf-8")
        conditions = conditions_of(group)
        own = [case for case in cases if case.alert in conditions]
        tests = [_annotated(case) if annotated else _as_test(case) for case in own]
        content = {"rule_files": [str(rules)], "evaluation_interval": "1m", "tests": tests}
        path.write_text(json.dumps(content))
        paths.append(str(path))
    return paths


def _group_for_each_alert(group: str) -> list[str]:
    head, *rules = re.split(r"(?m)^(?=      - alert: )", group)
    return [
        head + "".join(rule for rule in rules if name in alerts_of(rule))
        for name in alerts_of(group)
    ]


def _series(case: Case) -> dict[str, Any]:
    series = [{"series": name, "values": values} for name, values in case.series.items()]
    return {"name": case.name, "interval": "1m", "input_series": series}


def _as_test(case: Case) -> dict[str, Any]:
    expected = [{"labels": _firing(case.alert, labels), "value": 1} for labels in case.fires]
    query = _firing(case.alert, {})
    test = {"expr": query, "eval_time": case.at, "exp_samples": expected}
    return _series(case) | {"promql_expr_test": [test]}


def _annotated(case: Case) -> dict[str, Any]:
    name = labels_of(case.alert)["alertname"]
    test = {"alertname": name, "eval_time": case.at, "exp_alerts": []}
    return _series(case) | {"alert_rule_test": [test]}


def _firing(alert: str, labels: Any) -> str:
    every = {**labels_of(alert), "alertstate": "firing", **labels}
    pairs = ",".join(f'{name}="{value}"' for name, value in every.items())
    return f"ALERTS{{{pairs}}}"
