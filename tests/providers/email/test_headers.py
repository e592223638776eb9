"""Whatever is put into a header, what is sent has the headers that were meant and no others."""

import hashlib
import subprocess
from email.header import decode_header, make_header
from email.parser import BytesParser
from email.policy import compat32, default
from pathlib import Path
from typing import Any

import idna
import pytest
import webencodings
from hypothesis import given, settings
from hypothesis import strategies as st

from notify.config import AttachmentSettings
from notify.core.fields.attachments import Attachment
from notify.core.outcomes import PermanentFailure, Reason
from notify.errors import ConfigError, InvalidNotification
from tests.providers.email.every_python import FRAGMENTS, HEADERS, check_all, file_name
from tests.support.providers.values import mail, mail_settings, written

ROOT = Path(__file__).parents[3]
CONTROLS = [*map(chr, range(32)), *map(chr, range(0x7F, 0xA0)), "\u2028", "\u2029"]
HOSTILE = st.lists(
    st.sampled_from([*FRAGMENTS, "\r\n", "\n", "\r", "\x00", "\t", "\x0b", "\x0c", "\x1c", "\x85"])
    | st.text(max_size=8),
    max_size=10,
).map("".join)
# Where somebody's text comes into a header.
FIELDS = ["subject", "recipient", "sender_name", "file", "unsubscribe"]
REFUSED = (InvalidNotification, ConfigError, PermanentFailure)


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> AttachmentSettings:
    return AttachmentSettings(folders={"files": tmp_path_factory.mktemp("files")})


def _with(field: str, text: str, files: AttachmentSettings) -> bytes:
    """A mail with this text in one of its headers. Raises one of ``REFUSED``."""
    name = file_name(text) if field == "file" else "a.pdf"
    digest = hashlib.sha256(b"").hexdigest()
    about: dict[str, Any] = {"sha256": digest, "size": 0, "type": "application/pdf"}
    attachment = Attachment(folder="files", file=name, **about)
    (files.folders["files"] / name).touch()
    values: dict[str, Any] = {
        "subject": "Code",
        "recipient": "ada@example.com",
        "unsubscribe": "https://example.com/u",
        "attachments": (attachment,),
    }
    if field == "recipient":
        values[field] = f"{text}@example.com"
    elif field == "unsubscribe":
        values[field] = f"https://example.com/{text}"
    elif field == "subject":
        values[field] = text
    sender = mail_settings(25, sender_name=text if field == "sender_name" else "Notify")
    return written(mail(body="content", **values), sender, files)


@pytest.mark.parametrize("field", FIELDS)
@settings(deadline=None)
@given(text=HOSTILE)
def test_no_text_becomes_another_header(files: AttachmentSettings, field: str, text: str) -> None:
    try:
        content = _with(field, text, files)
    except REFUSED as refused:
        if isinstance(refused, PermanentFailure):
            assert refused.reason is Reason.REFUSED
            assert str(refused) == "refused: a header cannot be encoded safely"
        return
    for policy in (compat32, default):
        message: Any = BytesParser(policy=policy).parsebytes(content)
        assert sorted(message.keys()) == sorted({*HEADERS})
        text_part, file_part = message.get_payload()
        assert text_part.keys() == ["Content-Type", "Content-Transfer-Encoding"]
        assert text_part.get_payload() == "content\r\n"
        assert file_part.keys() == [*text_part.keys(), "Content-Disposition"]
        assert file_part.get_payload() == ""
    assert max(map(len, content.split(b"\r\n"))) <= 998


@pytest.mark.parametrize("control", CONTROLS, ids=ascii)
@pytest.mark.parametrize("field", FIELDS)
def test_control_characters_are_refused(
    files: AttachmentSettings, field: str, control: str
) -> None:
    for text in (f"a{control}b", f"a{control}Bcc: x@example.com", f"a\r\n {control}b"):
        if (field, control) == ("subject", "\t"):
            assert mail(subject=text).subject == " ".join(text.split())
            continue
        with pytest.raises(REFUSED):
            _with(field, text, files)


@settings(deadline=None)
@given(
    st.text(st.characters(exclude_categories=["Cs", "Cc", "Zl", "Zp"]), min_size=1, max_size=300)
)
def test_any_text_arrives_as_it_is(files: AttachmentSettings, text: str) -> None:
    content = _with("subject", text, files)
    message: Any = BytesParser(policy=compat32).parsebytes(content)
    unfolded = message["Subject"].replace("\r\n ", " ")
    assert str(make_header(decode_header(unfolded))) == text
    head = content.partition(b"\r\nDate: ")[0]
    assert max(map(len, head.split(b"\r\n"))) <= 78
    try:
        content = _with("file", text, files)
    except InvalidNotification:
        return
    message = BytesParser(policy=compat32).parsebytes(content)
    file_part = message.get_payload()[1]
    assert file_part.get_filename() == file_name(text)
    assert max(map(len, content.split(b"\r\n"))) <= 78


@pytest.mark.parametrize("sign", FRAGMENTS)
def test_encoded_words_never_stand_side_by_side(sign: str) -> None:
    """Some receivers refuse "?==?", which folding has produced (python/cpython#144156)."""
    sent = written(mail(subject=sign * 40)).partition(b"\r\nDate: ")[0]
    words = sent.partition(b"\r\nSubject: ")[2].split(b"\r\n ")
    assert all(word.count(b"=?utf-8?") <= 1 for word in words)


def test_hostile_mails_on_this_python() -> None:
    assert check_all(60) > 90


@pytest.mark.parametrize("version", ["3.11", "3.12", "3.13"])
def test_hostile_mails_on_every_python(version: str, tmp_path: Path) -> None:
    found = sorted(Path.home().glob(f".pyenv/versions/{version}.*/bin/python"))
    if not found:
        pytest.skip(f"Python {version} is not here")
    for library in (idna, webencodings):
        (tmp_path / library.__name__).symlink_to(Path(library.__file__).parent)
    program = Path(__file__).with_name("every_python.py")
    done = subprocess.run(
        [found[-1], "-W", "error", program, ROOT, tmp_path],
        capture_output=True,
        text=True,
        check=False,
    )
    assert (done.returncode, done.stderr) == (0, "")
    assert done.stdout.endswith(" mails\n")
