"""``notify providers add``, on the configuration that ``notify init`` writes."""

import errno
import json
import os
import select
import signal
import stat
import subprocess
import sys
import time
import tomllib
from contextlib import suppress
from pathlib import Path

import pytest

from notify.config import load_settings
from notify.config.profiles import shipped, shipped_names, shipped_text
from notify.local.linked_config import LINKED_CONFIG, link_config
from notify.maintenance.doctor import sender_rates
from notify.maintenance.doctor.checks import Severity
from tests.support.providers.push_values import EC_KEY, service_account
from tests.support.providers.submission import PASSWORD, submission_server

EMAIL = Path("config/channels/email.toml")
SMTP = ("smtp", "--set=host=mail.test", "--set=sender=shop@example.com")
LOGIN = ("--set=username=shop", "--secret=password=password")
WHATSAPP = (
    *("whatsapp", "--set=phone_number_id=1234567890123", "--set=api=http://127.0.0.1:1"),
    *("--secret=token=password", "--set=language=de"),
)
ACCOUNT = "AC" + "0" * 32
VALUES = {"account": ACCOUNT, "contact": "mailto:ops@example.com"} | dict.fromkeys(
    ("api", "url"), "https://vendor.test"
)


@pytest.fixture
def add(offline, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("NOTIFY_CONFIG", "config")
    assert offline("init").code == 0
    Path("password").write_text(f"{PASSWORD}\n")

    def run(*arguments, code=0):
        before = files()
        ran = offline("providers", "add", *arguments)
        assert (ran.code, ran.crash) == (code, None), ran.err
        assert PASSWORD not in ran.out + ran.err
        assert code == 0 or files() == before
        return ran.out + ran.err

    return run


@pytest.fixture
def server(tmp_path):
    with submission_server(tmp_path) as running:
        yield running


def files():
    return {path: path.is_file() and path.read_bytes() for path in Path("config").rglob("*")}


def providers(channel="email"):
    return {each.name: each for each in load_settings("config").channel(channel).providers}


def comments(text):
    return [line[line.index("# ") :] for line in text.splitlines() if "# " in line]


def test_it_replaces_the_sandbox_after_a_real_test(add, server, offline):
    before = EMAIL.read_text()
    said = add("smtp", *server.options, *LOGIN, "--test-to=ada@example.com")
    assert "in place of sandbox-mail" in said
    assert [each["To"] for each in server.mails] == ["ada@example.com"]
    assert list(providers()) == ["smtp"]
    assert comments(EMAIL.read_text()) == comments(before)
    assert stat.filemode(Path("config/secrets/smtp-password").stat().st_mode) == "-rw-------"
    assert "warning" not in offline("config", "check").out


@pytest.mark.parametrize("name", sorted(shipped_names()))
def test_every_profile_can_be_added_with_the_keys_of_its_block(name, add, offline):
    (table,) = tomllib.loads(offline("providers", "profiles", name).out)["providers"]
    channel = shipped(name).channels[0]
    values = VALUES | {"sender": "shop@example.com" if channel == "email" else "Shop"}
    options = [f"--set={key}={values.get(key, '12345')}" for key in table.get("values", ())]
    for key in table.get("secrets", ()):
        keys = {"key_file": EC_KEY, "service_account_file": json.dumps(service_account())}
        Path(key).write_text(keys.get(key, "secret" * 8))
        options.append(f"--secret={key.removesuffix('_file')}={key}")
    if channel == "webhook" and not shipped(name).match:
        assert "would get none" in add(name, *options, code=3)
        options.append("--set=match=hooks.test")
    add(name, *options)
    found = providers(channel).values()
    assert len(found) == {"push": 3, "webhook": 2}.get(channel, 1)
    assert [each for each in found if each.profile.name == name][-1].sandbox is None


def test_a_provider_can_be_added_and_replaced_with_its_purpose(add):
    assert "newz is not in categories.toml" in add(*SMTP, "--set=categories=newz", code=3)
    assert "Other messages have no provider" in add(*SMTP, "--set=categories=news, comments")
    assert "standby" not in add(*SMTP, "--name=general")
    assert "standby" not in add(*SMTP, "--name=shop", "--set=applications=shop")
    assert "only when smtp fails" in add(*SMTP, "--name=spare", "--set=categories=news")
    add(*GRAPH, "--name=smtp", "--replace")
    assert providers()["smtp"].categories == ("news", "comments")
    add("plain", "--name=crm", "--set=applications=crm")
    assert providers("webhook")["crm"].applications == ("crm",)


GRAPH = (
    *("microsoft-graph", "--set=tenant=example.test", "--set=client_id=1"),
    *("--set=sender=shop@example.com", "--secret=client_secret=password"),
)


@pytest.mark.parametrize("own", [{}, {"rate": "10/m"}, {"daily": 50}])
def test_suggested_limits_are_written_unless_overridden(add, own):
    options = [f"--set=limits.{key}={value}" for key, value in own.items()]
    assert "warning" not in add(*GRAPH, *options)
    assert "nothing was changed" in add(*GRAPH, *options)
    for text in (EMAIL.read_text(), add(*GRAPH, *options, "--print")):
        (table,) = tomllib.loads(text)["providers"]
        assert table["limits"] == shipped(GRAPH[0]).suggested_limits | own


def test_a_replaced_providers_limits_override_the_suggested_ones(add):
    add(*GRAPH, "--set=limits={ concurrency = 2 }")
    add(*GRAPH, "--set=sender_name=Shop", "--replace")
    limits = providers()[GRAPH[0]].limits
    assert (limits.concurrency, str(*limits.quota)) == (2, "10000/d")


def test_an_existing_provider_without_limits_is_only_warned(add, offline):
    assert "warning" in add(*GRAPH, "--set=limits={}")
    checked = offline("config", "check")
    assert checked.code == 0
    assert 'quota = "10000/d"' in checked.out + checked.err
    assert "nothing was changed" in add(*GRAPH)
    assert not providers()[GRAPH[0]].limits.any


def test_a_profile_of_ones_own_and_other_keys(add, monkeypatch):
    monkeypatch.setenv("TOKEN", "secret")
    Path("config/providers/ours.toml").write_text(
        'title = "Ours"\nsource = "https://ours.test/"\nchannels = ["sms", "webhook"]\n'
        'values.app.about = "App"\nsecrets.token.about = "Token"\n'
        'request = { url = "https://ours.test/{value.app}", bearer = "{secret.token}" }'
    )
    options = ("ours", "--set=app=007", "--secret=token=env:TOKEN", "--set=countries=+49,+43")
    assert "--channel: must be sms or webhook" in add(*options, code=2)
    add(*options, "--channel=sms", "--set=limits.rate=10/s")
    (ours,) = providers("sms").values()
    assert (ours.values, ours.countries, ours.limits.rate) == ({"app": "007"}, ("+49", "+43"), 10)
    assert not Path("config/secrets/ours-token").exists()


def test_limits_stay_in_their_table_with_its_commented_keys(add):
    add(*SMTP, "--set=limits.quota=100/h,2000/d")
    EMAIL.write_text(EMAIL.read_text().replace("# rate =", "rate ="))
    add(*SMTP, "--set=limits.daily=7", "--replace")
    limits = providers()["smtp"].limits
    assert (len(limits.quota), limits.rate, limits.daily) == (2, 50, 7)


def test_a_chat_is_told_how_to_leave_the_sandbox(add, monkeypatch):
    monkeypatch.setenv("LOGIN", "hunter2")
    said = add(
        "slack", "--set=proxy=http://me:${LOGIN}@proxy.test", "--set=proxy_hosts=a.test,b.test"
    )
    assert '"notify up --real-webhooks"' in said
    assert providers("webhook")["slack"].proxy_hosts == ("a.test", "b.test")
    assert '"notify up"' in add(*SMTP)


def test_a_role_needs_no_key(add):
    add("amazon-sns", "--set=region=eu-west-1", "--set=aws_role=true")
    assert providers("sms")["amazon-sns"].aws_role


def test_a_repeat_a_second_provider_and_a_replacement(add):
    add(*SMTP, *LOGIN, "--set=limits.daily=500")
    before = files()
    assert "nothing was changed" in add(*SMTP, *LOGIN)
    assert files() == before
    Path("password").write_bytes(b"\xef\xbb\xbfanother\r\n")
    assert "--replace" in add(*SMTP, *LOGIN, code=2)
    assert "standby, used only when smtp fails" in add(*SMTP, "--name=spare", "--set=port=465")
    add(*SMTP, *LOGIN, "--replace")
    first, spare = providers().values()
    assert (first.password_file.get_secret_value(), first.limits.daily) == ("another", 500)
    assert (first.port, first.security, spare.security) == (587, "starttls", "tls")
    # Running workers still log in with it.
    assert Path("config/secrets/smtp-password").read_text() == f"{PASSWORD}\n"


@pytest.mark.parametrize(
    "change",
    [
        lambda text: "\ufeff" + text.replace("\n", "\r\n"),
        lambda text: text.replace("\n", "\n\t").rstrip(),
        lambda text: text.replace("[[providers]]", '[[ "providers" ]]  # ours'),
        lambda text: text.replace('"Notify"', '"""\n[[providers]]\n#1"""  # two lines'),
        lambda text: text.replace("sandbox-mail", "renamed") + '[send]\ndeadline = "9s"  # short',
    ],
)
def test_a_file_keeps_its_comments_and_its_encoding(change, add):
    before = change(EMAIL.read_text())
    EMAIL.write_bytes(before.encode())
    add(*SMTP, '--set=sender_name=Café "7" 📦')
    after = EMAIL.read_bytes().decode()
    assert (after[0], comments(after)) == (before[0], comments(before))
    assert after.count("\r\n") == (after.count("\n") if "\r" in before else 0)
    assert [each.sender_name for each in providers().values()] == ['Café "7" 📦']


def test_a_real_server_under_the_sandboxs_name_stays(add):
    EMAIL.write_text(EMAIL.read_text().replace("127.0.0.1", "relay.test"))
    add(*SMTP)
    assert list(providers()) == ["sandbox-mail", "smtp"]


def test_an_inline_array_is_left_alone(add):
    EMAIL.write_text('providers = [{ name = "a", type = "smtp", host = "a", sender = "a@b.c" }]')
    assert "--print" in add(*SMTP, code=3)


def test_in_the_second_terminal_it_edits_the_users_files(add, monkeypatch):
    link_config(Path("config"), Path(LINKED_CONFIG))
    monkeypatch.setenv("NOTIFY_CONFIG", LINKED_CONFIG)
    Path("key").write_text(EC_KEY)
    add("web-push", "--set=contact=mailto:ops@example.com", "--secret=key=key")
    assert providers("push")["web"].sandbox is None


@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [
        (("smtp",), 2, "needs --set host=VALUE --set sender=VALUE"),
        (("twilio", "--set=tenants=c1"), 2, "applications, "),
        (("sendgrid",), 1, "try sendgrid-api"),
        (("email",), 1, "try smtp, "),
        ((*SMTP, LOGIN[0]), 2, "needs --secret password=FILE"),
        ((*SMTP, f"--set=password={PASSWORD}"), 2, "use --secret password=FILE"),
        ((*SMTP, LOGIN[0], f"--secret=password={PASSWORD}"), 2, "never the secret itself"),
        ((*SMTP, f"--secret={PASSWORD}=="), 2, "NAME must be one of"),
        ((*SMTP, LOGIN[0], "--secret=password=/dev/null"), 2, "password: is empty"),
        ((*SMTP, "--secret", "password", PASSWORD), 2, "--secret NAME=FILE"),
        ((*SMTP, "--secret", "hunter2"), 2, "never the secret itself"),
        (("slack", "--set=proxy=http://me:hunter2@proxy.test"), 2, "write ${VARIABLE}"),
        ((*WHATSAPP, "--test-to=+491701234567"), 1, "or set values.template"),
        ((*SMTP, "--set=hots=x"), 2, "smtp takes host, port"),
        ((*SMTP, "--set=host.name=x"), 2, "host has a value"),
        ((*SMTP, "--name=../x"), 2, "a name must be"),
        ((*SMTP, *LOGIN, "--set=host=mail.test:587"), 3, "the port goes into port"),
        ((*SMTP, *LOGIN, "--set=port=many"), 3, "port: must be a valid integer"),
        ((*SMTP, "--set=host=mail,test"), 3, "host: must be a name"),
        ((*SMTP, "--set=sender=mailto:shop@example.com"), 3, "sender"),
        ((*SMTP, "--set=username=SMTP_USER=shop"), 2, "give only the value"),
        ((*SMTP, '--set=host=""'), 2, "not empty"),
        ((*SMTP, "--test-to=ada"), 2, "recipient"),
        (("twilio", "--set=account=SK" + "0" * 32), 2, "is an API key"),
        (("fcm", "--set=project=p", "--secret=service_account=password"), 3, "service_account"),
    ],
)
def test_a_mistake_changes_nothing(arguments, code, message, add):
    assert message in add(*arguments, code=code)


