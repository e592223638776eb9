"""What ops/install does with /etc/notify, and what it refuses before it begins."""

import shutil
import subprocess
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest

from notify.local.servers.cluster import RABBITMQ_ADVANCED_SETTINGS

ROOT = Path(__file__).parents[3]
# ops/install's own functions, below another root; the versions are not built here.
_CONFIGURE = """
source ops/install
root=$1 rabbitmq=$2 yes=yes
source=$3
configure
make_secrets
"""
# What ops/rollback does with the files before the older version's check, and after its refusal.
_REFUSED_ROLLBACK = """
source ops/install
root=$1 rabbitmq=elsewhere yes=yes direction=back
source=$2
configure
configure_for_current
"""


def configure_from(source: Path, root: Path, rabbitmq: str = "elsewhere") -> str:
    command = ["bash", "-c", _CONFIGURE, "configure", root, rabbitmq, source]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stderr
    return ended.stdout


@pytest.fixture
def configure(tmp_path: Path, tmp_path_factory: pytest.TempPathFactory) -> Callable[..., str]:
    """Installs only a few of the shipped files, because each one takes some twenty processes."""
    source = tmp_path_factory.mktemp("source")
    names = "config/notify.toml", "config/channels/sms.toml", "systemd/default"
    subprocess.run(["cp", "--parents", *names, source], cwd=ROOT, check=True)
    return partial(configure_from, source, tmp_path)


@pytest.fixture(scope="module")
def first_installation(tmp_path_factory: pytest.TempPathFactory) -> Path:
    root = tmp_path_factory.mktemp("installed")
    assert "install /etc/notify/channels/sms.toml" in configure_from(ROOT, root)
    return root


@pytest.fixture
def configure_again(first_installation: Path, tmp_path: Path) -> Callable[..., str]:
    """Installs all shipped files, over a copy of their first installation."""
    shutil.copytree(first_installation, tmp_path, dirs_exist_ok=True)
    return partial(configure_from, ROOT, tmp_path)


def last_shipped(tmp_path: Path, text: str, name: str = "sms.toml") -> None:
    """As if the version before had shipped that file with that text."""
    path = tmp_path / "opt/notify/.shipped/channels" / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def test_the_second_time_nothing_is_done(configure_again: Callable[..., str]) -> None:
    assert configure_again() == ""


def test_what_was_edited_stays_and_news_are_put_beside(
    configure: Callable[..., str], tmp_path: Path
) -> None:
    configure()
    sms = tmp_path / "etc/notify/channels/sms.toml"
    sms.write_text("# mine\n")
    assert configure() == "", "the shipped one is the same as before"
    last_shipped(tmp_path, "# of the version before\n")
    assert "/channels/sms.toml, and save the new version as channels/sms.toml.new" in configure()
    assert sms.read_text() == "# mine\n"
    shipped = (ROOT / "config/channels/sms.toml").read_text()
    assert sms.with_name("sms.toml.new").read_text() == shipped
    assert configure() == "", "it is said once"


def test_what_was_not_edited_is_renewed(configure: Callable[..., str], tmp_path: Path) -> None:
    configure()
    sms = tmp_path / "etc/notify/channels/sms.toml"
    sms.write_text("# of the version before\n")
    last_shipped(tmp_path, "# of the version before\n")
    assert "update /etc/notify/channels/sms.toml, which was not edited" in configure()
    assert sms.read_text() == (ROOT / "config/channels/sms.toml").read_text()


@pytest.mark.parametrize("is_renewed", [False, True])
@pytest.mark.parametrize("name", ["channels/sms.toml", "templates/code/template.toml"])
def test_a_refused_rollback_leaves_the_files_as_they_were(tmp_path, name, is_renewed):
    """A file that a person has put back equals the older one, like one that a rollback replaced."""
    versions, file = tmp_path / "opt/notify", tmp_path / "etc/notify" / name
    old, new = (versions / version / "share" for version in ("1.0.0", "1.1.0"))
    for share in (old, new):
        share.mkdir(parents=True)
        files = f"config/{name}", "systemd/default"
        subprocess.run(["cp", "--parents", *files, share], cwd=ROOT, check=True)
    (old / "config" / name).write_text("# of 1.0\n")
    configure_from(old, tmp_path)
    (versions / "current").symlink_to("1.0.0")
    configure_from(new, tmp_path)
    (versions / "current").unlink()
    (versions / "current").symlink_to("1.1.0")
    expected = ((new if is_renewed else old) / "config" / name).read_text()
    file.write_text(expected)
    for _ in range(2):
        command = ["bash", "-c", _REFUSED_ROLLBACK, "rollback", tmp_path, old]
        subprocess.run(command, cwd=ROOT, check=True)
        assert file.read_text() == expected
        assert configure_from(new, tmp_path) == ""


