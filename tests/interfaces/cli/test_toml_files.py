"""TOML files as Windows editors save and name them."""

import codecs

import pytest

from notify.config import load_settings
from notify.config.editing import set_table
from notify.config.secrets import secret_files
from notify.config.users import USERS_FILE, read_users
from tests.support.configs import SMS

SCHEDULE = """[morning]
cron = "0 9 * * *"
zone = "UTC"
channel = "sms"
recipient = "+491701234567"
body = "Grüße"
"""
FILES = {
    "notify.toml": '# Größe\n[redis]\nprefix = "shop"\n',
    "channels/sms.toml": f"# Größe{SMS}",
    "schedules/morning.toml": SCHEDULE,
    "callbacks.toml": "# Größe\n",
    "api-keys.toml": "# Größe\n",
}


@pytest.fixture
def check(offline, tmp_path):
    """Runs ``notify config check`` with these files, given as bytes."""

    def run(files):
        for name, content in files.items():
            (tmp_path / name).parent.mkdir(exist_ok=True)
            (tmp_path / name).write_bytes(content)
        return offline("config", "check")

    return run


@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_a_byte_order_mark_and_line_ends_do_not_matter(check, tmp_path, end):
    ran = check({name: text.replace("\n", end).encode("utf-8-sig") for name, text in FILES.items()})
    assert (ran.code, "schedules are valid: morning" in ran.out) == (0, True)
    assert load_settings(tmp_path, {}).redis.prefix == "shop"


def test_files_that_commands_edit_or_search_may_have_the_mark(tmp_path):
    (tmp_path / "notify.toml").write_bytes(codecs.BOM_UTF8 + b'redis.url = "redis://:secret@host"')
    assert secret_files(tmp_path, {}) == [tmp_path / "notify.toml"]
    (tmp_path / USERS_FILE).write_bytes(codecs.BOM_UTF8 + b"[ada]\r\nrole = 1\r\n")
    assert set_table(tmp_path, USERS_FILE, "ada", None)
    (tmp_path / USERS_FILE).write_bytes(codecs.BOM_UTF8)
    assert read_users(tmp_path) == {}


def test_removing_an_entry_keeps_all_other_text(tmp_path):
    (tmp_path / "notify.toml").touch()
    head, tail = "# Our users.\n", '# Night shift.\n["bo.b"]  # until May\nrole = "viewer"\n'
    (tmp_path / USERS_FILE).write_text(f'{head}[ ada ]\nnote = """\n[x]\n"""\n\n{tail}')
    assert set_table(tmp_path, USERS_FILE, "ada", None)
    assert (tmp_path / USERS_FILE).read_text() == head + tail


@pytest.mark.parametrize("name", FILES)
@pytest.mark.parametrize(
    ("encoding", "cause"), [("utf-16", "is UTF-16 text"), ("cp1252", "is not UTF-8 text (line ")]
)
def test_another_encoding_is_named(check, name, encoding, cause):
    ran = check({name: FILES[name].encode(encoding)})
    assert (ran.code, f"{name}: {cause}" in ran.err, "save it as UTF-8" in ran.err) == (3, 1, 1)


@pytest.mark.parametrize(
    ("text", "remedy"),
    [("a = “b”", "replace the typographic quotation mark"), ("a =\u00a01", "character U+00A0")],
)
def test_characters_from_a_word_processor_are_named(check, text, remedy):
    assert remedy in check({"notify.toml": text.encode()}).err


@pytest.mark.parametrize(
    "name",
    [
        "schedules/morning.toml.txt",
        "schedules/morning.TOML",
        "channels/email.toml.txt",
        "providers/own.Toml",
        "callbacks.toml.TXT",
    ],
)
def test_a_file_that_is_not_read_because_of_its_name_is_reported(check, name):
    ran = check({name: SCHEDULE.encode()})
    right = name.rpartition("/")[2].partition(".")[0] + ".toml"
    assert ran.code == 3
    assert ran.err.endswith(f"{name}: is not read because of its extension; rename it to {right}\n")


def test_a_misnamed_main_file_is_reported_once(check, tmp_path):
    (tmp_path / "notify.toml").unlink()
    assert check({"notify.toml.txt": b""}).err.count("rename it to notify.toml") == 1


def test_copies_that_were_set_aside_are_not_reported(check):
    names = ("a.toml.bak", "a.toml.disabled", "a.toml~", ".a.toml.txt", "README.txt")
    assert check({f"schedules/{name}": b"x" for name in names}).code == 0
