"""Templates through the API: edits, previews, and a provider's template in each kind."""

import shutil

import notify_client
import pytest
import requests

from notify.schedules.store import Schedules
from tests.support.waiting import eventually
from tests.support.web.api_client import LATER
from tests.support.workflows.digests import FILES
from tests.workflows.topics.broadcasts import run_of

pytestmark = [pytest.mark.broker, pytest.mark.redis]
STEPS = 'steps = [{ send = ["sms"] }]'
DIGEST = f'digest = {{ wait = "1s" }}\n{STEPS}'
APPROVED = '{"provider_template": "news", "provider_variables": [{{ count }}, {{ number }}]}'


def approved(site):
    """Without a body the sandbox cannot send its SMS, so a dead letter shows the fields."""
    name = site.workflow(DIGEST, files=FILES | {"sms.json": APPROVED})
    folder = site.config / "templates" / name
    shutil.rmtree(folder / "de")
    (folder / "sms.txt").unlink()
    return name, folder


def test_the_api_follows_an_edit_and_keeps_the_last_valid_version(site):
    name, who = site.workflow(DIGEST, files=FILES), site.someone()
    folder = site.config / "templates" / name
    assert site.light.preview(name, "sms", items=[{}, {"number": 5}]).body == "5 of 2"
    (folder / "sms.txt").write_text("Hello {{ person.name or 'you' }}")
    eventually(lambda: site.light.preview(name, "sms").body == "Hello Ada Lovelace", "the edit")

    (folder / "sms.txt").write_text("{{ broken")
    page = f"{site.deployment.console_url}/templates/{name}"
    eventually(lambda: "last valid version" in requests.get(page, timeout=60).text, "the notice")
    site.until_state(
        site.light.send("sms", who.sms, template=name, variables={"number": 1}).id, "sent"
    )
    assert [each.body for each in site.accepted(who.sms)] == ["Hello you"]
    shutil.rmtree(folder)
    with pytest.raises(notify_client.NotFound):
        site.light.preview(name, "sms")


def test_a_run_and_a_digest_of_broadcasts_name_the_providers_template(site):
    (name, _), who = approved(site), site.someone()
    assert site.light.preview(name, "sms").provider_variables == {"1": "1", "2": "1"}
    shown = site.deployment.cli(
        "send", "person", who.id, "--template", name, "--var", "number=47", "--preview"
    )
    assert "47" in shown.stdout.partition("provider_variables")[2]
    item = run_of(site.light.broadcast(name, {"number": 7}, people=[who.id]).id, who.id)
    site.until_state(item, "routed")
    id = f"{site.stores.digests.membership(item).digest.id}:sms"
    (stored,) = eventually(lambda: site.stores.dead_letters.get(id), "the dead letter", 60)
    expected = {"provider_template": "news", "provider_variables": {"1": "1", "2": "7"}}
    assert stored.letter.notification.items() >= expected.items()


def test_a_send_at_is_a_duplicate_after_an_edit_and_is_rendered_again_with_new_variables(site):
    (name, folder), who = approved(site), site.someone()
    fields = {"id": who.run, "template": name, "variables": {"number": 7}, "send_at": LATER}
    id = site.light.send("sms", who.sms, **fields).id
    (folder / "sms.json").write_text(APPROVED.replace("news", "newer"))
    eventually(lambda: site.light.preview(name, "sms").provider_template == "newer", "the edit")
    assert site.light.send("sms", who.sms, **fields).duplicate

    def stored():
        with Schedules(site.settings) as schedules:
            found = schedules.get(id).schedule
        return found.provider_template, found.provider_variables.get("2"), found.body

    assert stored() == ("news", "7", None)
    site.deployment.cli("schedule", "edit", id, "--var", "number=8")
    assert stored() == ("newer", "8", None)
    site.deployment.cli("schedule", "edit", id, "--body", "Text")
    assert stored() == (None, None, "Text")
