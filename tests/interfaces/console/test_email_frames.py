"""The inline images of an email in the console's frame."""

import pytest

from notify.web.console.email_frames import inline_images

pytestmark = pytest.mark.unit


@pytest.mark.parametrize("encoding", ["base64", "x-unknown"])
def test_a_damaged_image_does_not_hide_the_later_ones(encoding):
    part = "--b\nContent-Type: image/png\nContent-ID: <{}>\nContent-Transfer-Encoding: {}\n\n{}\n"
    parts = part.format("damaged", encoding, "QUJDR") + part.format("logo", "base64", "UE5H")
    message = f"Content-Type: multipart/related; boundary=b\n\n{parts}--b--\n"
    images = inline_images({"mime": message.replace("\n", "\r\n")})
    assert images["logo"] == ("image/png", b"PNG")
