"""Which stored results let a stage be skipped, and what ``--status`` says of them."""

import re
import shutil
import subprocess

import pytest

# A stage notes that it ran, and then runs the test's commands in var/NAME, if there are any.
STAGE = """#!/bin/sh
echo "$1" >>var/ran
[ ! -e "var/$1" ] || . "var/$1"
"""
TIER = """#!/usr/bin/env bash
source "$(dirname "$0")/stages"
beside first ./stage first
alone second ./stage second ${MORE:-}
echo $$ >var/pid
run_stages "$@"
"""
BOTH = ["first", "second"]
each_kind = pytest.mark.parametrize("name", BOTH, ids=["beside", "alone"])


class Checkout:
    def __init__(self, scripts) -> None:
        self.scripts, self.root = scripts, scripts.root
        scripts.write(".ci/tier", TIER)
        scripts.write("stage", STAGE)
        scripts.write("ops/setup", "#!/bin/sh\necho >>var/set-ups\n")
        scripts.write(".gitignore", "/var/\n/calls\n/conda/\n")
        scripts.write("code", "one\n")
        self.git("init")
        self.commit()

    def git(self, *arguments: str) -> str:
        command = "git", "-c", "user.name=Ada", "-c", "user.email=ada@example.com", *arguments
        environ = {"PATH": "/usr/bin:/bin:/usr/local/bin"}
        return subprocess.check_output(command, cwd=self.root, env=environ, text=True).strip()

    def commit(self) -> str:
        self.git("add", "--all")
        self.git("commit", "--allow-empty", "--message", "A change")
        return self.git("rev-parse", "HEAD")[:8]

    def shell(self, line: str) -> None:
        subprocess.run(line, shell=True, cwd=self.root, check=True)

    def ran(self, *arguments: str, **variables: str) -> list[str]:
        (self.root / "var/ran").write_text("")
        self.done = self.scripts.run(".ci/tier", *arguments, **variables)
        return (self.root / "var/ran").read_text().split()

    def run_once_with(self, name: str, commands: str) -> None:
        self.scripts.write(f"var/{name}", commands)
        self.ran()
        (self.root / "var" / name).unlink()

    def status(self, *names: str) -> tuple[int, dict[str, str]]:
        """The exit code, and each stage's line without its duration and time."""
        assert self.ran("--status", *names) == []
        text = re.sub(r" +\d+ s|  \S+Z", "", self.done.stdout)
        lines = (line.split() for line in text.splitlines())
        return self.done.returncode, {name: " ".join(rest) for name, *rest in lines if name in BOTH}


@pytest.fixture
def checkout(scripts) -> Checkout:
    return Checkout(scripts)


def test_only_resume_skips_what_has_passed_and_the_set_up_always_runs(checkout) -> None:
    assert checkout.ran("first") == ["first"]
    assert checkout.ran("--resume") == ["second"]
    assert checkout.ran("--resume") == []
    assert checkout.done.returncode == 0
    assert re.search(r"passed +\d+ s  first \(earlier, on \w{8}\)\n", checkout.done.stdout)
    assert checkout.ran("second", "--resume") == []
    assert checkout.ran() == BOTH
    assert (checkout.root / "var/set-ups").read_text() == "\n" * 5


def test_a_failed_set_up_fails_a_run_that_skips_everything(checkout) -> None:
    checkout.scripts.write("ops/setup", '#!/bin/sh\nexit "${CODE:-0}"\n')
    checkout.commit()
    checkout.ran()
    assert checkout.ran("--resume", CODE="1") == []
    assert checkout.done.returncode == 1


def test_a_result_belongs_to_the_tree_and_not_to_the_commit(checkout) -> None:
    checkout.ran()
    checkout.commit()
    assert checkout.ran("--resume") == []
    checkout.shell("echo two >code")
    checkout.commit()
    assert checkout.ran("--resume") == BOTH
    checkout.git("checkout", "--quiet", "HEAD~")
    assert checkout.ran("--resume") == []


@each_kind
def test_a_failure_replaces_an_earlier_pass(checkout, name: str) -> None:
    checkout.ran()
    checkout.run_once_with(name, "exit 1")
    assert checkout.status()[1][name].startswith("FAILED")
    assert checkout.ran("--resume") == [name]


def test_an_interrupted_run_keeps_only_the_stages_that_have_ended(checkout) -> None:
    checkout.ran()
    checkout.run_once_with("second", 'kill -KILL "$(cat var/pid)"')
    assert checkout.status()[1]["second"].startswith("unfinished")
    assert checkout.ran("--resume") == ["second"]


CHANGES = {
    "edited": ("echo two >code", "git checkout -q code"),
    "staged": ("echo two >code; git add code", "git reset -q --hard"),
    "deleted": ("rm code", "git checkout -q code"),
    "untracked": ("git config status.showUntrackedFiles no; touch new", "rm new"),
    "hidden from git status": (
        "git update-index --assume-unchanged code; echo two >code",
        "git update-index --no-assume-unchanged code; git checkout -q code",
    ),
}
each_change = pytest.mark.parametrize(("change", "undo"), CHANGES.values(), ids=CHANGES)


