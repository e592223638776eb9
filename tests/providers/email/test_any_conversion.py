"""Messages of any structure and charset, written by Python's ``email``, at each converting API."""

import json
import random
import sys
import tracemalloc
from base64 import b64decode
from collections import Counter
from email.message import EmailMessage
from itertools import count
from typing import NamedTuple

import pytest

from notify.core.fields import mime
from notify.providers.http_provider import RequestComposer
from tests.support.providers.contracts import contract, settings_of
from tests.support.providers.finished_emails import finished

WORDS = {
    **dict.fromkeys(("utf-8", "utf-16", "gb18030"), "Größe見積"),
    **dict.fromkeys(("iso-8859-1", "cp1252", "cp850", "mac-roman"), "Größe"),
    **dict.fromkeys(("koi8-r", "cp1251", "iso-8859-5"), "Привет"),
    **dict.fromkeys(("iso-2022-jp", "shift_jis", "euc-jp"), "ご注文"),
    **{"big5": "見積書", "euc-kr": "한국", "tis-620": "ไทย", "us-ascii": "Hello"},
}
FILES = ("application/pdf", "image/png", "text/plain", "text/html", "text/csv", "audio/x-a")
CONTAINERS = ("mixed", "mixed", "related", "signed", "report", "parallel", "x-other")
APIS = {
    name: RequestComposer(settings_of(name, contract(name)))
    for name in ("postmark-api", "resend-api", "sendgrid-api")
}


class Built(NamedTuple):
    """A part, and the words that a mail client with a preference for HTML shows of it."""

    part: EmailMessage
    shown: list[str]


class Author:
    def __init__(self, seed):
        self.draw, self.numbers, self.files = random.Random(seed), count(), []

    def any_part(self, depth=0):
        leaves = [self.text, self.text, self.file, self.enclosed]
        branches = [self.container, self.container, self.alternative] * max(0, 3 - depth)
        return self.draw.choice(leaves + branches)(depth)

    def text(self, _, subtype=None):
        charset, part = self.draw.choice([*WORDS]), EmailMessage()
        word = f"{WORDS[charset]}{next(self.numbers)}x"
        subtype = subtype or self.draw.choice(["plain", "html"])
        text = f"<html><body><p>{word}</p></body></html>" if subtype == "html" else word
        encodings = ["base64"] if charset == "utf-16" else ["base64", "quoted-printable", "8bit"]
        cte, params = self.draw.choice(encodings), {"charset": charset}
        part.set_content(text.encode(charset), "text", subtype, cte=cte, params=params)
        return Built(part, [word])

    def file(self, _):
        part, name = (
            EmailMessage(),
            self.draw.choice([None, "a.bin", "見積書.pdf", "../a", "x" * 300]),
        )
        self.files.append(b"file%d." % next(self.numbers) + self.draw.randbytes(40))
        kind = self.draw.choice(FILES).split("/")
        part.set_content(self.files[-1], *kind, disposition="attachment", filename=name)
        return Built(part, [])

    def enclosed(self, _):
        part, inner = EmailMessage(), EmailMessage()
        self.files.append(b"file%d." % next(self.numbers))
        inner.set_content(self.files[-1].decode())
        part.set_content(inner, disposition=self.draw.choice(["inline", "attachment"]))
        return Built(part, [])

    def container(self, depth):
        inner = [self.any_part(depth + 1) for _ in range(self.draw.randint(1, 4))]
        shown = [word for each in inner for word in each.shown]
        return Built(self.multipart(self.draw.choice(CONTAINERS), inner), shown)

    def alternative(self, depth):
        plain, rich = self.text(depth, "plain"), self.text(depth, "html")
        if self.draw.random() < 0.5:
            rest = self.any_part(depth + 1)
            rich = Built(self.multipart("mixed", [rich, rest]), rich.shown + rest.shown)
        optional = [self.text(depth, "x-amp-html")] * self.draw.randint(0, 1)
        files = [self.file(depth) for _ in range(self.draw.randint(0, 1))]
        return Built(self.multipart("alternative", [plain, *optional, rich, *files]), rich.shown)

    def multipart(self, subtype, inner):
        part = EmailMessage()
        part["Content-Type"] = f'multipart/{subtype}; boundary="b{next(self.numbers)}b"'
        part.set_payload([each.part for each in inner])
        return part


