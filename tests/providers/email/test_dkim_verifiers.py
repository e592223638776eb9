"""dkimpy and Node's mailauth verify the signatures of generated emails."""

import json
import os
import subprocess
from base64 import b64encode
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from notify import Attachment
from tests.providers.email.dkim_signing import signer, verified
from tests.support.providers.push_values import MODULES, NODE
from tests.support.providers.values import mail, mail_settings, written

__all__ = ["signer"]

PIECES = st.sampled_from([*"a.:;=é😀\u00a0", " ", "  ", "\t", "word " * 20, "x" * 80])
LINES = st.lists(PIECES, max_size=8).map("".join).map("a{}".format)
TEXTS = st.lists(PIECES | st.sampled_from(["\n", "\r\n", "\n\n"]), max_size=12).map("".join)


def test_generated_emails_verify(signer):
    dkim, record = signer
    provider, mails = mail_settings(25, dkim=dkim), []

    @settings(max_examples=100, derandomize=True, deadline=None)
    @given(subject=LINES, body=TEXTS, html=st.none() | TEXTS, file=st.booleans())
    def sign(subject, body, html, file):
        notification = mail(
            subject=subject.replace("\t", " "),
            body=f"{body}a{body}",
            html=html and f"<p>{html}",
            attachments=(Attachment.from_bytes("ä b.txt", f"a{body}".encode()),) * file,
            cc=["Zoë <zoe@example.com>", "bo@example.com"] * file,
        )
        mails.append(written(notification, provider))
        assert verified(mails[-1], record)

    sign()
    if not MODULES.is_dir() and not os.environ.get("CI"):
        pytest.skip("needs mailauth: run ops/setup --node")
    forged = mails[0].replace(b"\r\nSubject: ", b"\r\nSubject: Re: ")
    request = {
        "record": record.decode(),
        "mails": [b64encode(m).decode() for m in [*mails, forged]],
    }
    output = subprocess.check_output(
        [NODE, Path(__file__).with_name("dkim.js")],
        input=json.dumps(request).encode(),
        env={"NODE_PATH": str(MODULES)},
        timeout=120,
    )
    assert json.loads(output) == ["pass"] * len(mails) + ["fail"]
