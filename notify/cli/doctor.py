"""``notify doctor``: prints the findings, and exits by the worst of them."""

import textwrap
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from itertools import groupby

import click

from notify.cli.context import FAILED, PARTLY, Context, echo, json_option, pass_context, show
from notify.maintenance.doctor import examine
from notify.maintenance.doctor.checks import Finding, Severity, causes_first, possible_causes, worst
from notify.operations.runbooks import runbook_paths

_MARKS = {
    Severity.FINE: "fine    ",
    Severity.NOTE: "note    ",
    Severity.WARNING: "warning ",
    Severity.CRITICAL: "CRITICAL",
}
_CODES = {Severity.WARNING: PARTLY, Severity.CRITICAL: FAILED}


@click.command()
@click.option("--go-live", is_flag=True, help="Also run the checks for production readiness.")
@click.option("--all", "everything", is_flag=True, help="Also show the checks that passed.")
@json_option
@pass_context
@click.pass_context
def doctor(
    command: click.Context, context: Context, /, go_live: bool, everything: bool, as_json: bool
) -> None:
    """Check the configuration, servers, providers, workers and this machine.

    The doctor is read-only, and lists causes before their effects. Before it reports a critical
    problem, it waits five seconds and checks again.

    The exit code is 0 if all checks pass, 5 for warnings, and 1 for a critical problem.
    """

    def announce(line: str) -> None:
        if not as_json:
            echo(line, err=True)

    findings = causes_first(examine(context.directory, go_live=go_live, on_wait=announce))
    severity = worst(findings)
    severities = [finding.severity for finding in findings]
    counts = {each.name.lower(): severities.count(each) for each in reversed(Severity)}
    report = {
        "at": datetime.now(UTC).isoformat(timespec="seconds"),
        "worst": severity.name.lower(),
        "counts": counts,
        "findings": [finding.to_dict() for finding in findings],
    }
    # Without --all, the fine findings are only counted.
    shown = [each for each in findings if everything or each.severity > Severity.FINE]
    lines, runbooks = [], runbook_paths()
    for (check, level), group in groupby(shown, lambda each: (each.check, each.severity)):
        alike = list(group)
        first, *rest = _folded(alike)
        if level >= Severity.WARNING:
            rest.append(f"impact: {check.impact}")
            if causes := dict.fromkeys(c.check.name for c in possible_causes(alike[0], findings)):
                rest.append(f"may follow from: {', '.join(causes)} (above)")
            path = runbooks.get(check.runbook, "not installed")
            rest.append(f"what to do: notify runbook {check.runbook}  ({path})")
        lines += [f"{_MARKS[level]}  {check.name}: {first}", *(" " * 10 + line for line in rest)]
    lines.append("" if shown else "nothing to do")
    lines.append(", ".join(f"{number} {name}" for name, number in counts.items() if number))
    show(report, "\n".join(lines), as_json=as_json)
    command.exit(_CODES.get(severity, 0))


def _folded(findings: Sequence[Finding]) -> Iterator[str]:
    """Yields each message once; if it is about several things, they are listed below it."""
    equal: dict[str, list[str]] = {}
    for message in dict.fromkeys(finding.message for finding in findings):
        equal.setdefault(message.split(": ", 1)[-1], []).append(message)
    for text, messages in equal.items():
        if len(messages) == 1:
            yield messages[0]
            continue
        yield f"{text}, {len(messages)} times:"
        subjects = ", ".join(each.partition(": ")[0].removeprefix("queue ") for each in messages)
        for line in textwrap.wrap(subjects, 88, break_long_words=False, break_on_hyphens=False):
            yield f"  {line}"
