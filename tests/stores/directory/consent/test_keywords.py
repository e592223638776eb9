"""Which replies count as a stop word or a start word."""

import pytest

from notify.config.settings import SuppressionSettings
from notify.core.directory.keywords import find_keyword

pytestmark = pytest.mark.essential

REPLIES = {
    "STOP": [
        *("Please stop", "Stop. Thanks", "STOP STOP", "Stop texting me", "Please stop texting me"),
        *("STOP\nSent from my phone", "stop sent from my iPhone", "Stop -- Ada", "Stop\n--\nAda"),
        *("Stop \u2014Ada", "Please -- stop", "pls stop sending me these texts, thank you 🙏"),
        *("Cancel! STOP!", "stop " * 2000),
    ],
    "STOP ALL": ["Stop all messages now"],
    "UNSUBSCRIBE": ["Unsubscribe me"],
    "OPT OUT": ["opt--out", "Opt-out, please"],
    "ARRET": ["Arrêt s'il vous plaît"],
    "CANCEL": ["Cancel."],
    "END": ["end"],
    "START": ["Start!"],
    None: [
        *("Don't stop", "Please do not stop texting me", "I am at the bus stop", "Stop by at ten"),
        *(
            "Please cancel",
            "CANCEL CANCEL",
            "Cancel -- Ada",
            "End now",
            "Please start",
            "STOP START",
        ),
        *("Start\nSent from my phone", "Unstop please", "Thanks", "", "--", "stopme", "Non-stop"),
        *("YES -- reply STOP to opt out", "Thanks. Sent from the bus stop", "stop " * 2000 + "by"),
    ],
}


@pytest.mark.parametrize("keyword", REPLIES)
def test_the_default_words(keyword):
    words = SuppressionSettings()
    for text in REPLIES[keyword]:
        assert find_keyword(text, words.stop_words, words.start_words) == keyword, text


def test_a_sites_own_words_replace_the_default_ones():
    words = SuppressionSettings(stop_words=("Stopp", "🛑"))
    texts = "stopp, thanks", "🛑", "Cancel", "Please stop"
    found = [find_keyword(each, words.stop_words, words.start_words) for each in texts]
    assert found == ["STOPP", "🛑", None, None]
