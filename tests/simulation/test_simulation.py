"""Runs the simulation, which needs a process of its own for its clock."""

import re
import subprocess
import sys
from collections import Counter
from importlib.util import find_spec

import pytest

from notify.core.kinds import Kind
from tests.simulation.mutants import (
    ACCOUNT_MUTANTS,
    AIMS,
    CODE_MUTANTS,
    MUTANTS,
    RULE_MUTANTS,
    SCHEDULE_MUTANTS,
    SEQUENCE_MUTANTS,
    mutated_code,
)
from tests.simulation.world import FAULTS
from tests.support.deployment import ROOT

pytestmark = [pytest.mark.promise, pytest.mark.slow]

# The limit of each excuse, as a share of the arrivals. Each is at least twice the usual share.
MOST_EXCUSED = {
    "unwanted": 0.25,
    "refused": 0.12,
    "resent": 0.08,
    "in doubt": 0.07,
    "resent after a loss": 0.03,
    "expired": 0.04,
    "out of retries": 0.025,
    "poison": 0.015,
    "lost with Redis": 0.01,
}


def simulate(*arguments, code=0):
    command = [sys.executable, "-m", "tests.simulation", *arguments]
    ran = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    if ran.returncode != code or ran.stderr:
        pytest.fail(ran.stdout + ran.stderr, pytrace=False)
    return ran.stdout


def counts(name, output):
    line = re.search(rf"^{name}: (.*)", output, re.MULTILINE)[1]
    return Counter({what: int(count) for count, what in re.findall(r"(\d+) ([^,]+)", line)})


def counted(name, output):
    return {*counts(name, output)}


def assert_that_excuses_are_rare(output):
    """A check that excuses much would let every seed pass."""
    ends = counts("ends", output)
    arrived, _ = ends.pop("arrived"), ends.pop("routed")
    assert {name: n for name, n in ends.items() if n > MOST_EXCUSED[name] * arrived} == {}


@pytest.mark.essential
def test_what_has_no_excuse_arrives():
    assert "0 of 20 seeds failed" in simulate("0-19")


def test_that_holds_for_every_kind_under_every_fault():
    output = simulate("20-199")
    assert counted("kinds", output) == {*Kind}
    assert counted("faults", output) == {
        *FAULTS,
        "provider outage",
        "broken provider",
        "provider that loses messages",
        "loss during a send",
        "clean restart",
        "death after a receipt",
    }
    assert counted("traffic", output) == {
        "replayed",
        "of urgent runs",
        "of the second application",
        "of the second tenant",
        "by purpose",
        "by a second try",
        "by WhatsApp",
        "past a broken provider",
    }
    assert counted("demands", output) == {
        "a cancellation succeeds",
        "a cancellation is too late",
        "a cancellation finds its id",
        "a replay sends it",
        "a replay leaves it out",
        "a repeat goes to the same provider",
        "every provider is asked before an urgent message ends",
        "an urgent message avoids a provider that loses them",
        "a second try follows a failed receipt",
        "a delivery or a block stops a second try",
        "a delivery of either try prevails",
        "an unsent second try changes nothing",
        "a rescued run is not missed",
    }
    assert_that_excuses_are_rare(output)


def test_each_occurrence_arrives_once_is_reported_or_is_skipped_by_a_rule():
    output = simulate("0-24", "--schedules")
    assert counted("ends", output) >= {
        "sent",
        "failed",
        "missed person",
        "misfire",
        "paused",
        "replayed",
    }
    assert counted("faults", output) == {
        "death",
        "loss",
        "freeze",
        "beat outage",
        "missing template",
    }


def test_a_step_or_send_at_arrives_once_unless_it_is_stopped_or_says_why_not():
    output = simulate("0-39", "--sequences")
    stops = "acknowledged", "cancelled", "erased", "id", "label", "recipient"
    ends = "sent", "never stored", "overdue", "expired", "past its grace", "lost", "unknown"
    assert counted("ends", output) >= {*ends, *(f"stopped by {each}" for each in stops)}
    assert counted("faults", output) == {
        "death",
        "loss",
        "freeze",
        "crash of a request",
        "race with an ending",
        "beat outage",
        "worker outage",
        "loss of Redis",
        "restore of Redis",
    }


