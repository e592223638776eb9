"""SIGHUP: what changes in a running process, what does not, and what is refused."""

import logging
import os
import threading
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from notify.archiver.process import _CONFIG_SECTIONS as ARCHIVER_SECTIONS
from notify.config import Settings, load_settings
from notify.delivery.health import ProviderHealth
from notify.delivery.providers import Providers
from notify.errors import ConfigError
from notify.runtime.telemetry.reloading import Reloader, differing
from notify.runtime.telemetry.systemd import supervised
from notify.worker import process as worker
from notify.worker.process import adoptable, make_reloader
from notify.worker.stopping import stop_problem

SHIPPED = Path(__file__).parents[3] / "config"


@pytest.fixture
def config(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., Settings]:
    """The shipped configuration with replacements: ``config("sms", old="new")``."""
    for variable in [each for each in os.environ if each.startswith("NOTIFY_")]:
        monkeypatch.delenv(variable)
    monkeypatch.setenv("NOTIFY_CONFIG", str(tmp_path / "config"))

    def make(name: str = "", *changes: tuple[str, str]) -> Settings:
        root = tmp_path / "config"
        for path in sorted(SHIPPED.rglob("*.toml")):
            target = root / path.relative_to(SHIPPED)
            target.parent.mkdir(parents=True, exist_ok=True)
            text = path.read_text()
            if path.stem == name:
                for old, new in changes:
                    assert old in text
                    text = text.replace(old, new, 1)
            target.write_text(text)
        return load_settings(root, {})

    return make


SECOND = """
[[providers]]
name = "second"
type = "profile"
profile = "generic-http"
values.url = "http://127.0.0.1:1/sms"
"""


def test_what_differs_is_named_by_its_key_and_never_by_its_value(
    config: Callable[..., Settings],
) -> None:
    old = config()
    new = config(
        "sms",
        ("[retry]\n", '[send]\nmax_bytes = 9000\n[retry]\nfirst = "7s"\n'),
        ('name = "sandbox-sms"', 'name = "other"'),
    )
    assert differing(old, old) == []
    changed = ["providers", "retry.first", "send.max_bytes"]
    assert differing(old, new) == [f"channels.sms.{key}" for key in changed]


def test_retries_throttles_limits_and_order_change_and_nothing_else(
    config: Callable[..., Settings],
) -> None:
    old = config("sms").channel("sms")
    new = config(
        "sms",
        ("[retry]\n", '[send]\nmax_bytes = 9000\n[retry]\nfirst = "7s"\n'),
        ('# rate = "50/s"', 'rate = "5/s"'),
        ("# daily = 100000\n", "[providers.breaker]\nerror_rate = 0.9\n"),
        ('name = "sandbox-sms"', 'name = "sandbox-sms"\nweight = 2'),
        ("concurrency = 8", "concurrency = 9"),
        ("/sms", "/other"),
    ).channel("sms")
    adopted = adoptable(old, new)
    assert adopted.retry.first == 7
    (provider,) = adopted.providers
    assert (provider.limits.rate, provider.weight, provider.breaker.error_rate) == (5, 2, 0.9)
    assert provider.values == old.providers[0].values  # type: ignore[union-attr]
    assert adopted.queues == old.queues
    assert adopted.send == old.send


def test_a_provider_more_or_less_needs_a_restart(config: Callable[..., Settings]) -> None:
    old = config().channel("sms")
    path_text = (SHIPPED / "channels" / "sms.toml").read_text()
    new = config("sms", (path_text[-20:], path_text[-20:] + SECOND)).channel("sms")
    assert len(new.providers) == 2
    assert adoptable(old, new).providers == old.providers
    assert adoptable(new, old).providers == new.providers


def test_providers_go_on_with_what_was_adopted(config: Callable[..., Settings]) -> None:
    path_text = (SHIPPED / "channels" / "sms.toml").read_text()
    two = (path_text[-20:], path_text[-20:] + SECOND)
    old = config("sms", two).channel("sms")
    limits: Any = SimpleNamespace()
    health = ProviderHealth("sms", old.providers, limits, owner="me", lease=30)
    provider: Any = SimpleNamespace(name="any")
    providers = Providers(
        old,
        {each.name: provider for each in old.providers},
        health,
        limits,
        concurrency=1,
        suppression_key=lambda _: "",
        pause=lambda _: False,
    )
    turned = old.model_copy(update={"providers": tuple(reversed(old.providers))})
    providers.adopt(turned)
    assert [each.name for each in health.statuses(urgent=True)] == ["second", "sandbox-sms"]


class Scene:
    """A process whose configuration a test changes."""

    def __init__(self, settings: Settings, sections: list[str], **options: Any) -> None:
        self.notes: list[str] = []
        self.reloader = Reloader(settings, sections=sections, then=self.notes.append, **options)


