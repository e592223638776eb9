"""Which emails the SMTP listener checks on its event loop, where all its connections wait."""

import asyncio
import threading
from base64 import b64encode

import pytest

from notify.errors import NotAllowed
from notify.intake import finished_accepting
from notify.intake.finished import FinishedEmail
from notify.web import finished
from notify.web.api.grouping import GroupCommit

pytestmark = pytest.mark.unit

QUICK = {
    "plain": b"Hello",
    "UTF-8": b"=?UTF-8?B?%s?=\r\n =?utf-8?q?K=C3=B6ln?=" % b64encode("Grüße".encode()),
}
SLOW = {
    "encoded anew, in up to a second": b"x" * 250_000,
    "read by the detector": "Grüße aus Köln".encode("latin-1"),
    "of an unknown charset": b"=?unknown-8bit?q?K=F6ln?=",
    "with an escape": "東京".encode("iso-2022-jp"),
}


@pytest.mark.parametrize("case", [*QUICK, *SLOW])
def test_a_subject_that_takes_long_to_read_is_checked_in_a_thread(monkeypatch, case):
    threads = []

    def submit(*_):
        threads.append(threading.current_thread())
        raise NotAllowed("This is as far as it needs to get")

    for module in (finished, finished_accepting):
        monkeypatch.setattr(module, "submit_finished", submit)
    content = b"Subject: %s\r\n\r\n%s\r\n" % ((QUICK | SLOW)[case], "Grüße".encode())
    email = FinishedEmail(content=content, recipients=["ada@example.com"])
    with pytest.raises(NotAllowed):
        asyncio.run(finished.accept_relayed(None, None, email, GroupCommit()))
    assert (threads == [threading.current_thread()]) == (case in QUICK)