def sent(name, email):
    """Returns the text, the HTML and the files' contents in the request."""
    request = {key.lower(): v for key, v in json.loads(APIS[name].compose(email).body).items()}
    parts = {each["type"]: each["value"] for each in request.get("content", ())}
    text = request.get("textbody") or request.get("text") or parts.get("text/plain", "")
    html = request.get("htmlbody") or request.get("html") or parts.get("text/html", "")
    files = [each.get("Content") or each["content"] for each in request.get("attachments", ())]
    return text, html, [*map(b64decode, files)]


@pytest.mark.parametrize("name", APIS)
def test_what_a_client_shows_arrives_in_order_and_each_file_once(name):
    sizes = Counter()
    for seed in range(300):
        author = Author(seed)
        built = author.any_part()
        text, html, files = sent(name, finished(built.part.as_bytes() + b"\n"))
        positions = [(html or text).index(word) for word in built.shown]
        assert positions == sorted(positions), seed
        assert len(files) == len(author.files), seed
        assert all(sum(own in each for each in files) == 1 for own in author.files), seed
        sizes.update(texts=len(built.shown) > 3, files=len(files) > 5)
    assert min(sizes.values()) > 20


def wide(part, number):
    return f"Content-Type: multipart/mixed; boundary=b\n\n{f'--b{chr(10)}{part}' * number}--b--\n"


def deep(levels, text):
    heads = (
        f"Content-Type: multipart/alternative; boundary={n}b\n\n--{n}b\n" for n in range(levels)
    )
    return "".join([*heads, "\n", text, "\n"])


HTML = "Content-Type: text/html\n\n"
GROWING = {
    "texts": lambda n: wide(f"\nä\n--b\n{HTML}<b>a</b>\n", mime.MAX_PARTS // 2 // 4 * n - 1),
    "images": lambda n: wide(
        f"{HTML}{'<img src=cid:a>' * 9}\n--b\nContent-Type: image/png\nContent-ID: <a>\n\nA\n",
        mime.MAX_PARTS // 2 // 4 * n - 1,
    ),
    "levels": lambda n: deep(mime.MAX_DEPTH // 4 * n, "a\n" * 20_000 * n),
    "flowed": lambda n: "Content-Type: text/plain; format=flowed\n\n" + "a \n" * 5000 * n,
    "padding": lambda n: "Content-Transfer-Encoding: base64\n\n" + "QQ==\n" * 5000 * n,
    "bad bytes": lambda n: "Content-Type: text/plain; charset=euc-jp\n\n" + "ä€\n" * 2000 * n,
    "subject": lambda n: f"Subject: {'=?utf-8?q?a?= =?l1?q?b?= ' * 1000 * n}\n\nA\n",
}


def cost(message):
    """Returns the number of calls, and the peak of memory."""
    email, calls = finished(message), count()
    tracemalloc.start()
    sys.setprofile(lambda *_: next(calls))
    try:
        APIS["postmark-api"].compose(email)
        return next(calls), tracemalloc.get_traced_memory()[1]
    finally:
        sys.setprofile(None)
        tracemalloc.stop()


@pytest.mark.parametrize("shape", GROWING)
def test_work_and_memory_grow_in_proportion_up_to_the_limits(shape):
    _, small, large = (cost(GROWING[shape](factor)) for factor in (1, 1, 4))
    # Four times the input would cost a quadratic step sixteen times as much.
    assert large[0] < 5 * small[0] and large[1] < 8 * small[1]
