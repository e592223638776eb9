"""Nothing fails over to a sandbox, where it would count as sent and reach nobody."""

import pytest

from notify import Notification
from notify.core.channels import NULL_RECIPIENTS
from notify.providers.routing import candidates
from tests.support.configs import load

URLS = {"real": "https://sms.example/send", "sandbox": "http://127.0.0.1:8025/sms"}
STAGING = 'applications = ["shop"]'


def providers(tmp_path, tables):
    text = "".join(
        f'[[providers]]\nname = "p{n}"\ntype = "profile"\nprofile = "generic-http"\n'
        f'values.url = "{URLS[kind]}"\n{more}\n'
        for n, (kind, _, more) in enumerate(each.partition(" ") for each in tables)
    )
    return load(tmp_path, {"channels/sms.toml": text}).channel("sms").providers


@pytest.mark.parametrize(
    ("tables", "chosen"),
    [
        (["real", "sandbox"], ["p0"]),
        (["real", "sandbox", "real"], ["p0", "p2"]),
        (['real countries = ["+1"]', "sandbox"], ["p0"]),
        (['real countries = ["+1"]', 'sandbox countries = ["+49"]'], ["p0", "p1"]),
        (["real", 'sandbox countries = ["+49"]'], ["p0"]),
        (["sandbox", "real weight = 1"], ["p1"]),
        ([f"real {STAGING}", f"sandbox {STAGING}", "real"], ["p0"]),
        (["sandbox", "sandbox"], ["p0", "p1"]),
        (["sandbox", "real"], ["p0", "p1"]),
        (["real", f"sandbox {STAGING}"], ["p1"]),
    ],
)
def test_a_sandbox_gets_only_what_is_meant_for_it(tmp_path, tables, chosen):
    configured = providers(tmp_path, tables)
    sms = Notification(id="shop:1", channel="sms", recipient="+491701234567", body="Hello")
    assert [each.name for each in candidates(configured, sms)] == chosen
    assert len(candidates(configured, sms.evolve(recipient=NULL_RECIPIENTS["sms"]))) == len(tables)