def test_a_failed_test_changes_nothing_and_names_the_setting(add, server):
    test = (*LOGIN, "--test-to=ada@example.com")
    assert "set ca_file" in add("smtp", *server.options[:-1], *test, code=1)
    Path("password").write_text("wrong")
    assert "check username and password_file" in add("smtp", *server.options, *test, code=1)


def test_pasted_values_work(add, server):
    pasted = ['--set={}="{}"\u200b'.format(*each.split("=")[1:]) for each in server.options]
    others = ("--set=security='STARTTLS'", "--set=sender_name=“Shop”", "--test-to=ada@example.com")
    assert "using it without that" in add("smtp", *pasted, LOGIN[1], *others)
    assert [each["From"] for each in server.mails] == ["Shop <shop@example.com>"]
    values = (f'account="{ACCOUNT}"', "sender=\u202a+12025550100\u202c", 'countries="+1", "+49",')
    add("twilio", *(f"--set={each}" for each in values), "--secret=auth_token=password")
    twilio = providers("sms")["twilio"]
    assert (*twilio.values.values(), *twilio.countries) == (ACCOUNT, "+12025550100", "+1", "+49")


PLIVO = ("plivo", "--set=auth_id=MA1", "--set=sender=Shop", "--secret=auth_token=password")


@pytest.mark.parametrize(
    ("limits", "rate", "unit", "warning"),
    [
        ((), None, "messages", "set limits.rate"),
        (("rate=5/s",), 5, "segments", None),
        (("rate=5/s", "unit=messages"), 5, "messages", None),
        (("rate=5/s", "daily=100"), 5, "messages", "set limits.unit"),
    ],
)
def test_a_vendor_that_queues_needs_a_rate_in_segments(add, offline, limits, rate, unit, warning):
    arguments = (*PLIVO, *(f"--set=limits.{each}" for each in limits))
    said, checked = add(*arguments), offline("config", "check")
    stored = providers("sms")["plivo"].limits
    assert (stored.rate, stored.unit, checked.code) == (rate, unit, 0)
    (finding,) = sender_rates.check(load_settings("config"))
    assert (finding.severity is Severity.WARNING) == bool(warning)
    for text in (said, checked.out + checked.err, str(finding)):
        assert warning in text if warning else "set limits" not in text
    assert "nothing was changed" in add(*arguments)


