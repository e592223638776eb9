"""A site under mixed traffic, failures, reloads and rotations keeps working, and does not grow.

SOAK_MINUTES changes the duration, and SOAK_RELEASE runs the processes of an earlier commit.
"""

import math
import os
import signal
import time
from base64 import b64encode
from collections import Counter, defaultdict
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from benching.checkouts import HERE, export
from tests.support.deployment import PROVIDERS, ROOT, Process
from tests.support.ports import first_of
from tests.support.providers.peers import Peer, make_certificate, server_side
from tests.support.workflows.shop import FILES, SCOPES, Shop
from tests.tools.soak.accounts import MailAccount, Secret, SmsAccount
from tests.tools.soak.traffic import Traffic
from tests.tools.soak.usage import judge, usage

# A round takes a second, or longer on a busy machine. Caches and pools fill with work, not with
# time, so the warm-up and the measurement are counted in rounds.
ROUNDS = round(60 * float(os.environ.get("SOAK_MINUTES", "15")))
PROCESSES = ("archiver", "worker urgent", "worker normal", "api", "beat", "exporter")
ROUNDS_PER_CYCLE = 30
MAIL = """
[[providers]]
name = "mails"
type = "smtp"
host = "127.0.0.1"
port = {port}
ca_file = "{ca_file}"
username = "shop"
password_file = "{password}"
sender = "notify@example.com"
"""
GATEWAY = """
[[providers]]
name = "france"
type = "profile"
profile = "generic-http"
countries = ["+33"]
values.url = "{url}"
secrets.token_file = "{token}"
"""


@pytest.fixture
def site(deploy, tmp_path):
    """The application, and the accounts at its mail server and its gateway."""
    certificate = make_certificate(tmp_path)
    mails, texts = (
        MailAccount(Secret(tmp_path / "password")),
        SmsAccount(Secret(tmp_path / "token")),
    )
    push = (ROOT / "config/channels/optional/push.toml").read_text()
    with mails.running(server_side(*certificate)), Peer(texts.serve) as gateway:
        french = GATEWAY.format(url=gateway.url, token=texts.token.path)
        providers = {
            "email": MAIL.format(
                port=mails.port, ca_file=certificate[0], password=mails.password.path
            ),
            "sms": f'{french}{PROVIDERS["sms"]}countries = ["+49"]\n',
            "push": push[push.index("\n[[providers]]") :],
            "person": "\n",
            "inbox": "\n",
        }
        deployment = deploy(
            providers=providers, concurrency=32, give_up_after="20s", deadline="15s"
        )
        yield configure(deployment), mails, texts
        for process in deployment.processes:  # aiosmtpd does not close its clients' connections.
            process.kill()


def configure(deployment):
    config, api = Path(deployment.environ["NOTIFY_CONFIG"]), deployment.api_url
    callback = f'url = "{deployment.sandbox.http_url}/hook/shop"\nsecret_file = "key"'
    own = {
        "secrets/key": b64encode(os.urandom(32)).decode(),
        "callbacks.toml": f"[shop]\n{callback}",
    }
    for name, text in (FILES | own | {"channels/person.toml": ""}).items():
        (config / name).parent.mkdir(parents=True, exist_ok=True)
        (config / name).write_text(text)
    # The worker's total concurrency is about the shipped one, because it tunes the collector.
    email = config / "channels/email.toml"
    email.write_text(email.read_text().replace("concurrency = 32", "concurrency = 4"))
    deployment.environ |= {
        "NOTIFY_API_LISTEN": urlsplit(api).netloc,
        "NOTIFY_RECEIPTS_URL": f"{api}/receipts",
        "NOTIFY_RECEIPTS_SECRET_FILE": "key",
        "NOTIFY_LINKS_URL": f"{api}/p",
        "NOTIFY_LINKS_SECRET_FILE": "key",
        "NOTIFY_ENCRYPTION_KEY_FILE": "key",
        "NOTIFY_METRICS_FIRST_PORT": str(first_of(20)),
        "STATE_DIRECTORY": str(deployment.directory),
    }
    scopes = f"{SCOPES} --scope broadcast --scope tenants --scope endpoints"
    more = "--callback shop --priority urgent --priority normal"
    shop = Shop(deployment, deployment.api_key("shop", *scopes.split(), *more.split()))
    shop.urls = [api]
    return shop


