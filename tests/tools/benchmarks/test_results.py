"""From figures to ratios and tables."""

from types import SimpleNamespace

import pytest

from benching import report
from benching.command import run_scenarios
from benching.gateway import pace
from benching.registry import Scenario
from benching.spread import all_series, instant, ratios
from benching.values import Aim, Broken, Figure, Findings, Run


def run(rate: float, memory: float = 50.0) -> Run:
    return Run(
        figures=(
            Figure(name="rate", unit="a second", value=rate),
            Figure(name="memory", unit="MB", value=memory),
        ),
    )


OURS = (run(1000), run(900), run(1250))
THEIRS = (run(250), run(300), run(250))
FINDINGS = Findings(
    runs={"ours": OURS, "theirs": THEIRS},
    aims=(
        Aim(of="ours", to="theirs", least=3),
        Aim(of="ours", to="theirs", least=5),
        Aim(of="ours: memory", most=60),
        Aim(of="theirs"),
        Aim(of="theirs", to="ours", most=0.2),
    ),
)


def test_ratios_are_of_the_same_round() -> None:
    found = ratios(all_series(FINDINGS.runs), FINDINGS.aims)
    assert [each.values for each in found] == [
        (4, 3, 5),
        (4, 3, 5),
        (50, 50, 50),
        (250, 300, 250),
        (0.25, pytest.approx(1 / 3), 0.2),
    ]
    assert [each.reached for each in found] == [True, False, True, None, False]


def test_an_aim_names_a_figure_that_there_is() -> None:
    with pytest.raises(KeyError):
        ratios(all_series(FINDINGS.runs), [Aim(of="others")])


def test_the_tables() -> None:
    assert report.tables(FINDINGS).splitlines() == [
        "|  | rate (a second) | memory (MB) |",
        "|---|---|---|",
        "| ours | 1,000 | 50 |",
        "| theirs | 250 | 50 |",
        "",
        "| Comparison | Median | Range | Target | Met |",
        "|---|---|---|---|---|",
        "| ours ÷ theirs | 4 | 3 to 5 | ≥ 3 | yes |",
        "| ours ÷ theirs | 4 | 3 to 5 | ≥ 5 | **no** |",
        "| ours: memory | 50 |  | ≤ 60 | yes |",
        "| theirs | 250 | 250 to 300 |  |  |",
        "| theirs ÷ ours | 0.25 | 0.2 to 0.333 | ≤ 0.2 | **no** |",
    ]


def test_a_failing_scenario_does_not_stop_the_others(capsys) -> None:
    def fail(stage):
        raise Broken("no gateway")

    scenarios = [Scenario("a", "First", fail), Scenario("b", "Second", lambda stage: FINDINGS)]
    assert run_scenarios(scenarios, SimpleNamespace(reset=lambda: None)) == 1
    assert capsys.readouterr().out == (
        "\n### First (`a`)\n\nFailed: Broken: no gateway\n"
        f"\n### Second (`b`)\n\n{report.tables(FINDINGS)}\n"
    )


def test_the_pace_leaves_out_beginning_and_end() -> None:
    """Ten in a second, after a slow beginning and before a slow end."""
    hits = [0.0, *(100 + number / 10 for number in range(11)), 500.0]
    assert pace(hits, 1, 12) == pytest.approx(10.0)


def test_an_instant_between_two_looks_is_on_a_straight_line() -> None:
    growth = [(0.0, 0.0), (1.0, 0.0), (2.0, 100.0), (3.0, 100.0)]
    assert instant(growth, 25.0) == 1.25
    assert instant(growth, 100.0) == 2.0
