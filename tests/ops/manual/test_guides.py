"""README and the guides are true: their commands, programs, files and links work as they stand."""

import io
import re
import shlex
import shutil
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from notify.config import load_settings
from tests.ops.manual.programs import NOTIFY_NOT_RUN
from tests.support.archive.replayable import die
from tests.support.cli.running import Ran, shell_of
from tests.support.deployment import Deployment, sms
from tests.support.manual import (
    ALL,
    GUIDES,
    MANUAL,
    REFERENCE,
    ROOT,
    VENDORS,
    WITHOUT_COMMANDS,
    commands,
    fenced,
)

pytestmark = pytest.mark.unit

ANSWERS = (0, 1, 5)  # no, and in part, are answers too
GATEWAYS = "".join(
    f'[[providers]]\nname = "{name}"\ntype = "profile"\nprofile = "generic-http"\n'
    'values.url = "${NOTIFY_SANDBOX_HTTP}/sms"\n'
    for name in ("first-gateway", "second-gateway")
)
OTHERS = [ROOT / name for name in ("CHANGELOG.md", "notify/README.md")]
OTHERS += sorted(ROOT.glob("tests/**/README.md"))
OTHERS += [ROOT / ".ci/README.md", ROOT / ".github/CONTRIBUTING.md"]
OTHERS += [ROOT / "ops/dev/benching/README.md"]
OTHERS += [ROOT / "notify/libraries.md", *sorted(ROOT.glob("notify/*/**/README.md"))]
EXAMPLES = [page for page in VENDORS if any(name for name, _ in fenced(page, "toml"))]
pages = pytest.mark.parametrize("page", [*GUIDES, *EXAMPLES], ids=lambda path: path.stem)


@pytest.fixture
def shell(
    page: Path,
    deploy: Callable[..., Deployment],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> Callable[..., Ran]:
    """In a folder with what the guides speak of."""
    providers = {"sms": GATEWAYS}
    if page.stem in ("push", "whatsapp"):
        shipped = (ROOT / f"config/channels/optional/{page.stem}.toml").read_text()
        providers[page.stem] = shipped[shipped.index("[[providers]]") :]
    if page.stem == "inbox":
        providers["inbox"] = "\n"
    if page.stem in ("workflows", "people", "whatsapp", "sequences"):
        providers["person"] = "\n"
    deployment = deploy(providers=providers)
    if page.stem == "customer-webhooks":
        deployment.environ["NOTIFY_ENCRYPTION_KEY"] = "secret" * 8
    config = Path(deployment.environ["NOTIFY_CONFIG"])
    shutil.copytree(ROOT / "config" / "templates", config / "templates")
    shutil.copytree(ROOT / "config" / "sequences", config / "sequences")
    if page.stem == "whatsapp":
        shutil.copytree(ROOT / "config" / "examples", config / "templates", dirs_exist_ok=True)
    shutil.copy(ROOT / "config" / "categories.toml", config)
    (tmp_path / "invoices").mkdir()
    (tmp_path / "invoices" / "7.pdf").write_bytes(b"%PDF-1.7")
    with (config / "channels" / "email.toml").open("a") as email:
        email.write(f'[attachments]\nfolders = {{ invoices = "{tmp_path}/invoices" }}\n')
        email.write('[senders]\nallowed = ["Shop <shop@example.com>"]\n')
    (tmp_path / "key").write_text("secret" * 8)
    (config / "callbacks.toml").write_text(
        f'[shop]\nurl = "{deployment.sandbox.http_url}/hook/shop"\nsecret_file = "{tmp_path}/key"\n'
    )
    (tmp_path / "config").symlink_to(config)
    deployment.store.add([die(deployment, sms(id="order-7"))])
    monkeypatch.chdir(tmp_path)
    return shell_of(deployment, monkeypatch, capsys)


@pytest.mark.broker
@pytest.mark.redis
@pytest.mark.parametrize(
    "page",
    # tests/delivery/accounts follows that guide, with a mock of its vendor.
    [page for page in GUIDES if page not in WITHOUT_COMMANDS and page.stem != "tenant-accounts"],
    ids=lambda path: path.stem,
)
def test_commands_and_programs_run(
    page: Path, shell: Callable[..., Ran], monkeypatch: pytest.MonkeyPatch
) -> None:
    """One after the other, as somebody does who follows the page."""
    for name, text in fenced(page, "csv"):
        Path(name).write_text(text, encoding="utf-8")
    wrong = []
    for command in commands(page):
        program, *words = command.words
        if program != "notify" or any(tuple(words[: len(n)]) == n for n in NOTIFY_NOT_RUN):
            continue
        piped = shlex.split(command.line)[1] if command.line.startswith("echo ") else ""
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(piped.encode())))
        ran = shell(*("order-7" if word == "ID" else word for word in words))
        if ran.crash or ran.code not in ANSWERS or not (ran.out or ran.err):
            wrong.append(f"{command.line}: {ran.code}: {ran.err or ran.out}")
    assert not wrong, "\n".join(wrong)
    for name, program in fenced(page, "python"):
        code = compile(program, str(page), "exec")
        # A named block is part of the reader's application: see test_application.py.
        if not name:
            exec(code, {"__name__": page.stem})


@pages
def test_each_part_of_the_configuration_is_valid(page: Path, tmp_path: Path) -> None:
    config = tmp_path / "config"
    shutil.copytree(ROOT / "config", config)
    (config / "secrets").mkdir()
    blocks = fenced(page, "toml")
    if page in VENDORS:
        # The first block is a blank form. The examples assume that receipts are enabled.
        blocks[0] = fenced(MANUAL.with_name("callbacks.md"), "toml")[0]
    for name, text in blocks:
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text, encoding="utf-8")
        for secret in re.findall(r'_file = "([^"]+)"', text):
            (config / "secrets" / secret).write_text("secret" * 8)
    assert load_settings(config, environ={}).problems == []


@pytest.mark.parametrize(
    "page",
    [*GUIDES, *ALL, *sorted(REFERENCE.rglob("*.md")), *OTHERS],
    ids=lambda path: str(path.relative_to(ROOT)),
)
def test_each_link_leads_somewhere(page: Path) -> None:
    text = page.read_text(encoding="utf-8")
    for target, section in re.findall(r"\]\((?!https:)([^)#]*)#?([^)]*)\)", text):
        linked = page.parent / target if target else page
        assert linked.exists(), target
        if section:
            headings = re.findall(r"^#+ (.*)$", linked.read_text(encoding="utf-8"), flags=re.M)
            assert section in {
                re.sub(r"[^\w -]", "", each.lower()).replace(" ", "-") for each in headings
            }


def test_the_upgrade_checklist_has_no_command_that_an_installed_host_may_not_run() -> None:
    """The installer's RabbitMQ users may not declare queues."""
    checklist = (MANUAL.parent / "upgrading.md").read_text(encoding="utf-8")
    assert "    notify queues declare" not in checklist


def test_the_index_links_to_every_guide() -> None:
    text = MANUAL.read_text(encoding="utf-8")
    guides = [page.name for page in GUIDES[1:] if page != MANUAL]
    assert [name for name in guides if f"]({name})" not in text] == []