def start(deployment, name):
    """Starts a new interpreter, because a fork would share its memory."""
    commit = os.environ.get("SOAK_RELEASE")
    code = export(commit) if commit else HERE
    log = deployment.directory / f"{name}.log"
    process = Process(
        name.split(), deployment.environ, log, fork=False, python=code.python, root=code.root
    )
    deployment.processes.append(process)
    deployment.until_logged(process, "archiver consuming" if name == "archiver" else '"ready"', 120)
    return process.popen


def edit_and_reload(deployment, processes, number):
    template = Path(deployment.environ["NOTIFY_CONFIG"], "templates/letter/text.txt")
    edited = deployment.directory / "edited"
    edited.write_text(f"Edition {number}: {{{{ number }}}}")
    edited.replace(template)
    for process in processes.values():
        process.send_signal(signal.SIGHUP)


@pytest.mark.broker
@pytest.mark.redis
@pytest.mark.drill
@pytest.mark.soak
@pytest.mark.timeout(5 * ROUNDS + 600)
@pytest.mark.filterwarnings("ignore:Session.login_data:DeprecationWarning")
def test_memory_descriptors_and_threads_stay_flat(site, capsys):
    """The first third is the warm-up. After it, every other burst of large messages is refused."""
    shop, mails, texts = site
    deployment, traffic = shop.deployment, Traffic(shop)
    processes = {name: start(deployment, name) for name in PROCESSES}
    warm_up, samples = defaultdict(list), defaultdict(list)
    for number in range(ROUNDS):
        began, is_warm = time.monotonic(), number >= ROUNDS / 3
        mails.emails_per_connection = 10 if is_warm else math.inf
        traffic.round()
        cycle, position = divmod(traffic.rounds, ROUNDS_PER_CYCLE)
        if position == 1:
            traffic.large_messages(refused=is_warm and cycle % 2 == 0)
        elif position == 10:
            edit_and_reload(deployment, processes, cycle)
        elif position == 15 and not is_warm:  # Later, the refused bursts fill the same caches.
            traffic.large_dead_letters()
        elif position == 20:
            texts.token.rotate()
            if number > ROUNDS / 2:  # Earlier, a failed rotation would hide a leak of emails.
                mails.password.rotate()
            deployment.sandbox.clear()
        for name, process in processes.items():
            assert process.poll() is None, f"{name} has ended"
            for resource, value in usage(process.pid).items():
                (samples if is_warm else warm_up)[name, resource].append(value)
        time.sleep(max(0, began + 1 - time.monotonic()))

    wanted, give_up = Counter(traffic.mailboxes), time.monotonic() + 60
    while mails.accepted != wanted and time.monotonic() < give_up:
        time.sleep(1)
    verdicts = {
        f"{mails.accepted.total()} of {wanted.total()} emails arrived": mails.accepted == wanted,
        f"{texts.accepted} of {traffic.rounds} codes arrived": texts.accepted == traffic.rounds,
    }
    for name, resource in samples:
        is_flat, line = judge(resource, warm_up[name, resource], samples[name, resource])
        verdicts[f"{name}: {line}"] = is_flat
    with capsys.disabled():
        print("", *verdicts, sep="\n")  # noqa: T201
    assert [line for line, passed in verdicts.items() if not passed] == []


@pytest.mark.parametrize(
    ("samples", "is_flat"),
    [([100, 110, 100] * 4, True), ([*range(100, 112)], False), ([100, 100, 200] * 4, False)],
)
def test_a_slow_rise_and_a_sawtooth_are_not_flat(samples, is_flat):
    assert judge("MB", [90, 110], samples)[0] is is_flat
