"""Everything that a release offered to programs is still offered: additions pass, removals fail."""

import os
import re

import pytest

from notify.testing.sandbox import Answer
from tests.compat import old_config, surface
from tests.compat.surface import names, outputs

pytestmark = pytest.mark.unit

RELEASES = [
    *("4202b41", "fb34684", "f1eb9325", "f73721ff"),
    *("e0a0585f", "0d6b91f8", "5bfd6457", "bf9d42e9"),
]
# README.md in this folder says how to take the snapshot of a new release.
NEW_RELEASE = os.environ.get("SNAPSHOT_RELEASE")

# What 0.1 offered and 0.2 contradicts or removed. The upgrade guide explains each.
# The list is closed: no later change may add to it.
INCOMPATIBLE = {
    "4202b41-names": [
        r"^port of ",
        r"^metric notify_care_letters$",
        r"^python notify\.Templates\.get\(\): result has files$",
    ],
    "4202b41-outputs": [
        r"status refused-1 --json: \$\.state = dead$",
        r"(send --file|batch retry-failed|dead replay).*\.state = finished$",
        r"batch show .*: \$\.outcomes\.delivered\b",
        r"(schedule|suppression) list --json: \$",
        r"schedule (add|show) .*: \$\.remarks is list$",
        r"schedule show .*: \$\.(misfire|source|(created|changed)_(at|by))\b",
        r"archive copy .*: \$\.rows\.(batch_failures|care_|occurrences|replay|schedules)",
        r"care digest --json: ",
    ],
}


def losses(release, part, today):
    name = f"{release}-{part}"
    if release == NEW_RELEASE:
        surface.write(name, today)
    lost, known = surface.losses(surface.read(name), today), INCOMPATIBLE.get(name, ())
    assert [each for each in known if not any(re.search(each, line) for line in lost)] == []
    return [line for line in lost if not any(re.search(each, line) for each in known)]


@pytest.fixture(scope="module")
def todays_names():
    return names.take()


@pytest.mark.promise
@pytest.mark.parametrize("release", RELEASES)
def test_names_parameters_keys_routes_and_metrics_are_kept(release, todays_names, tmp_path):
    lost = losses(release, "names", todays_names)
    if release == "4202b41":
        # These keys are in no model, because the loader translates them.
        assert old_config.load(tmp_path).problems == []
        lost = sorted(set(lost) - set(old_config.keys()))
    assert not lost, "\n".join(lost)


@pytest.mark.promise
@pytest.mark.broker
@pytest.mark.redis
@pytest.mark.slow
@pytest.mark.parametrize("release", RELEASES)
def test_exit_codes_json_keys_and_state_values_are_kept(release, deploy):
    deployment = deploy(retry_delays=[3600], give_up_after="24h")
    lost = losses(release, "outputs", outputs.take(release, deployment, Answer))
    assert not lost, "\n".join(lost)


@pytest.mark.parametrize("release", RELEASES)
def test_every_command_that_prints_json_is_run(release):
    things = surface.read(f"{release}-names")
    with_json = {
        each[len("command notify ") : -len(" --json")]
        for each in things
        if each.endswith(" --json")
    }
    # A release also offers the former commands, which the lines of earlier releases run.
    lines = [
        line for each in RELEASES[: RELEASES.index(release) + 1] for line in outputs.lines(each)
    ]
    run = [line.rpartition("] ")[2] for line in lines if "--json" in line]
    not_run = {name for name in with_json if not any(line.startswith(f"{name} ") for line in run)}
    # These start servers of their own.
    assert not_run <= {"demo", "drill"}


@pytest.mark.parametrize(
    ("old", "new", "lost"),
    [
        ({"f()": {"keyword a"}}, {"f()": {"keyword a", "keyword b"}, "g()": {"requires a"}}, []),
        ({"f()": set()}, {}, ["f()"]),
        ({"f()": {"keyword a"}}, {"f()": {"keyword b"}}, ["f(): keyword a"]),
        ({"f()": {"requires a"}}, {"f()": set()}, []),
        ({"f()": set()}, {"f()": {"requires a"}}, ["f(): now requires a"]),
        ({"--x": {"value a"}}, {"--x": {"any value"}}, []),
        ({"--x": {"any value"}}, {"--x": {"value a"}}, ["--x: any value"]),
    ],
)
def test_only_what_would_break_a_program_is_a_loss(old, new, lost):
    assert surface.losses(old, new) == lost
