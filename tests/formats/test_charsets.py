"""One decoder reads a finished email's texts, subject, names and file names."""

from base64 import b64encode

import pytest

from notify.core.fields import mime
from notify.formats.mail.charsets import declaring_utf8, decode
from notify.formats.mail.content import content_of
from notify.formats.mail.headers import readable
from notify.formats.mail.layout import MailLayout
from notify.formats.mail.parts import file_name
from notify.formats.recipients.addressees import mailboxes_in

TEXTS = [
    ("gb2312", "見積書".encode("gbk"), "見積書"),
    ("GBK", "𠀀".encode("gb18030"), "𠀀"),
    ("iso-8859-1", b"5 \x80 \x96 paid", "5 € – paid"),
    ("latin_1", b"\x80", "€"),
    ("iso-8859-9", b"\x80\xfd", "€ı"),
    ("us-ascii", "Größe".encode(), "Größe"),
    ("us-ascii", b"Gr\xf6\xdfe", "Größe"),
    ("unknown-8bit", "échouée".encode(), "échouée"),
    ("", b"Sauvegarde \xe9chou\xe9e", "Sauvegarde échouée"),
    ("", "ご注文".encode("iso2022_jp"), "ご注文"),
    ("iso-2022-kr", "한국".encode("iso2022_kr"), "한국"),
    ("iso-2022-jp", b"\x1b$B-!\x1b(Ba", "①a"),
    ("euc-jp", b"\xad\xa1", "①"),
    ("iso-2022-jp", b"\x1b(I1\x1b(Ba", "ｱa"),
    ("", "Ваш код 5521".encode("cp1251"), "Ваш код 5521"),
    ("", "Ваш код 5521".encode("koi8-r"), "Ваш код 5521"),
    ("us-ascii", "您的验证码是 5521".encode("gbk"), "您的验证码是 5521"),
    ("unknown-8bit", "您的訂單已出貨".encode("big5"), "您的訂單已出貨"),
    ("", b"a +AOQ- b", "a +AOQ- b"),
    ("Windows-31J", "①髙".encode("cp932"), "①髙"),
    ("shift_jis", "①髙".encode("cp932"), "①髙"),
    ("ks_c_5601-1987", "똠".encode("cp949"), "똠"),
    ("windows-874", "ไทย".encode("cp874"), "ไทย"),
    ("tis-620", b"\x80\xa1", "€ก"),
    ("iso-8859-8-i", "שלום".encode("iso8859_8"), "שלום"),
    ("utf-7", b"+AOQ-", "ä"),
    ("cp850", b"\x84", "ä"),
    ("utf-16", "ä".encode("utf-16"), "ä"),
    ("utf-8", "\ufeffä".encode(), "ä"),
    ("utf-8", "می‌خواهم 👩‍💻".encode(), "می‌خواهم 👩‍💻"),
    ("utf-8", b"Gr\xc3\xb6\xc3", "Grö\ufffd"),
    ("utf-8", b"a\0b", "a\ufffdb"),
    ("utf-7", b"+2AA-", "\ufffd"),
    ("punycode", b"abc", "abc"),
    ("base64", b"abc", "abc"),
    ("unicode_escape", b"a\\n", "a\\n"),
]


@pytest.mark.parametrize(("label", "content", "text"), TEXTS)
def test_every_place_reads_a_charset_as_mail_clients_do(label, content, text):
    encoded = b64encode(content).decode()
    word, escapes = f"=?{label}?B?{encoded}?=", "".join(f"%{each:02X}" for each in content)
    head = f"Content-Type: text/plain; charset={label}\r\nContent-Transfer-Encoding: base64"
    files = (f'name="{word}"', f"name*={label}''{escapes}", f"name=a; name*0*={label}''{escapes}")
    assert content_of(f"{head}\r\n\r\n{encoded}\r\n").body == text
    assert readable(word) == text
    assert [each.name for each in mailboxes_in([("To", f"{word} <a@b>")], ("to",))] == [text]
    assert [file_name(mime.parts(f"Content-Type: a/b; {e}\r\n")[0]) for e in files] == [text] * 3


@pytest.mark.parametrize(
    ("charset", "text"), [("cp1251", "Ваш заказ отправлен"), ("gbk", "您的订单已经发货")]
)
def test_an_email_without_any_label_is_read(charset, text):
    raw = text.encode(charset).decode("latin-1")
    message = f"To: {raw} <a@b>\r\n\r\n{raw}"
    assert (content_of(message).to, content_of(message).body) == (f"{text} <a@b>", text)
    assert MailLayout(message).losses == set()


def test_utf_8_is_found_after_a_long_beginning_in_ascii():
    assert decode(b"a " * 200_000 + "ä".encode()).endswith(" ä")


@pytest.mark.parametrize(
    ("meta", "label"),
    [
        ('<meta charset="windows-1251">', ""),
        ('<META http-equiv=Content-Type content="text/html; charset=cp1251">', "us-ascii"),
        ('<meta charset="koi8-r">', "windows-1251"),
    ],
)
def test_the_meta_element_counts_without_a_usable_label(meta, label):
    html = decode(f"{meta}Привет".encode("cp1251"), label)
    assert html == f"{meta}Привет"
    assert decode(declaring_utf8(html).encode()).endswith(">Привет")


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (" =?utf-8?q?Gr=C3=BC=C3=9Fe?=\r\n =?iso-8859-1?b?5A==?= x", "Grüßeä x"),
        (" =?utf-8?q?=C3?= =?UTF-8?q?=A4?=", "ä"),
        (" =?utf-8*de?b?w6Q?=", "ä"),
        (" Gr\xc3\xbc\xc3\x9fe", "Grüße"),
        (" Gr\xfc\xdfe", "Grüße"),
        (" \xe2\x82\xac =?utf-8?q?=E2=82=AC?=", "€ €"),
        (" =?unknown?q?abc?=", "abc"),
        (" =?utf-8?b?a?=", "=?utf-8?b?a?="),
        (" \xd1\x85 C:\\users =?utf-8?q?=D1=85?=", "х C:\\users х"),
        (" =?utf-8?q?a=0D=0Ab=E2=80=AEc?=", "a  b c"),
        (" =?utf-16?b?ANg=?=", "\ufffd"),
        ("", ""),
    ],
)
def test_any_header_becomes_one_readable_line(value, text):
    assert readable(value) == text
