"""Workflows that cannot work, and runs that a client refuses. No server is needed."""

import shutil
from datetime import date
from decimal import Decimal

import pytest

from notify import InvalidNotification, Notification, load_settings
from notify.cli import main
from notify.templates import Templates, check_templates
from notify.testing import FakeClient
from notify.workflows.checks import check_workflows, workflow_warnings
from tests.support.deployment import ROOT
from tests.support.link_settings import links_environ
from tests.support.workflows.people_site import sms_then_email, write_workflow

pytestmark = pytest.mark.heavy

SMS = 'steps = [{ send = ["sms"] }]'
READ = 'steps = [{ send = ["sms"], until = "read", wait = "1m" }, { send = ["email"] }]'


@pytest.mark.parametrize(
    ("workflow", "problem"),
    [
        ("", "steps: needs at least one step"),
        ("steps = [", "is not valid TOML"),
        (f"{SMS}\nstep = 1", "step: unknown key"),
        ("steps = [{ send = [] }]", "steps.1.send: "),
        ('steps = [{ send = ["fax"] }]', "steps.1.send: must be a list of channels from sms, "),
        ('steps = [{ send = ["person"] }]', "steps.1.send: must be a list of channels from sms, "),
        ('steps = [{ send = ["push"] }]', "push has no content; add push.txt"),
        (f'always = ["sms"]\n{SMS}', "sms is used more than once"),
        ('steps = [{ send = ["sms"] }, { send = ["email"] }]', "steps.1.wait: is required"),
        ('steps = [{ send = ["sms"], wait = "1m" }]', "steps.1.wait: has no effect"),
        (sms_then_email("opened"), "steps.1.until: "),
        (sms_then_email(wait="soon"), "steps.1.wait: "),
        (READ, "steps.1.until: read needs inbox"),
        (f'{READ}\ndigest = {{ wait = "1m" }}', "steps.1.until: read cannot be combined"),
        (f'quiet = "night"\n{SMS}', 'quiet: must be like "22:00-07:00"'),
        (f'quiet = "00:00-24:00"\n{SMS}', "quiet: leaves no time"),
    ],
)
def test_a_workflow_that_works_nowhere_is_a_problem(tmp_path, workflow, problem):
    write_workflow(tmp_path, "one", workflow)
    found = check_templates(tmp_path / "templates")
    assert any(f"one/workflow.toml: {problem}" in each for each in found), found


@pytest.fixture
def config(tmp_path):
    """The shipped configuration, with the channel person."""
    config = shutil.copytree(ROOT / "config", tmp_path / "config")
    shutil.copy(config / "channels/optional/person.toml", config / "channels")
    return config


def site_problems(config, without=""):
    environ = links_environ(config)
    environ["NOTIFY_RECEIPTS_URL"] = "https://notify.example.com/receipts"
    environ["NOTIFY_RECEIPTS_SECRET_FILE"] = environ["NOTIFY_LINKS_SECRET_FILE"]
    settings = load_settings(config, {k: v for k, v in environ.items() if f"_{without}_" not in k})
    assert not settings.problems
    return check_workflows(settings) + workflow_warnings(settings)


def test_the_shipped_workflows_work_and_need_nothing_on_a_site_without_people(config):
    assert site_problems(config) == check_templates(config / "templates") == []
    assert check_workflows(load_settings(ROOT / "config", {})) == []


def test_config_check_reports_a_workflow_that_cannot_work(config, capsys):
    with pytest.raises(SystemExit) as left:
        main(["--config", str(config), "config", "check"])
    assert left.value.code != 0
    assert "shipped/workflow.toml: category: emails of orders" in capsys.readouterr().err


def test_missing_receipts_are_only_a_warning(config, capsys, monkeypatch):
    for name, value in links_environ(config).items():
        monkeypatch.setenv(name, value)
    with pytest.raises(SystemExit) as left:
        main(["--config", str(config), "config", "check"])
    assert not left.value.code
    assert "login/workflow.toml: steps.1.until: delivered needs" in capsys.readouterr().out


def test_config_check_warns_before_the_channel_is_switched_on(config, capsys):
    (config / "channels/person.toml").unlink()
    file = config / "templates/comments/workflow.toml"
    file.write_text(file.read_text().replace('wait = "10m"', 'cron = "0 9 1 * *"'))
    with pytest.raises(SystemExit) as left:
        main(["--config", str(config), "config", "check"])
    assert not left.value.code
    assert f"warning: {file}: a run can take " in capsys.readouterr().out


def test_config_check_finds_misspellings_in_a_fresh_shell(config, capsys, monkeypatch):
    (config / "channels/person.toml").unlink()
    (config / "templates/shipped/workflow.toml").write_text(f'category = "coments"\n{SMS}')
    (config / "notify.toml").write_text('redis.prefix = "${NOTIFY_REDIS_PREFIX2}"')
    for name in ("CONSOLE_LOGON", "REDIS_PREFIX2", "REDIS_PORT", "API_KEY"):
        monkeypatch.setenv(f"NOTIFY_{name}", "users")
    with pytest.raises(SystemExit) as left:
        main(["--config", str(config), "config", "check"])
    out, err = capsys.readouterr()
    assert left.value.code and "category: coments is not in categories.toml" in err
    (warning,) = out.splitlines()
    assert "NOTIFY_CONSOLE_LOGON" in warning and "mean NOTIFY_CONSOLE_LOGIN?" in warning


