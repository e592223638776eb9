"""Emails in Chromium: a derived text part has the same lines, and the shipped ones fit a phone."""

import re

import pytest

from notify.config.shipped import shipped_config
from notify.templates import Templates
from tests.support.intake.folders import declared, load
from tests.support.web.browser import browser as browser

pytestmark = pytest.mark.needs_program

HEAD = """<!doctype html><title>Mail</title><style>
.preheader, .mobile { display: none !important } .line, td.stack { display: block }
.note { white-space: pre-line } .was { text-decoration: line-through } .sum { display: flex }
@media (max-width: 480px) { .mobile { display: block !important } .desktop { display: none } }
</style><span class="preheader">Preview&nbsp;&zwnj;</span>"""
LAYOUTS = {
    "receipt": """<table role="presentation"><tr><td><h1>Receipt</h1><table>
<tr><th>Item<th>Price<tr><td>Tea 2<td><span class="was">$24</span> $19<sup>99</sup></table>
<div class="sum"><b>Total 1</b><b>19.99</b></div>
<span class="line">Flat 4</span><span class="line">12 High St</span></td></tr></table>""",
    "columns": """<center><!--[if mso]><table><tr><td>Old<![endif]--><div style="font-size:0">
<div style="display:inline-block;font-size:14px"><p>Left 1</p></div><div
style="display:inline-block;font-size:14px"><p>2 right</p></div></div>
<div class="desktop">Wide</div><div class="mobile">Narrow</div>
<table><tr><td class="stack">Room 1</td><td class="stack">2 guests</td></tr></table></center>""",
    "comment": """<figure>Ada<figcaption>wrote</figcaption></figure><p class="note">One
two<p hidden>Draft<p>Un<b>believ</b>able<br />Bye <i style="visibility:hidden">x</i>""",
}


def lines(text):
    return [line.split() for line in re.sub(r"~~|\^", "", text).splitlines() if line.strip()]


@pytest.mark.parametrize("name", LAYOUTS)
def test_layout(browser, tmp_path, name):
    files = {"subject.txt": "Hi", "html.html": HEAD + LAYOUTS[name]}
    files["template.toml"] = declared(settings="text_from_html = true")
    email = load(tmp_path, files).render("email", {})
    with browser.new_page() as page:
        page.set_content(email.html)
        assert lines(email.body) == lines(page.inner_text("body"))


def test_the_shipped_emails_fit_a_phone(browser):
    templates = Templates(shipped_config() / "templates")
    with browser.new_context(viewport={"width": 320, "height": 600}, is_mobile=True) as phone:
        page = phone.new_page()
        for name, key in {"welcome": "company", "comments": "post", "newsletter": "news"}.items():
            template = templates.get(name)
            page.set_content(template.preview("email", template.samples | {key: "w" * 60}).html)
            assert page.evaluate("document.documentElement.scrollWidth") == 320, name
