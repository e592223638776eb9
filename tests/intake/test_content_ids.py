"""The hash that ignores Content-IDs is a stored format."""

from notify.intake.content_ids import hash_without_content_ids, request_hash

MESSAGE = """\
Subject: =?utf-8?q?Gr=C3=BC=C3=9Fe?=
Content-Type: multipart/related; boundary=b

--b
Content-Type: text/html

<img src="cid:{reference}">
--b
Content-Type: image/png
Content-ID: <{id}>
Content-Transfer-Encoding: base64

UE5H
--b--
""".replace("\n", "\r\n")


def test_the_hash_never_changes():
    for id, reference in (("a@b", "a@b"), ("c@d", "c%40d")):
        found = hash_without_content_ids(MESSAGE.format(id=id, reference=reference))
        assert request_hash(found, "ada@example.com") == "083d128d26f44dfa"


def test_an_email_that_refers_to_none_of_its_parts_has_no_such_hash():
    assert hash_without_content_ids(MESSAGE.format(id="a@b", reference="other")) is None
