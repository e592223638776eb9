"""A directory of templates: what is there, what is in it, and what is said of what is wrong."""

from pathlib import Path

import pytest

from notify.errors import ConfigError, InvalidNotification
from notify.templates import Templates, check_templates
from tests.support.configs import SHIPPED
from tests.support.intake.folders import load, problems, write

PLAIN = {"template.toml": 'description = "x"', "sms.txt": "Hello"}


def test_the_shipped_templates_are_valid() -> None:
    directory = SHIPPED / "templates"
    assert check_templates(directory) == []
    templates = Templates(directory)
    assert {"code", "login", "shipped", "welcome"} <= {*templates.names()}
    assert templates.get("code").channels == ("sms",)
    assert templates.get("welcome").channels == ("sms", "email", "webhook")


@pytest.mark.parametrize("name", ["two", "", "..", "../one", "_shared", "/etc", "one/", "notes"])
def test_what_is_not_there_is_refused_with_what_is(tmp_path: Path, name: str) -> None:
    write(tmp_path, PLAIN | {"_shared/a.txt": ""})
    (tmp_path / "notes").write_text("Not a template.")
    with pytest.raises(InvalidNotification) as refused:
        Templates(tmp_path).get(name)
    assert str(refused.value) == "template: there is no such template; known: one"
    assert Templates(tmp_path / "none").names() == check_templates(tmp_path / "none") == []


def test_each_channel_has_its_files(tmp_path: Path) -> None:
    files = {"subject.txt": "S", "text.txt": "T\n", "html.html": "<p>H</p>", "sms.txt": "M"}
    template = load(tmp_path, PLAIN | files)
    mail, sms, hook = (template.render(channel, {}) for channel in ("email", "sms", "webhook"))
    assert (mail.subject, mail.body, mail.html, mail.data) == ("S", "T", "<p>H</p>", None)
    assert (sms.subject, sms.body, sms.html) == (None, "M", None)
    assert (hook.subject, hook.body, hook.data) == ("S", "T", None)
    assert {mail.version, sms.version, hook.version} == {template.version}
    hook = load(tmp_path, PLAIN | {"json.json": '{"a": 1}'}).render("webhook", {})
    assert (hook.subject, hook.body, hook.data) == (None, None, {"a": 1})
    with pytest.raises(InvalidNotification, match="two has nothing for channel email; it has sms"):
        Templates(write(tmp_path, PLAIN, "two")).get("two").render("email", {})


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({"template.toml": 'description = "x"'}, "one: has no content; add at least one of html"),
        (PLAIN | {"html.html": "<p>"}, "one: subject.txt is missing, which html.html needs"),
        (
            PLAIN | {"note.txt": ""},
            "one/note.txt: unknown file; expected one of template.toml, workflow.toml, h",
        ),
        (PLAIN | {"sms.txt": ""}, "one: sms with its samples: template: one: sms.txt: the text is"),
        (
            PLAIN | {"subject.txt": " ", "text.txt": ""},
            "one: email with its samples: body: body or html is required",
        ),
    ],
)
def test_a_folder_that_cannot_be_sent_is_a_problem(
    tmp_path: Path, files: dict[str, str], expected: str
) -> None:
    found = problems(tmp_path, files)
    assert any(problem.startswith(expected) for problem in found), found


def test_files_that_are_not_text_or_missing_are_problems(tmp_path: Path) -> None:
    write(tmp_path, PLAIN)
    (tmp_path / "one/sms.txt").write_bytes(b"Gr\xfc\xdfe")
    (tmp_path / "two").mkdir()
    (tmp_path / "Bad Name").mkdir()
    (tmp_path / ".hidden").write_text("", encoding="utf-8")
    found = [problem.replace(f"{tmp_path}/", "") for problem in check_templates(tmp_path)]
    assert found == [
        "Bad Name: must be a folder whose name has only a-z, 0-9, '_' and '-'",
        "one/sms.txt: is not UTF-8 text at byte 2; save it as UTF-8",
        "two: template.toml is missing",
    ]
    with pytest.raises(ConfigError, match="is not UTF-8"):
        Templates(tmp_path).get("one")


