"""Template files as editors and Windows save them."""

import pytest

from notify.core.fields.segments import count
from notify.templates import Templates, check_templates
from tests.support.intake.folders import declared, load, problems, write

FILES = {
    "template.toml": declared(),
    "sms.txt": "Grüße\naus Köln\n",
    "subject.txt": "Hi\n",
    "text.txt": "Hello\n",
    "de/sms.txt": "Hallo\n",
}
LEFTOVERS = (
    *("sms.txt~", "#sms.txt#", ".sms.txt.swp", "sms.txt.bak", "sms.txt.orig", "sms.txt.save"),
    *("Thumbs.db", "desktop.ini", "Desktop.ini", "~$sms.txt", "sms.txt:Zone.Identifier"),
    *(".DS_Store", "__MACOSX/._sms.txt"),
)


def test_leftovers_are_ignored_and_do_not_change_the_version(tmp_path):
    version = load(tmp_path, FILES).version
    leftovers = {f"{where}{name}": "{{" for name in LEFTOVERS for where in ("", "de/", "../")}
    assert problems(tmp_path, FILES | leftovers) == []
    assert Templates(tmp_path).get("one").version == version


@pytest.mark.parametrize(
    ("name", "meant"),
    [
        ("sms.txt.txt", "sms.txt"),
        ("SMS.TXT", "sms.txt"),
        ("de/Subject.txt", "subject.txt"),
        ("html.html.txt", "html.html"),
        ("template.toml.txt", "template.toml"),
    ],
)
def test_a_misnamed_file_is_reported_with_its_right_name(tmp_path, name, meant):
    found = problems(tmp_path, FILES | {name: "Hello"})
    assert found == [f"one/{name}: unknown file; rename it to {meant}"]


@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_line_ends_and_a_byte_order_mark_make_no_difference(tmp_path, newline, encoding):
    clean = load(tmp_path, FILES).render("sms", {})
    for name, text in FILES.items():
        (tmp_path / "one" / name).write_text(text, encoding=encoding, newline=newline)
    assert Templates(tmp_path).get("one").render("sms", {}) == clean


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "cp1252"])
def test_another_encoding_is_refused_with_the_remedy(tmp_path, encoding):
    (write(tmp_path, FILES) / "one/sms.txt").write_text(FILES["sms.txt"], encoding=encoding)
    (found,) = check_templates(tmp_path)
    assert "sms.txt: is not UTF-8" in found
    assert found.endswith("save it as UTF-8")


@pytest.mark.parametrize("ending", ["\n\n", "\n \n\t\n", "\n{% if false %}\nMore\n{% endif %}\n"])
def test_empty_lines_at_the_end_of_an_sms_or_subject_are_dropped(tmp_path, ending):
    template = load(tmp_path, FILES | {"sms.txt": "x" * 160 + ending, "subject.txt": f"Hi{ending}"})
    assert count(template.render("sms", {}).body).units == 160
    assert template.render("email", {}).subject == "Hi"


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({"sms.txt": "\n\n"}, "sms.txt: the text is empty"),
        ({"de/sms.txt": " \n"}, "de/sms.txt: the text is empty"),
        ({"subject.txt": "Hi\nthere"}, "subject.txt: a subject must be one line"),
    ],
)
def test_an_empty_sms_or_a_subject_of_two_lines_names_its_file(tmp_path, files, expected):
    assert problems(tmp_path, FILES | files)[0].endswith(f"template: one: {expected}")
