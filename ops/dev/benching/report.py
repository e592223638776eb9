"""The results as Markdown."""

from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime
from statistics import median
from typing import Final

from benching.sizes import Sizes
from benching.spread import Ratio, Series, all_series, ratios
from benching.values import Aim, Findings

_MARKS: Final = {True: "yes", False: "**no**", None: ""}
# With more figures than this, each figure gets a row and each contestant a column.
_MOST_COLUMNS: Final = 5


def heading(sizes: Sizes, machine: Mapping[str, str]) -> str:
    facts = "; ".join(f"{name} {value}" for name, value in machine.items())
    return f"Measured on {datetime.now(UTC):%F} with the {sizes.form} sizes: {facts}."


def tables(findings: Findings) -> str:
    """Returns the medians of all figures, and then the ratios with their targets."""
    series = all_series(findings.runs)
    cells = {(each.contestant, _label(each)): _number(median(each.values)) for each in series}
    figures = [*dict.fromkeys(figure for _, figure in cells)]
    rows = [["", *figures]]
    rows += [[name, *(cells.get((name, each), "") for each in figures)] for name in findings.runs]
    parts = [_table([*zip(*rows, strict=True)] if len(figures) > _MOST_COLUMNS else rows)]
    if findings.aims:
        head = "Comparison", "Median", "Range", "Target", "Met"
        parts.append(_table([head, *map(_ratio_row, ratios(series, findings.aims))]))
    return "\n\n".join([*parts, *findings.notes])


def _label(series: Series) -> str:
    return f"{series.figure} ({series.unit})"


def _table(rows: Sequence[Iterable[str]]) -> str:
    head, *body = (f"| {' | '.join(row)} |" for row in rows)
    return "\n".join([head, "|---" * head.count(" |") + "|", *body])


def _ratio_row(ratio: Ratio) -> Sequence[str]:
    least, most = min(ratio.values), max(ratio.values)
    spread = "" if least == most else f"{_number(least)} to {_number(most)}"
    middle = _number(median(ratio.values))
    return ratio.name, middle, spread, _target(ratio.aim), _MARKS[ratio.reached]


def _target(aim: Aim) -> str:
    if aim.least is not None:
        return f"≥ {aim.least:,g}"
    return "" if aim.most is None else f"≤ {aim.most:,g}"


def _number(value: float) -> str:
    """Returns three significant digits, or more before the decimal point."""
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}"
