"""This checkout and another commit as contestants in the same rounds."""

from collections.abc import Callable, Sequence
from dataclasses import replace

from benching.rounds import Contestant, alternate
from benching.stage import Stage
from benching.values import Aim, Broken, Findings, NotComparable, Run
from notify.errors import NotifyError

# Returns those contestants of a scenario that are Notify's own processes.
Own = Callable[[Stage], Sequence[Contestant]]


def compare(own: Own | None, here: Stage, there: Stage) -> Findings:
    """Each contestant takes turns with its counterpart. Raises ``NotComparable``."""
    commit = there.checkout.name
    if own is None:
        raise NotComparable(f"this scenario cannot run {commit} as a contestant")
    here.reset()
    ours = own(here)
    try:
        there.reset()
        theirs = own(there)
    except (Broken, NotifyError) as error:
        raise NotComparable(f"{commit} cannot be set up for this scenario: {error}") from error
    runs: dict[str, tuple[Run, ...]] = {}
    aims: list[Aim] = []
    for one, counterpart in zip(ours, theirs, strict=True):
        other = replace(counterpart, name=f"{counterpart.name} at {commit}")
        runs |= alternate([one, other], here.sizes.rounds)
        most = one.targets.get(commit)
        if least := one.rate_targets.get(commit):
            aims.append(Aim(of=one.name, to=other.name, least=least))
        named = one.figure_targets.get(commit, {})
        for place, figure in enumerate(runs[one.name][0].figures):
            if figure.name.startswith("CPU") or figure.name in named:
                end = f": {figure.name}" if place else ""
                limit = named.get(figure.name, most)
                aims.append(Aim(of=one.name + end, to=other.name + end, most=limit))
    return Findings(runs=runs, aims=tuple(aims))