def test_a_replaced_provider_keeps_its_rate(add):
    add(*PLIVO, "--set=limits.rate=5/s")
    add(*PLIVO, "--set=api=https://vendor.test", "--replace")
    limits = providers("sms")["plivo"].limits
    assert (limits.rate, limits.unit) == (5, "segments")


def test_a_refused_login_names_the_character_in_the_passwords_file(add, server):
    Path("password").write_text(PASSWORD.replace(" ", "\xa0"))
    said = add("smtp", *server.options, *LOGIN, "--test-to=ada@example.com", code=1)
    assert all("no-break space" in part for part in said.split("What to do: check username"))


def test_a_built_in_profile_can_be_copied(add, offline):
    for name in ("kannel", "aliyun", "slack", "ses"):
        copy = Path(f"config/providers/my-{name}.toml")
        copy.touch()  # as a shell's redirection does
        copy.write_text(offline("providers", "profiles", name, "--toml").out)
        assert copy.read_text() == shipped_text(name)
    add("my-kannel", "--set=api=http://127.0.0.1:1", *LOGIN)
    assert offline("config", "check").code == 0
    for name, problem in (("kanel", "try kannel"), ("smtp", "not a built-in"), ("--json", "NAME")):
        assert problem in offline("providers", "profiles", name, "--toml").err


