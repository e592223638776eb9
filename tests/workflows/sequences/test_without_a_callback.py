"""Replies end sequences on a site whose providers have no ``replies_callback``."""

import pytest

from tests.support.waiting import eventually
from tests.workflows.sequences.answering_site import answering_site

pytestmark = [pytest.mark.broker, pytest.mark.redis]


@pytest.mark.promise
def test_a_reply_acknowledges_or_declines_and_its_text_goes_nowhere(tmp_path, servers):
    with answering_site(tmp_path, servers, replies="") as site:
        ada, bo = site.someone(), site.someone()
        first, declined = site.asked(ada), site.asked(bo)
        site.post_reply(ada, "Yes please", id="once")
        assert eventually(lambda: site.ending(first), "the acknowledgement").how == "reply"

        second = site.asked(ada)
        site.post_reply(ada, "Yes please", id="once")  # the vendor's repeat
        site.post_reply(bo, "No thanks")
        eventually(lambda: site.stores.sequences.get(declined.id).declined, "the decline")
        assert (site.ending(second), site.events("received")) == (None, [])
        assert "please" not in site.api.text() + site.archiver.text()
