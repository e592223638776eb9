"""The values of a provider's template, in a digest and in a recipient file."""

import json

import pytest

from tests.support.deployment import PROVIDERS
from tests.support.workflows.digests import FILES
from tests.support.workflows.people_site import people_site
from tests.support.workflows.stepping import stepped_notify

pytestmark = [pytest.mark.broker, pytest.mark.redis]

WHATSAPP = """
[[providers]]
name = "meta"
type = "profile"
profile = "whatsapp-cloud"
countries = ["+49"]
values = { phone_number_id = "1", language = "en_US" }
sandbox = "${NOTIFY_SANDBOX_HTTP}"

[[providers]]
name = "gateway"
type = "profile"
profile = "twilio-whatsapp"
countries = ["+44"]
values = { account = "AC1", sender = "+15005550006" }
secrets.auth_token_file = "KEY"
templates.news = { id = "HX00000000000000000000000000000000", variables = ["list"] }
"""
DIGEST = 'digest = { wait = "1m", max_items = 100 }\nsteps = [{ send = ["whatsapp"] }]'
LIST = "{% for item in items %}{{ item.topic }}{% endfor %}"
IN_TEMPLATE = {
    "whatsapp.json": '{"provider_template": "news",'
    ' "provider_variables": {"list": {{ items | map(attribute="topic") | join }}}}'
}
GERMAN, BRITISH = "+491701234567", "+447400123456"


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    directory = tmp_path_factory.mktemp("values")
    providers = PROVIDERS | {"whatsapp": WHATSAPP.replace("KEY", str(directory / "token"))}
    (directory / "token").write_text("k" * 32)
    with people_site(directory, servers, {"inbox": "\n"}, providers=providers) as site:
        yield site


def digest_of(site, number, files, sizes):
    """Returns the messages and the dead letters that a digest publishes."""
    who = site.someone()
    workflow = site.workflow(DIGEST, files=FILES | files)
    with stepped_notify(site) as notify:
        for n, size in enumerate(sizes):
            variables = {"number": n, "topic": chr(97 + n) * size}
            notify.client().send_to(who.id, workflow, variables, to={"whatsapp": number})
        queues = notify.queues
        while runs := [e for e in queues.waiting if e[1].notification.channel == "person"]:
            queues.waiting.remove(first := min(runs, key=lambda each: each[0]))
            queues.time = max(queues.time, first[0])
            notify.deliver(first[1])
        return [each.notification for _, each in queues.waiting], queues.letters


@pytest.mark.promise
@pytest.mark.parametrize(
    ("number", "files", "items", "shown"),
    [
        (GERMAN, IN_TEMPLATE, 20, 10),
        (GERMAN, IN_TEMPLATE, 10, 10),
        (BRITISH, IN_TEMPLATE, 20, 16),
        (GERMAN, {"whatsapp.txt": LIST}, 20, 20),
    ],
)
def test_a_digest_shows_the_newest_items_that_its_provider_takes(site, number, files, items, shown):
    (message,), letters = digest_of(site, number, files, [100] * items)
    text = message.provider_variables.get("list") or message.body
    assert text == "".join(chr(97 + n) * 100 for n in range(items - shown, items))
    assert not letters


def test_a_digest_that_cannot_be_shortened_names_the_size(site):
    sizes = {
        "template.toml": FILES["template.toml"].replace('"line"', '"text"'),
        "subject.txt": "New",
    }
    messages, (letter,) = digest_of(site, GERMAN, IN_TEMPLATE | sizes, [1100, 1100])
    assert not messages
    assert "meta takes 1024 characters for a template's body, not 1100" in letter.detail


@pytest.mark.parametrize(
    ("number", "value", "problem"),
    [
        (GERMAN, "a" * 1024, None),
        (BRITISH, "a" * 1025, None),
        ("+33612345678", " ", None),
        (GERMAN, " ", "meta: refuses the empty variable list"),
        (GERMAN, "a" * 1025, "meta: takes 1024 characters"),
    ],
    ids=lambda each: str(each)[:14],
)
def test_only_a_strict_preview_refuses_what_a_worker_would(site, tmp_path, number, value, problem):
    rows = [
        {"recipient": to, "provider_template": "news", "provider_variables": {"list": text}}
        for to, text in ((GERMAN, "fine"), (number, value))
    ]
    (file := tmp_path / "rows.jsonl").write_text("\n".join(map(json.dumps, rows)))
    arguments = "send", "--file", str(file), "--channel", "whatsapp"
    previewed, sent = site.deployment.cli(*arguments, "--preview"), site.deployment.cli(*arguments)
    strict = site.deployment.cli(*arguments, "--preview", "--strict")
    assert (previewed.returncode, sent.returncode) == (0, 0), sent.stderr
    assert strict.returncode == (2 if problem else 0)
    assert "--strict: applies only to" in site.deployment.cli(*arguments, "--strict").stderr
    for printed in (previewed.stderr, sent.stderr, strict.stderr):
        assert (
            f"rows.jsonl:2: no provider can send it ({problem}" in printed
            if problem
            else not printed
        )