def test_a_full_disk_leaves_no_secret_behind(add, monkeypatch):
    def sync(_):
        if Path("config/secrets/smtp-password").exists():
            raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(os, "fsync", sync)
    assert "No space left" in add(*SMTP, *LOGIN, code=1)


def test_print_only_shows_the_block(add):
    before = files()
    (table,) = tomllib.loads(add(*SMTP, *LOGIN, "--print"))["providers"]
    assert (table["host"], table["password_file"]) == ("mail.test", "smtp-password")
    assert files() == before


def interrupt(process):
    """Python's ``input`` misses a signal that arrives between its prompt and its read."""
    state = Path(f"/proc/{process.pid}/status")
    while "(sleeping)" not in state.read_text() and process.poll() is None:
        time.sleep(0.01)
    process.send_signal(signal.SIGINT)


def converse(kind, *dialogue):
    """Types each answer after its prompt, or Ctrl-C for None. Returns the exit code and screen."""
    ours, theirs = os.openpty()
    command = [sys.executable, "-m", "notify", "providers", "add", *kind.split()]
    streams = dict.fromkeys(("stdin", "stdout", "stderr"), theirs)
    screen = ""

    def read():
        assert select.select([ours], [], [], 60)[0], screen
        return os.read(ours, 4096).decode(errors="replace")

    def default_interrupt():
        signal.signal(signal.SIGINT, signal.SIG_DFL)

    with subprocess.Popen(
        command, **streams, start_new_session=True, preexec_fn=default_interrupt
    ) as process:
        os.close(theirs)
        try:
            for prompt, answer in dialogue:
                start = len(screen)
                while not screen[start:].endswith(": "):
                    screen += read()
                assert screen.splitlines()[-1].startswith(prompt), screen
                if answer is None:
                    interrupt(process)
                else:
                    os.write(ours, f"{answer}\n".encode(errors="surrogateescape"))
            with suppress(OSError):
                while True:
                    screen += read()
            return process.wait(60), screen
        finally:
            process.kill()
            os.close(ours)


