"""The language and the texts of the preference page."""

import tomllib

import pytest

from notify.config.links import LinkSettings
from notify.config.preference_page import PageTexts
from notify.core.channels import PREFERENCE_CHANNELS
from notify.web.preferences.translation import translate
from tests.support.deployment import ROOT

OWN = LinkSettings(page={"pt-BR": {"heading": "Avisos"}, "he": {"save": "שמירה"}}).page


@pytest.mark.parametrize(
    ("stored", "accepted", "language"),
    [
        (None, "", "en"),
        ("de-CH", "fr", "de"),
        ("fi", "fr", "fr"),
        (None, "fi, es;q=0.5, FR-ca;q=0.8", "fr"),
        (None, "de;q=0, *", "en"),
        (None, 'de;q=x,"><b>,é', "en"),
        ("pt-BR", "", "pt-BR"),
    ],
)
def test_the_stored_language_comes_before_those_of_the_browser(stored, accepted, language):
    assert translate(OWN, stored, accepted).language == language


def test_missing_texts_come_from_the_shorter_tag_and_then_from_english():
    brazilian, hebrew = translate(OWN, "pt-BR", ""), translate(OWN, "he", "")
    assert (brazilian.texts["heading"], brazilian.texts["inbox"]) == ("Avisos", "No aplicativo")
    assert (hebrew.texts["save"], hebrew.texts["email"]) == ("שמירה", "Email")
    assert (brazilian.direction, hebrew.direction) == ("ltr", "rtl")


def test_a_title_without_a_wanted_language_is_the_first():
    titles = {"de": "Neues", "fi": "Uutiset"}
    assert translate({}, "fi-FI", "").choose(titles) == "Uutiset"
    assert translate({}, "fr", "").choose(titles) == "Neues"


def test_every_built_in_language_has_every_text():
    languages = tomllib.loads((ROOT / "notify/web/preferences/texts.toml").read_text("utf-8"))
    # A channel that has no label in any language is shown by its title.
    unlabelled = set(PREFERENCE_CHANNELS) - languages["en"].keys()
    for texts in languages.values():
        assert texts.keys() == PageTexts.model_fields.keys() - unlabelled
        assert "{category}" in texts["unsubscribe"] and "{category}" in texts["unsubscribed"]
