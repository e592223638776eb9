"""The HTML of usual emails: values in links, Outlook's comments, inlined CSS, a text part."""

import pytest

from notify.errors import InvalidNotification
from tests.support.intake.folders import declared, load, problems

BUTTON = (
    '<!--[if mso]><v:roundrect href="{{ link }}" style="width:200px"><center>{{ title }}</center>'
    "</v:roundrect><![endif]-->"
)


def html(tmp_path, text, **values):
    template = load(tmp_path, {"subject.txt": "Hi", "html.html": text})
    return template.render("email", template.samples | values).html


def email(tmp_path, text, settings, **files):
    declaration = declared(settings=settings, who="name")
    files |= {"template.toml": declaration, "subject.txt": "{{ who }}", "html.html": text}
    return load(tmp_path, files).render("email", {"who": "A & B.Li"})


@pytest.mark.parametrize(
    ("target", "expected"),
    [
        ("https://a.example/orders/{{ count }}/edit", "https://a.example/orders/3/edit"),
        ("https://a.example/{{ count|urlencode }}/edit", "https://a.example/3/edit"),
        ("https://a.example/{{ title }}", "https://a.example/..%2Fb.de%3F%22%20%23"),
        ("https://a.example/{{ title|urlencode }}", "https://a.example/..%2Fb.de%3F%22%20%23"),
        ("https://a.example/?q={{ title }}", "https://a.example/?q=..%2Fb.de%3F%22%20%23"),
        ("https://a.example/#{{ day }}", "https://a.example/#2027-03-01"),
        ("{{ link }}/orders/{{ count }}", "https://example.com/shop/orders/3"),
        ("{{ link }}?from=email", "https://example.com/shop?from=email"),
    ],
)
def test_a_value_stays_within_its_part_of_a_link(tmp_path, target, expected):
    values = {"title": '../b.de?" #', "link": "https://example.com/shop"}
    assert html(tmp_path, f'<a href="{target}">', **values) == f'<a href="{expected}">'


@pytest.mark.parametrize(
    ("target", "value", "expected"),
    [
        ("https://a.example/a/{{ coupon }}/b", "..", 'must not be "." or ".."'),
        ("https://a.example/a/{{ coupon|urlencode }}", ".", 'must not be "." or ".."'),
        ("https://a.example{% if not urgent %}/{% endif %}{{ coupon }}", ".b.de", "must begin"),
        ("{% if not urgent %}https://a.example/{% endif %}{{ coupon }}", "b.de", "must begin"),
        ("{{ coupon }}/a", "b.de", "a link needs a variable of type url"),
    ],
)
def test_a_value_cannot_lead_a_link_elsewhere(tmp_path, target, value, expected):
    with pytest.raises(InvalidNotification, match=expected):
        html(tmp_path, f'<a href="{target}">', coupon=value)


def test_values_are_escaped_in_outlooks_conditional_comments(tmp_path):
    assert html(tmp_path, BUTTON, title="<![endif]--><b>") == (
        '<!--[if mso]><v:roundrect href="https://example.com/a?b=c" style="width:200px"><center>'
        "&lt;![endif]--&gt;&lt;b&gt;</center></v:roundrect><![endif]-->"
    )
    with pytest.raises(InvalidNotification, match="a link needs a variable of type url"):
        html(tmp_path, BUTTON.replace("link", "title"))


@pytest.mark.parametrize("text", ["<!-- {{ who }} -->", "<!--[if {{ who }}]>a<![endif]-->"])
def test_a_value_in_another_comment_is_refused_with_the_cause(tmp_path, text):
    (found,) = problems(tmp_path, {"subject.txt": "Hi", "html.html": text})
    assert found.startswith("one/html.html:1: a value is not allowed in a comment")


def test_remainders_and_indexes(tmp_path):
    text = (
        "{% for tag in tags %}<tr class=\"{{ ['even', 'odd'][loop.index % 2] }}\">{% endfor %}"
        '<a href="{{ lines[0].where }}">{{ tags[-1] }} {{ tags[5]|default("-") }}'
        " {{ tags[:1]|join }} {{ who[0] }}</a>"
    )
    assert html(tmp_path, text) == (
        '<tr class="odd"><tr class="even"><a href="https://example.com/tea">b - a A</a>'
    )