@pytest.mark.needs_terminal
def test_it_asks_and_a_wrong_password_can_be_corrected(add, server):
    answers = {"host": "127.0.0.1", "port [": server.port, "security [starttls]": ""}
    answers |= {"username": "shop", "password": "mistyped", "sender": "shop@example.com"}
    answers |= {"sender_name": "", "ca_file": server.certificate}
    again = dict.fromkeys(answers, "") | {"password": PASSWORD}
    test = [("Send a real test", "ada"), ("Send a real test", "ada@example.com")]
    code, screen = converse(
        "smtp", *answers.items(), *test, ("Change", ""), *again.items(), ("Send", "")
    )
    assert (code, len(server.mails), list(providers())) == (0, 1, ["smtp"])
    assert PASSWORD not in screen and "mistyped" not in screen


@pytest.mark.needs_terminal
@pytest.mark.parametrize("last", ["", None])
def test_it_offers_a_profiles_choices_and_can_be_interrupted(last, add):
    before = files()
    answers = {"account": ACCOUNT, "messaging_service": "MG1", "api_key": "SK1", "api [": ""}
    answers |= {"auth_token (optional)": "", "api_secret": PASSWORD, "limits.rate": "3/s"}
    answers["Send a real test"] = last
    code, screen = converse("twilio", ("choice", 2), ("choice", 2), *answers.items())
    assert PASSWORD not in screen
    if last is None:
        assert (code, files()) == (1, before)
    else:
        assert (code, list(providers("sms")["twilio"].secrets)) == (0, ["api_secret_file"])
        limits = providers("sms")["twilio"].limits
        assert (limits.rate, limits.unit) == (3, "segments")


@pytest.mark.needs_terminal
def test_a_wrong_host_or_sender_is_asked_for_again_at_once(add):
    hosts = [("host", "mail.test:587"), ("host", "mail.test"), ("username", "")]
    senders = [("sender:", "Shop <shop@example.com>"), ("sender:", None)]
    _, screen = converse("smtp --set=port=587 --set=security=starttls", *hosts, *senders)
    assert "goes into port" in screen and "goes into sender_name" in screen


@pytest.mark.needs_terminal
def test_no_test_is_offered_that_would_need_a_template(add):
    answers = {
        "template": "",
        "parameter": "",
        "language": "de",
        "app_secret": "",
        "verify_token": "",
    }
    code, screen = converse(" ".join(WHATSAPP[:-1]), *answers.items())
    assert (code, list(providers("sms"))) == (0, ["whatsapp"])
    assert "--provider-template" in screen


@pytest.mark.needs_terminal
def test_no_slip_loses_the_answers_and_a_failed_test_is_not_forgotten(add, server):
    first = [("host", "a,b"), ("host", '"127.0.0.1"'), ("port", "x"), ("port", server.port)]
    first += [("security", "ssl"), ("security", ""), ("username", "\udce4"), ("username", "shop")]
    first += [("password", e) for e in ("a\x1b[D", "\udce4", "a\xa0b", '"hunter2"', '"hunter2"')]
    first += [("sender", "'shop@example.com'"), ("sender_name", ""), ("ca_file", "")]
    again = [("Change", ""), *((key, "") for key in dict(first)), ("limits.rate", "5/s")]
    code, screen = converse(
        "smtp --set=limits.rate=fast",
        *first,
        *(*again, ("Send", "“ada@example.com”")),
        *(*again, ("Send", "")),
        *(*again, ("Send", "-"), ("The last test has failed", "")),
        *(*again, ("Send", "-"), ("The last test has failed", "y")),
    )
    assert (code, screen.count("the test has failed")) == (0, 2)
    assert "arrow key" in screen and "no-break space" in screen and "hunter2" not in screen
    assert providers()["smtp"].password_file.get_secret_value() == '"hunter2"'
