"""Content is measured against its providers' limits, in their own units, before it is accepted."""

import json

import pytest

from notify import InvalidNotification
from notify.config.profiles import shipped
from notify.core.fields.fitting import largest_fitting
from notify.core.outcomes import PermanentFailure
from notify.core.time.clock import site_now
from notify.intake import prepare
from notify.providers.http.content import check_fits
from tests.support.configs import WEBHOOK, load
from tests.support.providers.contracts import NAMES, composer_of, contract, settings_of
from tests.support.providers.values import hook

LIMITED = [
    name
    for name in NAMES
    if "email" not in shipped(name).channels and settings_of(name, contract(name)).size_limit
]
# Their sizes differ in characters, in bytes, in JSON, and after a profile's escapes.
PIECES = ["a", "报", "😀", '"\n', "<&", "@everyone "]
DISCORD = '[[providers]]\nname = "chat"\ntype = "profile"\nprofile = "discord"\n'
ROOM = "https://discord.com/api/webhooks/1/abc"


@pytest.mark.parametrize("piece", PIECES)
@pytest.mark.parametrize("name", LIMITED)
def test_the_longest_text_that_is_accepted_is_the_longest_that_can_be_sent(name, piece):
    whole = {"text": {"truncate": False}}
    composer, example = composer_of(name, **whole)
    provider = settings_of(name, contract(name), **whole)
    if (spec := provider.profile.template) and spec.free_text:  # A template would replace the text.
        plain = {"provider_template": None, "provider_variables": {}, "provider_language": None}
        example = example.evolve(body="text", **plain)

    def accepted(times):
        notification = example.evolve(body=piece * times, data=None)
        check_fits([provider], notification)
        return notification

    longest = largest_fitting(1, provider.size_limit + 1, accepted)
    body = composer.compose(longest).body
    assert provider.size_limit - 100 < len(body)
    with pytest.raises(PermanentFailure, match=f"{name} takes {provider.size_limit}"):
        composer.compose(longest.evolve(body=longest.body + piece))

    shortening, _ = composer_of(name, text={"truncate": True})
    assert shortening.compose(longest).body == body
    cut = shortening.compose(longest.evolve(body=longest.body * 2)).body.decode()
    assert cut.count("…") + cut.count("%E2%80%A6") == 1
    assert len(body) - 100 < len(cut.encode()) < len(body) + 100


@pytest.mark.parametrize(
    ("name", "content", "end"),
    [
        ("discord", {"body": "word " * 500}, " word…"),
        ("discord", {"body": "a " * 995 + "https://example.com/orders/7"}, " a…"),
        ("discord", {"subject": "long " * 500, "body": "b"}, " long…"),
        ("slack", {"body": "&" * 9000}, "&amp;…"),
    ],
)
def test_a_cut_spares_words_links_and_escapes(name, content, end):
    composer, example = composer_of(name, text={"truncate": True})
    sent = json.loads(composer.compose(hook(example.recipient, data=None, **content)).body)
    assert sent.get("content", sent.get("text")).endswith(end)


@pytest.mark.parametrize(
    ("name", "card"),
    [
        ("discord", lambda text: {"content": text}),
        ("wecom", lambda text: {"text": {"content": text}}),
    ],
)
def test_the_text_in_a_chats_own_json_is_measured(name, card):
    provider, url = settings_of(name, contract(name)), contract(name)["notification"]["recipient"]
    longest = "a" * provider.size_limit
    for data in card(longest), card(7), [longest * 2], {"poll": longest * 2}:
        check_fits([provider], hook(url, data=data))
    with pytest.raises(InvalidNotification, match=f"data: .* {name} takes"):
        check_fits([provider], hook(url, data=card(f"{longest}a")))


def test_json_is_never_shortened():
    provider = settings_of("teams", contract("teams"), text={"truncate": True})
    card = hook(contract("teams")["notification"]["recipient"], data={"text": "a" * 20_000})
    with pytest.raises(InvalidNotification, match="data: the request has 20011 bytes"):
        check_fits([provider], card)


@pytest.mark.parametrize(
    ("providers", "main", "recipient", "refused"),
    [
        (DISCORD, "", ROOM, True),
        (DISCORD + WEBHOOK, "", ROOM, True),
        (DISCORD + WEBHOOK, "", "https://example.com/hook", False),
        (f'{DISCORD}{WEBHOOK}match = [{{ host = "discord.com" }}]', "", ROOM, False),
        (f"{DISCORD}text = {{ truncate = true }}", "", ROOM, False),
        (DISCORD, 'application.channels = ["webhook"]', ROOM, False),
    ],
)
def test_only_what_no_known_provider_takes_is_refused(
    tmp_path, providers, main, recipient, refused
):
    settings = load(tmp_path, {"notify.toml": main, "channels/webhook.toml": providers})
    notification = hook(recipient, body="a" * 2001, data=None)
    if refused:
        with pytest.raises(InvalidNotification, match=r"body: .* 2001 characters; discord takes"):
            prepare(notification, settings, site_now())
    else:
        assert prepare(notification, settings, site_now()) == notification