def test_a_version_names_all_that_is_rendered(tmp_path: Path) -> None:
    files = PLAIN | {"sms.txt": "{% include '_shared/a.txt' %}", "_shared/a.txt": "Hello"}

    def version(**changed: str) -> str:
        write(tmp_path, files | {name.replace("__", "."): t for name, t in changed.items()})
        return Templates(tmp_path).get("one").version

    first = version()
    (tmp_path / "_shared/b.txt").write_text("not used", encoding="utf-8")
    assert version() == first
    assert len(first) == 12
    others = {
        version(sms__txt="{% include '_shared/a.txt' %} "),
        version(template__toml='description = "y"'),
        version(text__txt=""),
    }
    write(tmp_path, {**files, "_shared/a.txt": "Hallo"})
    assert len(others | {first, Templates(tmp_path).get("one").version}) == 5


def test_a_change_is_seen_by_the_next_one_only(tmp_path: Path) -> None:
    templates = Templates(write(tmp_path, PLAIN))
    assert templates.get("one").render("sms", {}).body == "Hello"
    (tmp_path / "one/sms.txt").write_bytes("\ufeffHel\r\nlo\r\n".encode())
    assert templates.get("one").render("sms", {}).body == "Hello"
    assert Templates(tmp_path).get("one").render("sms", {}).body == "Hel\nlo"


LINE = 'description = "x"\n[variables.a]\ntype = "line"\nsample = "a"\n'
LIST = 'description = "x"\n[variables.a]\ntype = "list"\nsample = []\n'
URL = 'description = "x"\n[variables.a]\ntype = "url"\nsample = "https://a.de"\n'


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", "description: is required"),
        ("description = ", "is not valid TOML"),
        ('colour = 1\ndescription = "x"', "colour: unknown key"),
        (
            'description = "x"\n[variables.A]\ntype = "line"\nsample = ""',
            "variables: A: must be lower-case",
        ),
        (LINE.replace("variables.a", "variables.loop"), "variables: loop: must be lower-case"),
        (LINE.replace("variables.a", "variables.if"), "variables: if: must be lower-case"),
        (LINE.replace('"line"', '"money"'), "variables.a.type: must be 'line', 'text'"),
        (LINE.replace('sample = "a"', ""), "variables.a.sample: is required"),
        (LINE.replace('"a"', "7"), "variables.a.sample: must be text"),
        (LINE.replace('"a"', '"www.a.de"'), "variables.a.sample: contains a link"),
        (LINE + 'hosts = ["b"]', "variables.a: hosts: applies only to the type url"),
        (LINE + "max_length = 0", "variables.a.max_length: must be greater than or equal to 1"),
        (LINE + 'default = "b\\nc"', "variables.a: default: must not contain control characters"),
        (LINE + 'default = "b"\nrequired = true', "variables.a: default: is never used"),
        (URL, "variables.a: hosts: is required for a url"),
        (URL + 'hosts = ["b.de"]', "variables.a.sample: does not use one of the declared hosts"),
        (LIST, "variables.a: a list needs exactly one of"),
        (LIST.replace("[]", '["a", 1]') + 'of = "line"', "variables.a.sample.2: must be text"),
        (LIST + 'of = { type = "list", of = "line" }', "variables.a: a list cannot contain lists"),
        (LINE, "variables.a: is not used by any file"),
    ],
)
def test_what_is_wrong_with_a_declaration_is_said_with_its_key(
    tmp_path: Path, text: str, expected: str
) -> None:
    found = problems(tmp_path, {"template.toml": text, "sms.txt": "Hello"})
    assert any(problem.startswith(f"one/template.toml: {expected}") for problem in found), found


def test_all_is_said_at_once_and_no_sample_quoted(tmp_path: Path) -> None:
    text = LINE.replace('"a"', '"https://secret.example"') + '[variables.b]\ntype = "line"\n'
    found = problems(tmp_path, {"template.toml": f"colour = 1\n{text}", "sms.txt": "{{ a }}"})
    assert [problem.partition(": ")[2] for problem in found] == [
        "variables.b.sample: is required",
        "colour: unknown key",
    ]
    text += 'sample = "b"'
    found = problems(tmp_path, {"template.toml": text, "sms.txt": "{{ a }}{{ b }}{{ c }}"})
    assert found == [
        "one/template.toml: variables.a.sample: contains a link or an email address; the template"
        ' must allow it with links = true, or make it harmless with links = "defuse"',
        "one/sms.txt:1: variable 'c' is not declared",
    ]