@pytest.mark.parametrize("name", ["code/template.toml", "welcome/text.txt", "_shared/letter.html"])
def test_the_new_version_of_an_edited_template_stays_out_of_the_templates(
    configure_again, tmp_path, name
):
    """No version accepts a template that has a further file."""
    config = tmp_path / "etc/notify"
    for folder in (config, tmp_path / "opt/notify/.shipped"):
        with (folder / "templates" / name).open("a") as file:
            file.write("\n" if folder == config else "\n\n")
    before = {*(config / "templates").rglob("*")}
    assert f"save the new version as templates.new/{name}" in configure_again()
    assert {*(config / "templates").rglob("*")} == before
    shipped = (ROOT / "config/templates" / name).read_text()
    assert (config / "templates.new" / name).read_text() == shipped


def test_what_was_removed_stays_away(configure: Callable[..., str], tmp_path: Path) -> None:
    configure()
    sms = tmp_path / "etc/notify/channels/sms.toml"
    sms.unlink()
    assert configure() == ""
    assert not sms.exists()


@pytest.mark.parametrize(
    ("path", "change", "with_html"),
    [
        ("comments/text.txt", lambda path: path.write_text("Mine"), {"newsletter", "welcome"}),
        ("newsletter", shutil.rmtree, {"comments", "welcome"}),
        ("_shared/letter.html", Path.unlink, {"welcome"}),
    ],
)
def test_only_an_unchanged_template_gains_html(configure_again, tmp_path, path, change, with_html):
    templates = tmp_path / "etc/notify/templates"
    for folder in (templates, tmp_path / "opt/notify/.shipped/templates"):
        for name in ("comments", "newsletter"):
            (folder / name / "html.html").unlink()
    change(templates / path)
    assert "leaving out the new" in configure_again()
    assert configure_again() == ""
    assert {each.parent.name for each in templates.glob("*/html.html")} == with_html


def test_only_a_new_site_gets_the_example_of_a_sequence(configure_again, tmp_path):
    for folder in (tmp_path / "etc/notify", tmp_path / "opt/notify/.shipped"):
        for each in (folder / "sequences", *folder.glob("templates/trial-*")):
            shutil.rmtree(each)
    (tmp_path / "opt/notify/current").mkdir()
    configure_again()
    assert [*tmp_path.glob("etc/notify/sequences"), *tmp_path.glob("etc/notify/*/trial-*")] == []


def test_what_this_version_does_not_have_goes_unless_it_was_edited(
    configure: Callable[..., str], tmp_path: Path
) -> None:
    configure()
    for name in ("once.toml", "mine.toml"):
        last_shipped(tmp_path, "# of another version\n", name)
        (tmp_path / "etc/notify/channels" / name).write_text("# of another version\n")
    mine = tmp_path / "etc/notify/channels/mine.toml"
    mine.write_text("# mine\n")
    said = configure()
    assert said == "remove /etc/notify/channels/once.toml, which this version does not have\n"
    assert not mine.with_name("once.toml").exists()
    assert mine.read_text() == "# mine\n"


@pytest.mark.parametrize("name", ["links-secret", "receipts-secret", "encryption-key"])
def test_a_random_secret_is_created_once(configure, tmp_path, name):
    assert f"create /etc/notify/secrets/{name}" in configure()
    path = tmp_path / "etc/notify/secrets" / name
    secret = path.read_text()
    configure()
    assert path.read_text() == secret and len(secret) > 40


def test_nobody_else_may_read_it(first_installation: Path) -> None:
    for path in (first_installation / "etc/notify").rglob("*"):
        assert path.stat().st_mode & 0o007 == 0, path


def test_with_a_rabbitmq_of_its_own_its_users_are_used(
    configure: Callable[..., str], tmp_path: Path
) -> None:
    configure("local")
    lines = (tmp_path / "etc/notify/notify.toml").read_text().splitlines()
    assert 'urls = ["amqp://notify-worker@127.0.0.1:5672/notify"]' in lines
    assert 'management_url = "http://notify-monitor@127.0.0.1:15672"' in lines
    assert 'password_file = "broker-password"' in lines
    assert 'management_password_file = "management-password"' in lines
    assert 'url = "sqlite:////var/lib/notify/archive.sqlite3"' in lines