def test_the_shipped_codes_arrive_without_any_setting():
    cases = {"during quiet hours", "after a campaign", "by a second try", "by email"}
    assert counted("ends", simulate("0-7", "--codes")) == {"arrived", *cases}


def test_a_message_leaves_only_through_its_tenants_account_whatever_happens_to_the_others():
    output = simulate("0-7", "--accounts")
    assert counted("faults", output) >= {"wrong token", "broken account", "loss of Redis"}
    assert counted("ends", output) >= {
        "by an account",
        "by the platform",
        "beside a broken account",
        "beside another tenant's STOP",
        "stopped",
        "account deleted",
        "erased",
    }


def test_a_seed_repeats_its_history_whatever_ran_before():
    def histories(seeds):
        output = simulate(*seeds, "--history")
        return dict(re.findall(r"(?s)The history of seed (\d+)(.*?)\n\n", output))

    first = histories("012345")
    assert len({*first.values()}) == 6
    assert histories("543210") == first


@pytest.mark.parametrize("mutant", MUTANTS.values(), ids=MUTANTS)
def test_a_mutant_still_fits_the_code(mutant):
    loader = find_spec(mutant.module).loader
    assert mutated_code(mutant, loader) != loader.get_code(mutant.module)


@pytest.mark.drill
@pytest.mark.simulation
@pytest.mark.parametrize("first", range(0, 2000, 250))
def test_thousands_of_seeds(first):
    output = simulate(f"{first}-{first + 249}")
    assert "0 of 250 seeds failed" in output
    assert_that_excuses_are_rare(output)


@pytest.mark.drill
@pytest.mark.simulation
@pytest.mark.parametrize("first", range(0, 400, 100))
def test_hundreds_of_schedules(first):
    assert "0 of 100 seeds failed" in simulate(f"{first}-{first + 99}", "--schedules")


@pytest.mark.drill
@pytest.mark.simulation
@pytest.mark.parametrize("first", (40, 100))
def test_more_sequences(first):
    assert "0 of 60 seeds failed" in simulate(f"{first}-{first + 59}", "--sequences")


@pytest.mark.drill
@pytest.mark.simulation
def test_more_codes():
    assert "0 of 60 seeds failed" in simulate("8-67", "--codes")


@pytest.mark.drill
@pytest.mark.simulation
def test_more_accounts():
    output = simulate("8-67", "--accounts")
    ends = counts("ends", output)
    assert "0 of 60 seeds failed" in output
    assert ends["in doubt"] < 0.05 * ends["by an account"]


@pytest.mark.drill
@pytest.mark.simulation
@pytest.mark.parametrize("name", ACCOUNT_MUTANTS)
def test_the_accounts_find_a_deliberate_bug(name):
    output = simulate("0-59", "--accounts", "--mutant", name, code=1)
    assert re.search(r"^seed \d+: m\d+: (left through|has waited)", output, re.MULTILINE)


@pytest.mark.drill
@pytest.mark.simulation
@pytest.mark.parametrize("name", CODE_MUTANTS)
def test_the_codes_find_a_deliberate_bug(name):
    assert "got its code 0 times" in simulate("0-7", "--codes", "--mutant", name, code=1)


@pytest.mark.drill
@pytest.mark.simulation
@pytest.mark.parametrize("name", SEQUENCE_MUTANTS)
def test_the_sequences_find_a_deliberate_bug(name):
    output = simulate("0-159", "--sequences", "--mutant", name, code=1)
    assert re.search(r"^seed \d+: shop:r", output, re.MULTILINE)
    assert not re.search("Traceback|unexpected error", output), "the mutant itself is broken"


@pytest.mark.drill
@pytest.mark.simulation
@pytest.mark.parametrize(
    "name",
    [each for each in MUTANTS if each not in SEQUENCE_MUTANTS | CODE_MUTANTS | ACCOUNT_MUTANTS],
)
def test_the_same_seeds_find_a_deliberate_bug(name):
    seeds = ("0-399", "--schedules") if name in SCHEDULE_MUTANTS else ("0-999",)
    aim = ("--aim", AIMS[name]) if name in AIMS else ()
    output = simulate(*seeds, *aim, "--mutant", name, code=1)
    sign = "requesting" if name in RULE_MUTANTS else "FAULT"
    assert ("stores a schedule" if name in SCHEDULE_MUTANTS else sign) in output
    assert not re.search("Traceback|unexpected error", output), "the mutant itself is broken"
