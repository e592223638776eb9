"""Programs that we did not write submit email, with the settings of the guide."""

import json
import os
import smtplib
import subprocess
import tempfile
from pathlib import Path

import pytest

from tests.interfaces.finished_email.site import HOST, address
from tests.support.manual import MANUAL, fenced
from tests.support.monitoring.alertmanager import running_alertmanager
from tests.support.providers import postfix
from tests.support.providers.push_values import MODULES, NODE

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.xdist_group("finished email")]

MSMTP, POSTFIX, _ = (text for _, text in fenced(MANUAL.with_name("smtp.md"), "text"))
NODEMAILER = """
const [transport, message] = JSON.parse(process.argv[1]);
require("nodemailer").createTransport(transport).sendMail(message).then(console.log);
"""
POWERSHELL = f"""
$login = [pscredential]::new("notify", (ConvertTo-SecureString $env:SMTP_KEY -AsPlainText))
Send-MailMessage -SmtpServer {HOST} -Port $env:SMTP_PORT -UseSsl -Credential $login `
  -From a@shop.example -To $env:SMTP_TO -Subject Backup -Body Done `
  -DeliveryNotificationOption OnFailure -ErrorAction Stop
"""
ALERTMANAGER = """
global:
  smtp_smarthost: {host}:{port}
  smtp_from: alerts@shop.example
  smtp_auth_username: notify
  smtp_auth_password: {key}
route: {{receiver: mail, group_wait: 1s}}
receivers:
  - name: mail
    email_configs: [{{to: {to}, tls_config: {{ca_file: {certificate}}}}}]
"""


def run(*command, given="", **environ):
    options = {"capture_output": True, "text": True, "timeout": 60, "env": os.environ | environ}
    done = subprocess.run(command, input=given, **options)
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("port", ["smtp", "smtps"])
def test_nodemailer_sends_an_invitation_and_a_forwarded_message(site, port):
    if not MODULES.is_dir() and not os.environ.get("CI"):
        pytest.skip("needs nodemailer: run ops/setup --node")
    ada, hidden = address(), address()
    transport = {"host": HOST, "port": site.ports[port], "secure": port == "smtps"}
    transport |= {"requireTLS": True, "auth": {"user": "notify", "pass": site.keys["branded"]}}
    message = {
        "from": "Jörg <j@shop.example>",
        "to": ada,
        "bcc": hidden,
        "subject": "Größe",
        "text": "Grüße",
        "icalEvent": {"method": "request", "content": "BEGIN:VCALENDAR\r\nEND:VCALENDAR\r\n"},
        "attachments": [{"filename": "a.eml", "content": "Subject: Old\r\n\r\nText\r\n"}],
    }
    environ = {"NODE_PATH": str(MODULES), "NODE_EXTRA_CA_CERTS": str(site.certificate)}
    run(NODE, "-e", NODEMAILER, json.dumps([transport, message]), **environ)
    for each in (ada, hidden):
        arrived = site.arrived(each)
        assert [arrived[name] for name in ("From", "To", "Subject", "Bcc")] == [
            *(message["from"], ada, "Größe", None)
        ]
        parts = {part.get_content_type(): part for part in arrived.walk()}
        assert parts["text/calendar"].get_param("method") == "REQUEST"
        assert parts["message/rfc822"].get_content()["Subject"] == "Old"


def test_cron_reaches_an_alias_through_msmtp(site, tmp_path):
    ops = address()
    (tmp_path / "aliases").write_text(f"default: {ops}\n")
    (tmp_path / "msmtp-key").write_text(site.keys["shop"])
    settings = MSMTP.replace("notify.example.com", HOST).replace("587", str(site.ports["smtp"]))
    settings = settings.replace("/etc", str(tmp_path)) + f"tls_trust_file {site.certificate}\n"
    (tmp_path / "msmtprc").write_text(settings)
    report = "From: root (Cron Daemon)\nTo: root\nSubject: Cron <root@web1> backup\n\n.\nFailed\n"
    run("msmtp", f"--file={tmp_path}/msmtprc", "-FCronDaemon", "-i", "root", given=report)
    arrived = site.arrived(ops)
    assert (arrived["From"], arrived["To"]) == ("notify@example.com", ops)
    assert arrived.get_content().splitlines() == [".", "Failed"]


@pytest.mark.skipif(not os.environ.get("NOTIFY_FRAMEWORKS"), reason="needs ops/test --frameworks")
def test_powershell_logs_in_with_the_client_of_dotnet(site):
    ada = address()
    values = {"SMTP_KEY": site.keys["shop"], "SMTP_PORT": str(site.ports["smtp"]), "SMTP_TO": ada}
    quiet = {"POWERSHELL_TELEMETRY_OPTOUT": "1", "POWERSHELL_UPDATECHECK": "Off"}
    command = "pwsh", "-NoProfile", "-NonInteractive", "-Command", POWERSHELL
    run(*command, **values, **quiet, SSL_CERT_FILE=str(site.certificate))
    assert site.arrived(ada)["Subject"] == "Backup"


def test_curl_sends_a_text_without_any_header(site):
    ada, url = address(), f"smtps://{HOST}:{site.ports['smtps']}"
    login = "--cacert", site.certificate, "--user", f"notify:{site.keys['shop']}", "--noproxy", "*"
    run("curl", "-sS", url, *login, "--mail-rcpt", ada, "-T", "-", given="The disk is full\n")
    arrived = site.arrived(ada)
    assert arrived.get_content().strip() == "The disk is full"
    assert arrived["Date"] and arrived["Message-ID"]


def test_alertmanager_logs_in_and_sends_its_html(site, tmp_path):
    ops = address()
    values = {"host": HOST, "port": site.ports["smtp"], "key": site.keys["branded"], "to": ops}
    config = ALERTMANAGER.format(**values, certificate=site.certificate)
    with running_alertmanager(tmp_path / "alertmanager", "", config) as alertmanager:
        alertmanager.add([{"labels": {"alertname": "DiskFull"}}])
        arrived = site.arrived(ops)
    assert arrived["From"] == "alerts@shop.example"
    assert "DiskFull" in arrived.get_body(("html",)).get_content()


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can start Postfix")
def test_postfix_relays_for_a_device_that_cannot_log_in(site):
    ada, hidden, relay = address(), address(), f"[{HOST}]:{site.ports['smtp']}"
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "notify-key").write_text(f"{relay} notify:{site.keys['shop']}\n")
        settings = POSTFIX.replace("[notify.example.com]:587", relay).replace(
            "/etc/postfix", folder
        )
        settings += (
            f"smtp_tls_CAfile = {site.certificate}\nsmtp_tls_secure_cert_match = hooks.test\n"
        )
        with postfix.running(settings, postfix.SENDING) as client:
            with smtplib.SMTP(HOST, client.ports["pipelining"], "printer", 60) as printer:
                printer.sendmail("printer@example.net", [ada, hidden], f"To: {ada}\n\nNo toner\n")
            for each in (ada, hidden):
                arrived = site.arrived(each)
                assert (arrived["To"], arrived["Received"]) == (ada, None)
