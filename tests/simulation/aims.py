"""What each seed aims at, and the settings and faults that suit it.

Some combinations would need hundreds of random seeds. So almost half of the seeds have an aim, for
which ``plots.py`` has the steps. The checks are the same for all seeds.
"""

from typing import NamedTuple

from tests.simulation.setups import Setup


class Aim(NamedTuple):
    """The numbers are shares of its seeds, unless they say otherwise."""

    name: str
    # A provider that works for others keeps the queues from pausing, so most seeds have none.
    purposes: float = 0.15
    whatsapp: float = 0.2
    limited_retries: float = 0.1
    keys: float = 0.1
    second_tries: float = 0.7
    prompt_archiver: float = 0
    """Where the archiver is not prompt, it may take minutes to notice a receipt."""
    faults: tuple = (3, 8, 16)
    """The choices for the number of faults at calls."""

    def draw_setup(self, dice):
        def sometimes(share, *choices):
            return dice.choice(choices) if dice.random() < share else None

        stop_scope = sometimes(self.purposes, "all", "optional", "optional")
        return Setup(
            stop_scope=stop_scope,
            has_whatsapp=not stop_scope and dice.random() < self.whatsapp,
            retries=sometimes(self.limited_retries, "counted", "timed") or "endless",
            has_keys=dice.random() < self.keys,
            has_second_tries=dice.random() < self.second_tries,
        )


ANYTHING = Aim("anything")
CONSENT = Aim("consent", purposes=0.9, whatsapp=1, limited_retries=0, keys=0, faults=(0, 0, 3))
LOST_SENDS = Aim(
    "lost sends",
    purposes=0,
    limited_retries=0,
    keys=0,
    second_tries=1,
    prompt_archiver=0.7,
    faults=(0, 0, 2),
)
RECEIPTS = Aim(
    "receipts", purposes=0.1, whatsapp=0.4, second_tries=0.9, prompt_archiver=0.8, faults=(0, 3, 8)
)
FAILING = Aim(
    "failing providers",
    0,
    0.15,
    limited_retries=0.5,
    keys=0.35,
    second_tries=0.5,
    prompt_archiver=1,
    faults=(0, 0, 0, 3),
)
_CYCLE = (
    *(ANYTHING, RECEIPTS, ANYTHING, FAILING, ANYTHING, LOST_SENDS, ANYTHING, CONSENT),
    *(ANYTHING, RECEIPTS, ANYTHING, FAILING, ANYTHING, LOST_SENDS, ANYTHING, RECEIPTS),
    *(ANYTHING, FAILING, ANYTHING, ANYTHING),
)


def aim_of(seed):
    return _CYCLE[seed % len(_CYCLE)]