EMAIL_RECEIPT = (
    'steps = [{ send = ["email"], until = "delivered", wait = "1m" }, { send = ["sms"] }]'
)
WEEKLY = 'digest = { cron = "0 9 * * MON" }'
WEEKDAYS = 'quiet = "MON-FRI 00:00-24:00"'


@pytest.mark.parametrize(
    ("workflow", "options", "problem"),
    [
        (SMS, {"category": "other"}, "category: other is not in categories.toml; known: account"),
        (sms_then_email(), {"without": "LINKS"}, "needs [links] in notify.toml"),
        (sms_then_email("delivered"), {"without": "RECEIPTS"}, "receipts.url is not set"),
        (EMAIL_RECEIPT, {}, "delivered needs receipts, but no provider of email sends any"),
        (
            f'always = ["inbox"]\n{READ}',
            {"files": {"inbox.txt": "x", "title.txt": "x"}},
            "inbox is",
        ),
        (sms_then_email(wait="2d"), {}, "can take 2d, but retry.give_up_after.urgent"),
        (sms_then_email(wait="8d"), {}, "steps.1.wait: must be shorter than send.retention"),
        (f"{WEEKDAYS}\n{WEEKLY}\n{SMS}", {}, "give_up_after.normal in channels/person.toml is 12d"),
        (f'digest = {{ cron = "0 9 1 * *" }}\n{SMS}', {}, "but retry.give_up_after.normal"),
    ],
)
def test_a_workflow_that_cannot_work_on_this_site_is_a_problem(config, workflow, options, problem):
    options = dict(options)
    without = options.pop("without", "")
    write_workflow(config, "one", workflow, **options)
    found = [each for each in site_problems(config, without) if "one/workflow.toml: " in each]
    assert any(problem in each for each in found), found


@pytest.mark.parametrize("digest", ["", WEEKLY, 'digest.wait = "7d"', 'digest.cron = "@weekly"'])
def test_a_week_and_a_quiet_weekend_fit_the_shipped_files(config, digest):
    quiet = 'quiet = ["18:00-09:00", "SAT,SUN 00:00-24:00"]'
    write_workflow(config, "one", f"{quiet}\n{digest}\n{sms_then_email()}")
    assert site_problems(config) == []


@pytest.fixture(scope="module")
def client():
    return FakeClient(templates=ROOT / "config/templates")


def test_the_fake_client_records_a_run(client):
    to = {"sms": "+49 170 1234567", "language": "pt_br"}
    assert client.send_to("u42", "shipped", {"order": 7}, id="order-7", to=to) == "order-7"
    run = client.sent[-1]
    assert (run.channel, run.recipient, run.template) == ("person", "u42", "shipped")
    assert (run.data, run.to) == ({"order": "7"}, {"sms": "+491701234567", "language": "pt-BR"})


def test_variables_of_every_type_survive_the_way_to_the_worker(tmp_path):
    declared = '[variables.n]\ntype = "number"\nsample = 1\n[variables.day]\ntype = "date"\n'
    files = {
        "template.toml": f'description = "x"\n{declared}sample = 2027-01-01\n',
        **dict.fromkeys(("sms.txt", "de/sms.txt", "text.txt"), "{{ n }} {{ day }}"),
    }
    write_workflow(tmp_path, "one", SMS, files=files)
    fake = FakeClient(templates=tmp_path / "templates")
    fake.send_to("u42", "one", {"n": Decimal("1.50"), "day": date(2027, 3, 1)})
    rendered = Templates(tmp_path / "templates").get("one").render("sms", fake.sent[0].data)
    assert rendered.body == "1.50 2027-03-01"


@pytest.mark.parametrize(
    ("changes", "field"),
    [
        ({"person": "_u42 "}, "recipient"),
        ({"workflow": "missing"}, "template"),
        ({"workflow": "code"}, "template"),
        ({"workflow": None}, "template"),
        ({"variables": {}}, "variables.order"),
        ({"variables": {"order": 7, "preferences_url": "x"}}, "variables.preferences_url"),
        ({"to": {"email": "ada"}}, "to.email"),
        ({"to": {"zone": "Mars"}}, "to.zone"),
        ({"to": {"fax": "1"}}, "to.fax"),
        ({"to": "ada@example.com"}, "to"),
        ({"body": "Hello"}, "body"),
        ({"cc": ["ada@example.com"]}, "cc"),
        ({"id": "x" * 111}, "id"),
        ({"labels": {f"n{n}": "" for n in range(17)}}, "labels"),
        ({"labels": {"notify.person": "x"}}, "labels"),
    ],
)
def test_a_client_refuses_a_run_and_names_the_field(client, changes, field):
    with pytest.raises(InvalidNotification) as refused:
        client.send_to(
            **{"person": "u42", "workflow": "shipped", "variables": {"order": 7}} | changes
        )
    assert refused.value.field == field


def test_only_a_run_has_to_and_its_digest_covers_the_workflow_and_to():
    with pytest.raises(InvalidNotification, match="to: is not used by channel sms"):
        Notification(channel="sms", recipient="+491701234567", body="x", to={"language": "de"})
    run = Notification(channel="person", recipient="u42", template="shipped", data={})
    others = run.evolve(template="login"), run.evolve(to={"language": "de"})
    assert len({each.content_hash for each in (run, *others)}) == 3
    assert run.evolve(template_version="2").content_hash == run.content_hash
    assert "to" not in run.to_dict()