@pytest.fixture(autouse=True)
def _logging() -> Any:
    root = logging.getLogger()
    before = root.handlers[:], root.level
    yield
    root.handlers[:], root.level = before


def test_what_needs_a_restart_is_said_if_it_is_of_concern(config: Callable[..., Settings]) -> None:
    scene = Scene(config(), ["broker", "log"])
    config(
        "notify",
        ("[broker]\n", '[log]\nlevel = "DEBUG"\n[broker]\nheartbeat = 9\n'),
        ("[redis]\n", '[redis]\nprefix = "other"\n'),
    )
    scene.reloader.reload()
    assert scene.notes == ["restart to use the new broker.heartbeat"]
    assert logging.getLogger().level == logging.DEBUG
    config()
    scene.reloader.reload()
    assert scene.notes[-1] == ""
    assert logging.getLogger().level == logging.INFO


def test_what_is_wrong_changes_nothing(config: Callable[..., Settings], tmp_path: Path) -> None:
    scene = Scene(config(), ["log"])
    (tmp_path / "config" / "notify.toml").write_text('[log]\nlevel = "LOUD"\n')
    scene.reloader.reload()
    assert scene.notes == ["new configuration refused, see the log"]


def test_what_is_wrong_with_a_profile_is_named_and_the_rest_adopted(
    config: Callable[..., Settings], tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    scene = Scene(config(), ["log"])
    profiles = tmp_path / "config" / "providers"
    profiles.mkdir(exist_ok=True)
    head = 'title = "Ours"\nsource = "https://example.com/"\nchannels = ["sms"]\n'
    request = '[request]\nurl = "https://example.com/"\njson = { at = 2026-12-17 }\n'
    (profiles / "ours.toml").write_text(head + request)
    scene.reloader.reload()
    assert scene.notes == ["part of the new configuration refused, see the log"]
    (record,) = [each for each in caplog.records if "refused" in each.msg]
    assert "ours.toml: request.json.at: JSON has no dates" in str(vars(record))


def test_whatever_happens_the_process_says_that_it_goes_on(
    config: Callable[..., Settings],
) -> None:
    def failing(old: Settings, new: Settings) -> Settings:
        raise OSError("disk")

    scene = Scene(config(), ["log"], adopt=failing)
    with pytest.raises(OSError, match="disk"):
        scene.reloader.reload()
    assert len(scene.notes) == 1


def test_a_worker_without_its_channel_goes_on_with_the_old_one(
    config: Callable[..., Settings], tmp_path: Path
) -> None:
    settings = config()
    adopted: list[object] = []
    pipeline: Any = SimpleNamespace(name="sms", adopt=adopted.append)
    notes: list[str] = []
    reloader = make_reloader(settings, [pipeline], notes.append)
    (tmp_path / "config" / "channels" / "sms.toml").unlink()
    reloader.reload()
    assert adopted == []
    assert notes == ["restart to use the new channels.sms"]


@pytest.mark.parametrize("at_start", ["misspelled = 1", None], ids=["corrected", "new"])
@pytest.mark.parametrize(
    ("serves_all", "breaks_another", "note"),
    [
        (True, False, "restart to use the new channels.sms"),
        (False, False, ""),
        (
            True,
            True,
            "part of the new configuration refused, see the log; "
            "restart to use the new channels.sms",
        ),
    ],
)
def test_a_channel_that_the_worker_has_not_started_needs_a_restart(
    config, tmp_path, at_start, serves_all, breaks_another, note
):
    config()
    sms = tmp_path / "config" / "channels" / "sms.toml"
    correct = sms.read_text()
    sms.unlink()
    if at_start:
        sms.write_text(f"{at_start}\n{correct}")
    notes = []
    pipeline = SimpleNamespace(name="email", adopt=lambda _: None)
    reloader = make_reloader(load_settings(), [pipeline], notes.append, serves_all=serves_all)
    sms.write_text(correct)
    if breaks_another:
        sms.with_name("email.toml").write_text("[broken")
    reloader.reload()
    reloader.reload()
    assert notes == [note, note]


REFUSED = "part of the new configuration refused, see the log"
NAME = 'name = "sandbox-sms"'
CONTENT = '\n[content]\nkeep = "7d"\n'


@pytest.fixture
def edit(config, tmp_path):
    """Replaces a text in a file of a site with a callback, or else appends to the file."""
    config()

    def change(name, new, old=None):
        path = tmp_path / "config" / name
        path.parent.mkdir(exist_ok=True)
        text = path.read_text() if path.exists() else ""
        assert old is None or old in text
        path.write_text(text + new if old is None else text.replace(old, new, 1))
        path.chmod(0o600)

    change("secrets/secret", "A" * 43 + "=")
    change("callbacks.toml", '[shop]\nurl = "https://shop.example/"\nsecret_file = "secret"\n')
    return change


def start_worker(channel, **options):
    """Returns a function that reloads and returns the note, and what the worker has adopted."""
    notes, adopted = [], []
    pipeline = SimpleNamespace(name=channel, adopt=adopted.append)
    reloader = make_reloader(load_settings(), [pipeline], notes.append, **options)
    return lambda: reloader.reload() or notes[-1], adopted


@pytest.mark.parametrize("breaks_another", [False, True])
def test_the_archiver_asks_for_a_restart_to_consume_replies_and_content(edit, breaks_another):
    scene = Scene(load_settings(), ARCHIVER_SECTIONS)
    asked = f"{REFUSED}; " * breaks_another + "restart to use the new channels.sms.providers"
    edit("categories.toml", "[broken" * breaks_another)
    edit("channels/sms.toml", f'{NAME}\nreplies_callback = "shop"', NAME)
    scene.reloader.reload()
    edit("channels/email.toml", CONTENT)
    scene.reloader.reload()
    assert scene.notes == [asked, f"{asked}, channels.email.content"]

    restarted = Scene(load_settings(), ARCHIVER_SECTIONS)
    edit("channels/sms.toml", CONTENT)
    restarted.reloader.reload()
    assert restarted.notes == [REFUSED * breaks_another]


def test_a_worker_adopts_a_stop_scope(edit):
    edit("channels/sms.toml", f'{NAME}\napplications = ["shop"]\nstop_scope = "all"', NAME)
    edit("channels/sms.toml", SECOND)
    reload, adopted = start_worker("sms", serves_all=True)
    edit("channels/sms.toml", 'stop_scope = "optional"', 'stop_scope = "all"')
    assert reload() == ""
    assert [each.stop_scope for each in adopted[-1].providers] == ["optional", "all"]


@pytest.mark.parametrize("instead", ["", CONTENT.replace("7d", "1d")], ids=["removed", "changed"])
def test_other_content_needs_a_restart_even_while_another_file_is_wrong(edit, instead):
    edit("channels/sms.toml", CONTENT)
    reload, _ = start_worker("sms")
    edit("channels/sms.toml", instead, CONTENT)
    assert reload() == "restart to use the new channels.sms.content.keep"
    edit("channels/email.toml", "[broken")
    assert reload() == f"{REFUSED}; restart to use the new channels.sms.content.keep"


def test_a_worker_of_person_needs_a_restart_for_the_channels_of_its_messages(edit):
    def enable(name):
        edit(f"channels/{name}.toml", (SHIPPED / f"channels/optional/{name}.toml").read_text())

    enable("person")
    reload, _ = start_worker("person")
    edit("channels/sms.toml", 'rate = "5/s"', '# rate = "50/s"')
    assert reload() == ""
    enable("whatsapp")
    assert reload() == "restart to use the new channels.whatsapp"


def test_callbacks_beside_tenants_endpoints_need_no_restart(edit):
    edit("notify.toml", '\n[encryption]\nkey_file = "secret"\n')
    reload, adopted = start_worker("webhook")
    assert reload() == ""
    assert len(adopted[-1].providers) == 3
    edit("callbacks.toml", "[broken")
    assert reload() == REFUSED


def test_a_long_deadline_needs_a_longer_stop(
    config: Callable[..., Settings], monkeypatch: pytest.MonkeyPatch
) -> None:
    settings = config("sms", ("[retry]\n", '[send]\ndeadline = "80s"\n[retry]\n'))
    assert stop_problem(settings, "email") == ""
    assert "send.deadline: stopping may take 93 s, and systemd waits 90 s" in stop_problem(
        settings, "sms"
    )
    monkeypatch.setenv("NOTIFY_STOP_TIMEOUT", "180")
    assert stop_problem(settings, "sms") == ""
    monkeypatch.setenv("NOTIFY_STOP_TIMEOUT", "90")
    monkeypatch.setenv("NOTIFY_SOCKET", "/nowhere")
    assert supervised()
    with pytest.raises(ConfigError, match="deadline"):
        worker.check(settings, [("email", "urgent"), ("sms", "urgent")])


def test_reloading_twice_at_once_is_one_after_the_other(config: Callable[..., Settings]) -> None:
    inside, most = 0, 0
    lock = threading.Lock()

    def slow(old: Settings, new: Settings) -> Settings:
        nonlocal inside, most
        with lock:
            inside += 1
            most = max(most, inside)
        threading.Event().wait(0.05)
        with lock:
            inside -= 1
        return old

    scene = Scene(config(), ["log"], adopt=slow)
    threads = [threading.Thread(target=scene.reloader.reload) for _ in range(3)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert most == 1
    assert len(scene.notes) == 3