def test_the_login_to_redis_stays_whichever_version_comes(
    configure: Callable[..., str], tmp_path: Path
) -> None:
    configure()
    target = tmp_path / "etc/notify/notify.toml"
    last = tmp_path / "opt/notify/.shipped/notify.toml"
    (tmp_path / "opt/notify/.redis").touch()
    assert "update /etc/notify/notify.toml" in configure()
    login = {'url = "redis://default@127.0.0.1:6379/0"', 'password_file = "redis-password"'}
    assert login <= set(target.read_text().splitlines())
    assert configure() == ""
    # What nobody has edited is renewed, and keeps it.
    for path in (last, target):
        path.write_text(path.read_text() + "# of the version before\n")
    assert "update /etc/notify/notify.toml" in configure()
    assert login <= set(target.read_text().splitlines())
    assert "of the version before" not in target.read_text()


_UNITS = """
source ops/install
root=$1 prefix=/opt/notify yes=yes version=2
install_units
"""


def test_units_of_other_versions_go_and_a_persons_own_stay(tmp_path: Path) -> None:
    shipped = {"1": ["notify-once.service", "notify-beat.service"], "2": ["notify-beat.service"]}
    for version, names in shipped.items():
        place = tmp_path / "opt/notify" / version / "share/systemd"
        place.mkdir(parents=True)
        for name in (*names, "notify.target"):
            (place / name).write_text(version)
    units = tmp_path / "usr/local/lib/systemd/system"
    units.mkdir(parents=True)
    for name in ("notify-once.service", "notify-beat.service", "notify-backup.service"):
        (units / name).write_text("1")
    (tmp_path / "opt/notify/2/share/systemd/notify-report.timer").write_text("2")
    (units / "notify-report.timer").write_text("mine, before Notify had one of this name")
    subprocess.run(["bash", "-c", _UNITS, "units", str(tmp_path)], cwd=ROOT, check=True)
    found = {path.name: path.read_text() for path in units.iterdir()}
    assert found == {
        "notify-backup.service": "1",
        "notify-beat.service": "2",
        "notify-report.timer": "mine, before Notify had one of this name",
        "notify.target": "2",
    }


# Each word of a history is one run of a script, without its services.
_HISTORY = """
source ops/install
root=$1 yes=yes
for x in configure install_units install_command restart_one_by_one; do eval "$x() { :; }"; done
killed() {
    version=$1
    mkdir -p "$root$prefix/$1" && touch "$root$prefix/$1"/.{complete,unproven}
    switch_to "$1"
}
works() { killed "$1" && rm "$root$prefix/$1/.unproven" && forget_old_versions; }
fails() { killed "$1" && ! (go_back unit); }
rollback() { switch_to "$(link_name previous)"; }
for run in $2; do (${run/:/ }) >&2; done
echo "$(current_version),$(link_name previous),$(versions | sort | xargs)"
"""


@pytest.mark.parametrize(
    ("history", "current_previous_kept"),
    [
        ("works:1 fails:2", "1,,1 2"),
        ("works:1 works:2 fails:3", "2,1,1 2 3"),
        ("works:1 works:2 fails:3 works:4", "4,2,1 2 4"),
        ("works:1 works:2 killed:3 fails:3", "2,1,1 2 3"),
        ("works:1 works:2 killed:3 fails:4", "2,1,1 2 3 4"),
        ("works:1 works:2 killed:3 rollback", "2,1,1 2 3"),
        ("works:1 works:2 rollback rollback", "2,1,1 2"),
        ("works:1 works:2 rollback fails:2", "1,,1 2"),
        ("works:1 works:2 works:3 works:4", "4,3,2 3 4"),
        ("fails:1 works:2", "2,,2"),
        ("works:0.10.0 fails:0.11.0", "0.10.0,,0.10.0 0.11.0"),
        ("works:0.9.0 fails:0.11.0", "0.11.0,0.9.0,0.11.0 0.9.0"),
    ],
)
def test_the_way_back_always_leads_to_a_version_that_worked(
    tmp_path: Path, history: str, current_previous_kept: str
) -> None:
    command = ["bash", "-c", _HISTORY, "history", str(tmp_path), history]
    assert subprocess.check_output(command, cwd=ROOT, text=True).strip() == current_previous_kept


_WAY_BACK = """
source ops/installer/installing
prefix=$1
installed() {
    folder=$prefix/$1/lib/python3.11/site-packages/notify/$2/migrations
    mkdir -p "$folder" && echo "NEWEST: Final = $3" >"$folder/__init__.py"
}
installed 9.0.0 stores/archive 13
installed "$2" archive "$3"
ln -s 9.0.0 "$prefix/current"
check_way_back "$2" "nothing was changed"
"""


