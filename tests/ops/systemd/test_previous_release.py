"""A site of the previous release is upgraded by the installer, and rolled back.

The tests follow one machine, in this order. They need git's history.
"""

import pytest

from tests.ops.systemd.host import Host
from tests.ops.systemd.runbook import rolling_back, upgrading
from tests.support.release_data import PREVIOUS

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.slow, pytest.mark.timeout(1800)]

EDITED = "/etc/notify/templates/code/template.toml"
# The installer keeps an edited file, so these stay as the previous release has shipped them.
KEPT = "/etc/notify/notify.toml", "/etc/notify/channels/sms.toml", EDITED
DEFAULTS = """
import sys
from notify import load_settings

settings = load_settings(sys.argv[1])
sms = settings.channel("sms")
print(sms.second_try, sms.providers[0].limits, settings.suppressions, settings.smtp, sep="\\n")
"""
MERGE = """
cd /etc/notify
find . -type f -name '*.new' | while read -r new; do mv "$new" "${new%.new}"; done
if [[ -d templates.new ]]; then cp -r templates.new/. templates && rm -r templates.new; fi
systemctl restart 'notify-*'
"""


def sends_a_code(host: Host, id: str) -> None:
    code = "--template", "code", "--var", "code=123456"
    host.run("notify", "send", "sms", "+491701234567", *code, "--id", id)
    host.wait_delivered(id)


def has_the_files_of(host: Host, version: str) -> None:
    """Compares the command, a unit and an unedited channel with those that the version ships."""
    for shipped, installed in (
        ("ops/notify-command", "/usr/local/bin/notify"),
        ("systemd/notify-api.service", "/usr/local/lib/systemd/system/notify-api.service"),
        ("config/channels/email.toml", "/etc/notify/channels/email.toml"),
    ):
        host.run("cmp", f"/opt/notify/{version}/share/{shipped}", installed)


@pytest.fixture(scope="module")
def previous(bare: Host) -> str:
    """The version that is installed first."""
    bare.install_release(PREVIOUS)
    return bare.version()


def test_the_upgrade_leaves_a_configuration_that_both_releases_accept(bare: Host, previous: str):
    bare.shell(f"echo '# edited' | tee -a {' '.join(KEPT)}")
    said = bare.follow(upgrading("Install")[1:], bare.checkout("next", "99.0.0"))
    assert "notify prepare" in said and "stop the processes" not in said
    assert bare.version().startswith("99.0.0+")
    assert all(bare.machine.read(each).endswith("# edited\n") for each in KEPT)
    bare.run(f"/opt/notify/{previous}/bin/notify", "--config", "/etc/notify", "config", "check")
    sends_a_code(bare, "upgraded")


def test_the_previous_releases_files_give_the_new_defaults(bare: Host):
    python = "/opt/notify/current/bin/python", "-c", DEFAULTS
    shipped = bare.run(*python, "/opt/notify/current/share/config")
    assert "priorities=('urgent',)" in shipped
    assert bare.run(*python, "/etc/notify") == shipped


def test_a_refused_rollback_changes_no_file(bare: Host):
    # No release has this setting, so the test does not depend on what the previous one refuses.
    bare.machine.write("/etc/notify/templates/mine/template.toml", "no_such_setting = true\n")
    bare.shell("cp -a /etc/notify /root/before")
    said = bare.shell("/opt/notify/current/share/ops/rollback --yes", check=False)
    assert "nothing was switched" in said
    assert bare.shell("diff -r /root/before /etc/notify", check=False) == ""
    bare.shell("rm -r /etc/notify/templates/mine")


def test_with_the_new_files_merged_the_site_is_green(bare: Host):
    bare.shell(MERGE)
    bare.wait_green()
    sends_a_code(bare, "merged")


def test_the_rollback_returns_to_the_previous_files(bare: Host, previous: str):
    bare.follow(rolling_back("Switch"))
    assert bare.version() == previous
    bare.wait_green()
    sends_a_code(bare, "rolled-back")
    has_the_files_of(bare, previous)
    assert bare.accepted() == {"upgraded": 1, "merged": 1, "rolled-back": 1}


def test_its_own_script_undoes_the_rollback(bare: Host):
    """That script reads the other version's schema, command, units and configuration by path."""
    bare.follow(rolling_back("Switch"))
    assert bare.version().startswith("99.0.0+")
    has_the_files_of(bare, bare.version())
    sends_a_code(bare, "returned")
