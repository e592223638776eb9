"""Texts and parts get the same bytes as from the ``email`` package."""

from email import policy
from email.message import MIMEPart

from hypothesis import given, settings
from hypothesis import strategies as st

from notify.providers.email.mime_bytes import as_bytes, set_text

PIECES = [*"a. é😀\t\n\r\0\x0c\x7f\x85\u2028", "\r\n", "From ", "x" * 75, "y" * 997]
TEXTS = st.lists(st.sampled_from(PIECES), min_size=1, max_size=8).map("".join)


@settings(max_examples=300, derandomize=True, deadline=None)
@given(text=TEXTS, eight_bit=st.booleans(), file=st.binary(max_size=200), nested=st.booleans())
def test_generated_messages(text, eight_bit, file, nested):
    ours, theirs = MIMEPart(policy.SMTP), MIMEPart(policy.SMTP)
    set_text(ours, text, "html", eight_bit=eight_bit)
    encoding = ours["Content-Transfer-Encoding"]
    assert eight_bit or encoding != "8bit"
    theirs.set_content(text, subtype="html", cte=encoding)
    for message in (ours, theirs) if nested else ():
        message.make_related(boundary="=_1")
        message.add_related(file, "image", "png")
        message.make_mixed(boundary="=_2")
        message.add_attachment(file, "application", "pdf")
    assert as_bytes(ours) == theirs.as_bytes()
    assert max(map(len, as_bytes(ours).split(b"\r\n"))) <= (998 if encoding == "8bit" else 76)