@pytest.mark.parametrize(
    ("wanted", "schema", "is_refused"),
    [
        ("0.1.0+b1234567-py3.11", 13, True),
        ("0.9.0+b1234567-py3.11", 13, True),
        ("0.10.0+b1234567-py3.11", 13, False),
        ("0.10.0+b1234567-py3.11", 12, True),
    ],
)
def test_an_early_release_or_an_older_schema_needs_a_backup(tmp_path, wanted, schema, is_refused):
    command = ["bash", "-ec", _WAY_BACK, "rollback", str(tmp_path), wanted, str(schema)]
    done = subprocess.run(command, cwd=ROOT, text=True, capture_output=True, timeout=60)
    assert (done.returncode, "needs the backup" in done.stderr) == (is_refused, is_refused)


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["--fast"], "unknown argument: --fast"),
        (["--without", "worker"], "must list some of exporter,archiver,beat,api, not worker"),
        (["--rabbitmq", "nearby"], "--rabbitmq: must be local or elsewhere, not nearby"),
        (["--python", "/bin/false"], "/bin/false is not Python 3.11 or later"),
    ],
)
def test_what_cannot_be_is_said_at_once(arguments: list[str], said: str) -> None:
    ended = subprocess.run(
        ["ops/install", *arguments], cwd=ROOT, capture_output=True, text=True, check=False
    )
    assert ended.returncode == 1
    assert said in ended.stderr
    assert ended.stdout == ""


# The functions of ops/rabbitmq/setup, with a node that names the file $1.
_ADVANCED = """
source <(sed '$d' ops/rabbitmq/setup)
named=$1 yes=$2
rabbitmqctl() { [[ -n $named ]] && echo "\\"$named\\""; }
umask 077
keep_retries_punctual
"""


def set_up_retries(file, yes="yes"):
    command = ["bash", "-c", _ADVANCED, "setup", str(file), yes]
    return subprocess.check_output(command, cwd=ROOT, text=True, timeout=60)


def test_rabbitmq_gets_the_setting_for_punctual_retries_once(tmp_path):
    file = tmp_path / "advanced.config"
    assert set_up_retries(file, yes="").startswith(f"would: create {file}")
    assert not file.exists()
    assert set_up_retries(file).startswith(f"create {file}")
    assert file.read_text().endswith("\n" + RABBITMQ_ADVANCED_SETTINGS)
    assert file.stat().st_mode & 0o777 == 0o644
    assert set_up_retries(file) == ""


@pytest.mark.parametrize("name", ["advanced.config", "rabbitmq.config"])
@pytest.mark.parametrize(
    ("text", "is_reminded"),
    [
        ("[].\n", True),
        (f"% {RABBITMQ_ADVANCED_SETTINGS}[].\n", True),
        (RABBITMQ_ADVANCED_SETTINGS.replace("5000", "180000"), False),
    ],
)
def test_a_sites_own_rabbitmq_settings_stay(tmp_path, name, text, is_reminded):
    (tmp_path / name).write_text(text)
    assert ("three minutes late" in set_up_retries(tmp_path / "advanced.config")) == is_reminded
    assert {each.name: each.read_text() for each in tmp_path.iterdir()} == {name: text}


def test_an_advanced_config_that_cannot_be_written_stops_no_installation(tmp_path):
    (tmp_path / "advanced.config.tmp").mkdir()
    assert "could not be written" in set_up_retries(tmp_path / "advanced.config")
    assert "was not found" in set_up_retries(tmp_path / "in-a-container/advanced.config")
    assert "was not found" in set_up_retries("")


def test_help_is_the_text_at_the_top() -> None:
    for program in ("ops/install", "ops/rollback", "ops/uninstall", "ops/rabbitmq/setup"):
        ended = subprocess.run(
            [program, "--help"], cwd=ROOT, capture_output=True, text=True, check=True
        )
        assert "--yes" in ended.stdout
        assert "set -euo" not in ended.stdout


def test_a_dry_run_below_another_root_touches_nothing(tmp_path: Path) -> None:
    ended = subprocess.run(
        ["ops/install", "--root", str(tmp_path)],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert ended.returncode == 0, ended.stderr
    assert "would: build /opt/notify/" in ended.stdout
    assert ended.stdout.endswith("nothing was changed. Add --yes to make these changes.\n")
    assert list(tmp_path.iterdir()) == []
