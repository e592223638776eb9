"""A value keeps its meaning where it goes: in HTML, in Slack's markup, in a provider's template."""

import pytest

from notify import InvalidNotification, Notification, Templates
from tests.support.configs import SHIPPED
from tests.support.intake.folders import declared, load


def email(root, html, note):
    toml = declared(settings="text_from_html = true", note="text") + 'links = "defuse"'
    template = load(root, {"template.toml": toml, "subject.txt": "Hi", "html.html": html})
    return template.render("email", {"note": note})


@pytest.mark.parametrize(
    ("note", "html", "text"),
    [
        *(
            (f"Flat 4{end}High St", "Flat 4|High St", "Flat 4\nHigh St")
            for end in ("\n", "\r\n", "\r", "\u2028", "\u2029")
        ),
        ("a\n\nb", "a||b", "a\n\nb"),
        ("a\n", "a", "a"),
        ("one line", "one line", "one line"),
        ("<b>\n&amp;", "&lt;b&gt;|&amp;amp;", "<b>\n&amp;"),
        ("a<br>b", "a&lt;br&gt;b", "a<br>b"),
        ("see\nevil.com", "see|evil. com", "see\nevil. com"),
        ("東京都\n港区", "東京都|港区", "東京都\n港区"),
    ],
)
def test_nl2br_keeps_line_breaks_in_both_parts(tmp_path, note, html, text):
    content = email(tmp_path, "<p>{{ note|nl2br }}</p>", note)
    assert content.html.replace("<br>\n", "|") == f"<p>{html}</p>"
    assert content.body.strip() == text


@pytest.mark.parametrize(
    "html",
    [
        "<p>{{ note|nl2br ~ note }}</p>",
        '<p>{{ [note, note]|map("nl2br")|join(note) }}</p>',
        "<p>{{ note|nl2br|nl2br }}</p>",
        "<p>{{ note|nl2br|truncate(9, true, note, 0) }}</p>",
        "<p>{{ note|nl2br|slack_escape }}</p>",
        '<p title="{{ note|nl2br }}">a</p>',
    ],
)
def test_nl2br_lets_no_markup_through(tmp_path, html):
    assert "<i" not in email(tmp_path, html, '"><i>\na').html


def test_without_nl2br_and_outside_html_nothing_changes(tmp_path):
    assert email(tmp_path / "a", "<p>{{ note }}</p>", "a\nb").html == "<p>a\nb</p>"
    files = {"template.toml": declared(note="text"), "sms.txt": "{{ note|nl2br }}"}
    assert load(tmp_path, files).render("sms", {"note": "<a\nb"}).body == "<a\nb"


@pytest.mark.parametrize(("name", "variable"), [("comments", "comment"), ("newsletter", "news")])
def test_the_shipped_templates_keep_line_breaks(name, variable):
    template = Templates(SHIPPED / "templates").get(name)
    assert "a<br>\nb" in template.preview("email", template.samples | {variable: "a\nb"}).html


@pytest.mark.parametrize(
    ("title", "label"),
    [
        ("p99 > 2s & rising", "p99 &gt; 2s &amp; rising"),
        ('Ada\'s "fix"', 'Ada\'s "fix"'),
        ("a|b", "a|b"),
        ("&lt;", "&amp;lt;"),
        ("><!channel>", "&gt;&lt;!channel&gt;"),
        ("<@U024BE7LH>", "&lt;@U024BE7LH&gt;"),
        ("<#C1|ops>", "&lt;#C1|ops&gt;"),
        ("@everyone", "@\u200beveryone"),
        ("on evil.com", "on evil. com"),
        ("磁盘 > 90%", "磁盘 &gt; 90%"),
    ],
)
def test_an_escaped_value_stays_inside_a_slack_link(tmp_path, title, label):
    text = '{"text": {{ "<https://example.com/t/7|" ~ title|slack_escape ~ ">" }}}'
    template = load(tmp_path, {"template.toml": declared(title="line"), "json.json": text})
    sent = template.render("webhook", {"title": title}).data["text"]
    assert sent == f"<https://example.com/t/7|{label}>"


@pytest.mark.parametrize(
    "total",
    ["19.90", "20.00", "0.00", "0.10", "-5.50", "100", "1.500", "0.0000001", "1E+3", 19.9, 20.0, 7],
)
def test_an_amount_has_the_same_digits_in_both_sms_files(tmp_path, total):
    files = {
        "template.toml": declared(total="number"),
        "sms.txt": "{{ total }} {{ total * 2 }}",
        "sms.json": '{"provider_template": "a", "provider_variables": {{ [total, total * 2] }}}',
        "json.json": "[{{ total }}]",
    }
    template = load(tmp_path, files)
    content = template.render("sms", {"total": total})
    assert [*content.provider_variables.values()] == content.body.split()
    (number,) = template.render("webhook", {"total": total}).data
    assert repr(number) == repr(float(total)).removesuffix(".0")


@pytest.mark.parametrize(
    "line",
    [
        *(f"Printer broken{end}" for end in ("\n", "\r\n", "\r", "\n\n", " \n", "\t", "\u2028")),
        *(f"Printer{gap}broken" for gap in ("\t", "\t\t", "\r\n ", "\n\t")),
        "\r\n Printer broken",
    ],
)
def test_stray_white_space_in_a_line_is_repaired(tmp_path, line):
    sent = Notification(channel="email", recipient="a@example.com", subject=line, body="b")
    files = {"template.toml": declared(a="line", b="name"), "sms.txt": "{{ a }}|{{ b }}"}
    rendered = load(tmp_path, files).render("sms", {"a": line, "b": line})
    assert {sent.subject, *rendered.body.split("|")} == {"Printer broken"}


@pytest.mark.parametrize("subject", ["a\nBcc: b@example.com", "a\r\n\r\nb", "a\x1b\n", "\n"])
def test_a_subject_that_is_not_one_line_is_refused(subject):
    with pytest.raises(InvalidNotification, match="subject"):
        Notification(channel="email", recipient="a@example.com", subject=subject, body="b")


@pytest.mark.parametrize("properties", [{"site": "acme.example"}, {"site": 7}, {}])
def test_a_tenants_bad_link_is_named(tmp_path, properties):
    files = {
        "template.toml": declared(settings='trusted = ["tenant.properties.site"]'),
        "workflow.toml": 'category = "news"\nsteps = [{ send = ["email"] }]',
        "subject.txt": "Hi",
        "html.html": '<a href="{{ tenant.properties.site }}/help">Help</a>',
    }
    with pytest.raises(InvalidNotification, match=r"tenant\.properties\.site to be a URL"):
        load(tmp_path, files).preview("email", tenant={"properties": properties})


def test_whatsapp_renders_amounts_and_empty_texts_as_sms_does(tmp_path):
    files = {
        "template.toml": declared(total="number"),
        "whatsapp.txt": "{% if total %}\n{{ total }}\n{% endif %}\n\n\n",
        "whatsapp.json": '{"provider_template": "a", "provider_variables": [{{ total }}]}',
    }
    template = load(tmp_path, files)
    content = template.render("whatsapp", {"total": "19.90"})
    assert (content.body, *content.provider_variables.values()) == ("19.90", "19.90")
    with pytest.raises(InvalidNotification, match=r"whatsapp\.txt: the text is empty"):
        template.render("whatsapp", {"total": 0})
