"""Links and mentions are broken in a chat's JSON, and a program gets its values unchanged."""

import pytest

from notify import load_settings
from notify.config.profiles import shipped, shipped_names
from notify.intake import SendRequest, build
from notify.providers.webhooks.chats import OPEN_CHATS
from notify.templates import Templates

VALUE = "report.zip @everyone"
BROKEN = "report. zip @\u200beveryone"
PLAIN = '[[providers]]\nname = "all"\ntype = "profile"\nprofile = "plain"\n'
MATTERMOST = (
    '[[providers]]\nname = "chat"\ntype = "profile"\nprofile = "mattermost"\n'
    'match = [{ host = "chat.example.com" }]\n'
)


@pytest.mark.parametrize(
    ("providers", "url", "expected"),
    [
        (PLAIN + MATTERMOST, "https://shop.example.com/hook", VALUE),
        (PLAIN + MATTERMOST, "https://chat.example.com/hooks/a", BROKEN),
        (PLAIN, "https://hooks.slack.com/services/T/B/x", BROKEN),
        (PLAIN, "https://discord.com/api/webhooks/1/a", BROKEN),
        (MATTERMOST, "https://shop.example.com/hook", BROKEN),
    ],
)
def test_only_a_program_gets_its_values_unchanged(tmp_path, providers, url, expected):
    folder = tmp_path / "templates/upload"
    folder.mkdir(parents=True)
    (folder / "template.toml").write_text(
        'description = "d"\n[variables.file]\ntype = "line"\nsample = "a"\n'
    )
    (folder / "json.json").write_text('{"file": {{ file }}}')
    (tmp_path / "channels").mkdir()
    (tmp_path / "channels/webhook.toml").write_text(providers)
    (tmp_path / "notify.toml").write_text("")
    settings = load_settings(tmp_path, environ={})
    values = {"template": "upload", "variables": {"file": VALUE}}
    request = SendRequest(channel="webhook", recipient=url, **values)
    assert build(request, Templates(folder.parent), settings).data == {"file": expected}


def test_every_chat_that_takes_a_plain_post_is_listed():
    profiles = [each for each in map(shipped, shipped_names()) if "webhook" in each.channels]
    open_chats = {each.name for each in profiles if each.match and not each.request.bearer}
    assert open_chats - {*OPEN_CHATS} <= {"pagerduty", "wecom-app"}