@each_change
def test_a_pass_with_uncommitted_changes_never_counts(checkout, change: str, undo: str) -> None:
    checkout.shell(change)
    assert checkout.ran() == checkout.ran("--resume") == BOTH
    checkout.shell(undo)
    assert checkout.status()[1]["first"].endswith("(uncommitted changes)")
    assert checkout.ran("--resume") == BOTH


@each_change
def test_a_pass_of_the_commit_does_not_cover_changes(checkout, change: str, undo: str) -> None:
    checkout.ran()
    checkout.shell(change)
    assert checkout.status()[0] == 1
    assert checkout.ran("--resume") == BOTH
    checkout.shell(undo)
    assert checkout.ran("--resume") == []


@each_kind
@pytest.mark.parametrize("edit", ["echo two >code", "touch new", "echo two >code; echo one >code"])
def test_a_pass_does_not_count_if_files_changed_meanwhile(checkout, name: str, edit: str) -> None:
    checkout.run_once_with(name, edit)
    assert checkout.done.returncode == 0
    checkout.shell("git checkout -q code; rm -f new")
    assert checkout.status()[1][name].endswith("(files changed while it ran)")
    assert name in checkout.ran("--resume")


def test_a_pass_of_another_command_does_not_count(checkout) -> None:
    checkout.ran(MORE="--fewer")
    assert checkout.status()[1]["second"].endswith("(another command)")
    assert checkout.ran("--resume") == ["second"]


@pytest.mark.parametrize(
    "variable",
    ["SOAK_MINUTES", "SOAK_RELEASE", "HISTORY_SEEDS", "PYTEST_ADDOPTS", "NOTIFY_TEST_VENV"],
)
def test_a_run_with_a_variable_is_not_the_full_stage(checkout, variable: str) -> None:
    checkout.ran(**{variable: "secret"})
    assert checkout.status()[1]["first"].endswith(f"(run with {variable})")
    assert "secret" not in (checkout.root / "var/ci/results.tsv").read_text()
    assert checkout.ran("--resume") == BOTH
    assert checkout.ran("--resume", **{variable: "120"}) == BOTH


@pytest.mark.parametrize("line", ["", "git init -q"], ids=["no repository", "no commit"])
def test_without_a_git_checkout_everything_runs(checkout, line: str) -> None:
    checkout.ran()
    shutil.rmtree(checkout.root / ".git")
    checkout.shell(line)
    assert checkout.ran("--resume") == checkout.ran("--resume") == BOTH
    assert (checkout.done.returncode, checkout.done.stderr) == (0, "")
    assert checkout.status()[0] == 1
    assert "not a git checkout" in checkout.done.stdout


def test_a_line_that_was_cut_off_is_ignored(checkout) -> None:
    checkout.ran()
    checkout.shell("truncate --size=-8 var/ci/results.tsv")
    assert checkout.ran("--resume") == ["second"]


def test_the_status_says_which_commit_each_stage_has_checked(checkout) -> None:
    assert checkout.status() == (1, dict.fromkeys(BOTH, "not run"))
    before = checkout.commit()
    checkout.ran()
    assert checkout.status() == (0, dict.fromkeys(BOTH, f"passed {before}"))
    checkout.shell("echo two >code")
    checkout.ran()
    after = checkout.commit()
    checkout.ran("second")
    lines = {"first": f"passed {before} (another tree)", "second": f"passed {after}"}
    assert checkout.status() == (1, lines)
    assert checkout.done.stdout.endswith("Not passed on this tree: first\n")
    assert checkout.status("second") == (0, {"second": lines["second"]})


def test_resume_and_status_exclude_each_other(checkout) -> None:
    assert checkout.ran("--resume", "--status") == []
    assert checkout.done.returncode == 2


def test_a_release_accepts_what_passed_for_every_commit(checkout) -> None:
    def linted(tier: str, *arguments: str) -> bool:
        (checkout.root / "calls").write_text("")
        done = checkout.scripts.run(tier, *arguments)
        assert done.returncode == 0, done.stdout + done.stderr
        return any(call.program == "ops/check" for call in checkout.scripts.calls())

    assert linted(".ci/release")
    assert linted(".ci/run")
    assert not linted(".ci/release")
    assert any("soak" in call.arguments for call in checkout.scripts.calls())
    assert linted(".ci/release", "linters")


@pytest.mark.parametrize(
    ("file", "keeps_results"),
    [("CHANGELOG.md", True), ("ops/performance.md", True), ("ops/CHANGELOG.md", False)],
)
def test_only_the_releases_own_stages_outlast_a_change_to_the_changelog_or_the_figures(
    checkout, file: str, keeps_results: bool
) -> None:
    def has_passed(*names: str) -> bool:
        return checkout.scripts.run(".ci/release", "--status", *names).returncode == 0

    def change(text: str) -> None:
        checkout.scripts.write(file, text)
        checkout.commit()

    change("one\n")
    checkout.scripts.run(".ci/release", "linters", "upgrade")
    assert has_passed("linters", "upgrade")
    change("two\n")
    assert not has_passed("linters")
    assert has_passed("upgrade") == keeps_results
    done = checkout.scripts.run(".ci/release", "--resume", "linters", "upgrade")
    assert ("upgrade is skipped" in done.stdout) == keeps_results
    assert has_passed("linters", "upgrade")