def test_css_is_inlined_on_request(tmp_path):
    text = (
        "<!doctype html><html><head><style>p { color: red } @media (max-width: 600px) { p { margin:"
        ' 0 } }</style><link rel="stylesheet" href="missing.css"></head><body><p>{{ who }}</p>'
        "<!--[if mso]><b>{{ who }}</b><![endif]--></body></html>"
    )
    assert "<p>A &amp; B. Li</p>" in email(tmp_path, text, "").html
    inlined = email(tmp_path, text, "inline_css = true").html
    assert '<p style="color: red">A &amp; B. Li</p>' in inlined.replace(';"', '"')
    assert "@media (max-width: 600px)" in inlined
    assert "<!--[if mso]><b>A &amp; B. Li</b><![endif]-->" in inlined


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (
            "<h1>Hello\n  {{ who }}</h1><p>One<br>two&nbsp;&euro;</p>",
            "Hello A & B. Li\n\nOne\ntwo €",
        ),
        ("<head><title>T</title><style>p {}</style></head><p>Text", "Text"),
        ('<div style="display: none"><div>Pre</div>header</div>Text<br hidden>!', "Text!"),
        ("<!--[if mso]>Old<![endif]--><!--[if !mso]><!-->New<!--<![endif]-->", "New"),
        ('<a href="https://a.de/?a&amp;b">Open </a>now', "Open (https://a.de/?a&b) now"),
        ('<a href="https://a.de">https://a.de</a> <a href="#top">up</a>', "https://a.de up"),
        ('<a href="mailto:a@a.de">a@a.de</a>', "a@a.de"),
        ('<a href="https://a.de"><img alt="Logo" src="cid:a"></a>', "Logo (https://a.de)"),
        ("<ol><li>A<li>B</ol><ul><li>C</li></ul>", "1. A\n2. B\n\n- C"),
        ("<table><tr><td>Tea</td><td>2</td></tr><tr><td>Sum<td>2</table>", "Tea 2\nSum 2"),
        ("$19<sup>99</sup>, $5<small>50</small>", "$19^99, $5^50"),
        ("<sup>$</sup>19<sup>.99</sup> 1<sup>st</sup> A<sup>®</sup>", "$19.99 1st A®"),
        ('10<span style="vertical-align:super">-3</span>4', "10^-3 4"),
        ("H<sub>2</sub>O 101<sub>2</sub> 1<b>2</b>", "H2O 101_2 12"),
        ('<span style="display:block">Flat 4</span>12 High St', "Flat 4\n12 High St"),
        ('<div style="display:flex"><b>4</b><b>12</b></div>', "4\n12"),
        ('4<b style="padding-left:1em">12</b>. 1<b style="margin:0">2</b>', "4 12. 12"),
        ("<del>10:00 <b>am</b></del> 11:00", "~~10:00 am~~ 11:00"),
        ('<i style="text-decoration: line-through">$9<sup>50</sup></i>$7', "~~$9^50~~$7"),
        ('<ol start="3"><li>A<li value=7>B<li>C</ol>', "3. A\n7. B\n8. C"),
        ("<ol reversed><li>A<li>B", "2. A\n1. B"),
        ("<ol type=a start=26><li>A<li>B</ol><ol type=I start=4><li>C", "z. A\naa. B\n\nIV. C"),
        ("<style>.p { display: none }</style><i class=p>Pre</i>{{ who }}", "A & B. Li"),
        ("<style>@media print { i { display: none } }</style><i>A</i>", "A"),
        ('<div style="max-height:0;overflow:hidden">A</div><b style="opacity:0">B</b>C', "C"),
        ('<p style="visibility:hidden">A<b style="visibility:visible">B</b>', "B"),
        ('<b style="display:none;display:inline">A</b><p hidden>B<p>C', "A\n\nC"),
        ('<p style="white-space:pre-line">Flat  4\n12 High St', "Flat 4\n12 High St"),
        ('A<br/>B<br />C<br style="display:block">D<br/><br/>E', "A\nB\nC\nD\n\nE"),
        ('<b style="font-size:24pt">$19</b><b style="font-size:18px">99</b>', "$19^99"),
        ("<style>i { font-size: 60% }</style>$19<i>99</i>", "$19^99"),
        ('$19<b style="position:relative;top:-4px">99</b>', "$19^99"),
        ('2<b style="font-size:14px">0</b><b style="font-size:14px">27</b>', "2027"),
        ('<p style="opacity:0;animation:appear 1s forwards">A', "A"),
        ("<p hidden><b>A<section>B</section><ol><li hidden><b>C<li>D", "B\n\n1. D"),
        ("<table><thead hidden><tr><td>A<tbody><tr><td hidden><b>B<td>C</table>", "C"),
        ("<table><tr><td hidden><table><tr><td>A</table><td>B</table>", "B"),
        ('<a href="tel:1">A <a href="tel:2">B</a>', "A (1) B (2)"),
        ("<nav>1</nav><aside>2</aside><q>3</q>", '1\n2\n"3"'),
        ("<pre>a\n  b</pre>c", "a\n  b\n\nc"),
    ],
)
def test_a_text_part_is_derived_on_request(tmp_path, text, expected):
    assert email(tmp_path, text, "text_from_html = true").body == expected


def test_a_text_part_is_not_derived_unasked_or_instead_of_a_file(tmp_path):
    assert email(tmp_path, "<p>A</p>", "").body is None
    assert email(tmp_path, "<p>A</p>", "text_from_html = true", **{"text.txt": "B"}).body == "B"


@pytest.mark.parametrize("key", ["inline_css", "text_from_html"])
def test_an_option_for_html_needs_html(tmp_path, key):
    files = {"template.toml": declared(settings=f"{key} = true"), "sms.txt": "Hello"}
    assert problems(tmp_path, files) == [f"one/template.toml: {key}: needs the file html.html"]
