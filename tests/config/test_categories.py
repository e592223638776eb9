"""``categories.toml``, and what a category allows."""

import pytest

from notify.config import load_settings
from notify.config.categories import Category, check_preferences
from notify.config.shipped import copy_shipped_config
from notify.errors import InvalidNotification

CATEGORIES = {"news": Category(title="News"), "account": Category(title="Account", required=True)}


@pytest.fixture
def config(tmp_path):
    list(copy_shipped_config(tmp_path))
    return tmp_path


def test_the_shipped_categories_load(config):
    categories = load_settings(config, {}).categories
    assert [name for name, each in categories.items() if each.required] == ["account"]
    assert categories["orders"].title["de"] == "Bestellungen und Lieferungen"


def test_the_file_and_the_links_are_optional(config):
    (config / "categories.toml").unlink()
    settings = load_settings(config, {})
    assert (settings.categories, settings.problems) == ({}, [])
    assert settings.links.preferences_url("0" * 32) is None


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("[bad]", "bad.title: is required"),
        ("[bad]\ntitle = 7", "bad.title: must be text, or a table"),
        ('[bad]\ntitle = { german = "x" }', "must be a language tag"),
        ('[bad]\ntitle = "x"\ndefault = "no"', "bad.default: must be true, false, or a table"),
        ('[bad]\ntitle = "x"\ndefault = { fax = false }', "bad.default.fax"),
        ('[bad]\ntitle = "x"\nrequired = true\ndefault = false', "required category cannot be off"),
        ('["Bad name"]\ntitle = "x"', "a name must be 1 to 40"),
        ('title = "x"', "title: belongs below a name"),
    ],
)
def test_an_invalid_category_is_reported_and_the_others_remain(config, text, problem):
    (config / "categories.toml").write_text(f'{text}\n[good]\ntitle = "Good"')
    settings = load_settings(config, {})
    assert list(settings.categories) == ["good"]
    (found,) = settings.problems
    assert problem in found and "categories.toml" in found


@pytest.mark.parametrize(
    ("values", "choice", "allowed"),
    [
        ({}, None, True),
        ({}, False, False),
        ({"default": False}, None, False),
        ({"default": False}, True, True),
        ({"default": {"sms": False}}, None, False),
        ({"default": {"email": False}}, None, True),
        ({"required": True}, False, True),
    ],
)
def test_a_choice_overrides_the_default_unless_the_category_is_required(values, choice, allowed):
    assert Category(title="x", **values).allows("sms", choice) is allowed


@pytest.mark.parametrize(
    ("preferences", "problem"),
    [
        ({"nws": {"email": False}}, "known: news, account"),
        ({"news": {"fax": False}}, "a channel must be one of"),
        ({"account": {"*": False}}, "account is a required category"),
    ],
)
def test_a_choice_without_effect_is_refused(preferences, problem):
    with pytest.raises(InvalidNotification, match=problem):
        check_preferences(CATEGORIES, preferences)


def test_a_preference_of_a_removed_category_can_be_removed():
    assert check_preferences(CATEGORIES, {"gone": {"sms": None}, "news": {"*": False}}) is None
