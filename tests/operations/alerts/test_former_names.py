"""With the optional rules, each merged alert still fires under its former name."""

import json
import subprocess

from tests.support.manual import merged_alerts
from tests.support.monitoring.promtool import RULES, program


def case(former, successor):
    name, _, problem = successor.partition("/")
    labels = f'alertname="{name}",alertstate="firing",problem="{problem}",severity="page"'
    query = f'count by (channel, severity) (ALERTS{{alertname="{former}",alertstate="firing"}})'
    fired = [{"labels": '{channel="sms",severity="page"}', "value": 1}]
    return {
        "interval": "1m",
        "input_series": [{"series": f'ALERTS{{{labels},channel="sms"}}', "values": "1 1 stale"}],
        "promql_expr_test": [
            {"expr": query, "eval_time": "1m", "exp_samples": fired},
            {"expr": query, "eval_time": "3m", "exp_samples": []},
        ],
    }


def test_a_former_name_fires_and_ends_with_its_successor(tmp_path):
    cases = [case(old, new) for old, new in merged_alerts().items() if old != new.partition("/")[0]]
    assert len(cases) == 30
    rules, path = RULES.with_name("former-names.rules.yml"), tmp_path / "test.yml"
    path.write_text(json.dumps({"rule_files": [str(rules)], "tests": cases}))
    ran = subprocess.run(
        [program("promtool"), "test", "rules", path], capture_output=True, text=True
    )
    assert ran.returncode == 0, ran.stdout + ran.stderr
