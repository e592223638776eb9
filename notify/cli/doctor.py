"""``notify doctor``: prints the findings, and exits by the worst of them."""

from datetime import UTC, datetime

import click

from notify.cli.context import FAILED, PARTLY, Context, json_option, pass_context, show
from notify.operations.doctor import examine
from notify.operations.doctor.checks import Severity, worst

_MARKS = {
    Severity.FINE: "fine    ",
    Severity.NOTE: "note    ",
    Severity.WARNING: "warning ",
    Severity.CRITICAL: "CRITICAL",
}
_CODES = {Severity.WARNING: PARTLY, Severity.CRITICAL: FAILED}


@click.command()
@click.option("--go-live", is_flag=True, help="Also what must be true before real recipients.")
@click.option("--all", "everything", is_flag=True, help="Also what is fine.")
@json_option
@pass_context
@click.pass_context
def doctor(
    command: click.Context, context: Context, /, go_live: bool, everything: bool, as_json: bool
) -> None:
    """Looks at configuration, RabbitMQ, Redis, archive and this machine; changes nothing.

    Exit code 0: nothing to do; 5: warnings; 1: something is critical.
    """
    findings = list(examine(context.directory, go_live=go_live))
    severity = worst(findings)
    severities = [finding.severity for finding in findings]
    counts = {each.name.lower(): severities.count(each) for each in reversed(Severity)}
    facts = {
        "at": datetime.now(UTC).isoformat(timespec="seconds"),
        "worst": severity.name.lower(),
        "counts": counts,
        "findings": [finding.to_dict() for finding in findings],
    }
    # The worst findings come first. Without --all, the fine ones are only counted.
    ordered = sorted(findings, key=lambda finding: -finding.severity)
    shown = [each for each in ordered if everything or each.severity > Severity.FINE]
    lines = []
    for finding in shown:
        lines.append(f"{_MARKS[finding.severity]}  {finding.check.name}: {finding.message}")
        if finding.severity >= Severity.WARNING:
            lines.append(f"          {finding.check.impact}")
            lines.append(f"          see ops/runbooks/{finding.check.runbook}.md")
    lines.append("" if shown else "nothing to do")
    lines.append(", ".join(f"{number} {name}" for name, number in counts.items() if number))
    show(facts, "\n".join(lines), as_json=as_json)
    command.exit(_CODES.get(severity, 0))
