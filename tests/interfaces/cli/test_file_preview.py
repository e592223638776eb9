"""``notify send --file --preview`` needs no server, and the options that say how to read a file."""

import json

import pytest

from tests.support.intake import folders
from tests.support.intake.bills import PHONE, TEMPLATE, configure
from tests.support.intake.table_files import saved, workbook

BILL = ("--channel", "sms", "--template", "bill")


@pytest.fixture
def preview(offline, tmp_path):
    configure(tmp_path)

    def run(content, *options):
        path = tmp_path / "people"
        path.write_bytes(content.encode() if isinstance(content, str) else content)
        return offline("send", "--file", str(path), "--preview", *options)

    return run


def test_it_shows_messages_segments_and_reformatted_numbers(preview, tmp_path):
    rows = [["Bills"], ["Name", "Recipient", "var.number", "var.line"]]
    rows += [["Ada", 1701234567, "2.500", "x" * 160], ["Bo", "030 1234567", 2.5]]
    rows += [["Cy", PHONE, "1,5"], ["Di", "+491701234568", 4]]
    content = saved(workbook(February=[["recipient"]], March=rows))
    options = ("--sheet", "March", "--decimal", "comma", "--ignore-extra-columns")
    ran = preview(content, *BILL, *options)
    assert (ran.code, ran.err) == (0, "")
    assert ran.out.splitlines() == [
        "sheet: 'March'",
        "the header is in line 2; skipped above it: 1 row",
        "used columns: 'Recipient', 'var.number', 'var.line'",
        "ignored columns: 'Name'",
        "line 3: sms to +49***67, 2 segments",
        f"  | Got {'x' * 160} 2500",
        "line 4: sms to +49***67, 1 segment",
        "  | Got 2.5",
        "line 5: sms to +49***67, 1 segment",
        "  | Got 1.5",
        "sms: 4 notifications, 5 segments; no limit is configured",
        "2 phone numbers reformatted, most changed first:",
        "  line 4: 030 1234567 is +49301234567",
        "  line 3: 1701234567 is +491701234567",
        "1 row without a mobile number, first in line 4: SMS may not arrive",
        "1 row with the recipient of an earlier row: each is sent",
        "nothing was published",
    ]
    assert not (tmp_path / "archive.sqlite3").exists()


def test_each_channel_has_a_message_in_the_json(preview):
    content = "channel,recipient,subject,body,data\n" + f",{PHONE},,Hi,\n" * 5
    content += "email,ada@example.com,Hello,Text,\nwebhook,https://example.com/t0ken,,,[1]\n"
    ran = preview(content, "--channel", "sms", "--json")
    facts = json.loads(ran.out)
    assert [message["line"] for message in facts["messages"]] == [2, 3, 4, 7, 8]
    assert (facts["messages"][3]["subject"], facts["messages"][4]["data"]) == ("Hello", [1])
    assert facts["channels"]["sms"] == {"messages": 5, "segments": 5, "seconds": None}
    assert "t0ken" not in ran.out


def test_invalid_rows_give_the_exit_code_that_sending_would(preview):
    content = f"recipient;var.number\n{PHONE};1\n{PHONE};2.500\n"
    stopped = preview(content, *BILL)
    assert (stopped.code, "1 row with an error: not sent" in stopped.out) == (2, True)
    assert "people:3: column var.number: can be read in two ways" in stopped.err
    assert preview(content, *BILL, "--on-error", "skip").code == 5


def test_language_is_the_default_for_rows_without_one(preview, tmp_path):
    folders.write(tmp_path / "templates", TEMPLATE, "both")
    for language, text in (("de", "Hallo"), ("pt-BR", "Oi")):
        (tmp_path / "templates" / "both" / language).mkdir()
        (tmp_path / "templates" / "both" / language / "sms.txt").write_text(text)
    content = f"recipient,language\n{PHONE},\n{PHONE},pt_br\n{PHONE},en\n"
    ran = preview(content, "--channel", "sms", "--template", "both", "--language", "DE", "--json")
    assert [each["body"] for each in json.loads(ran.out)["messages"]] == ["Hallo", "Oi", "Got"]
    assert "notify: --language: " in preview(content, *BILL, "--language", "?").err


def test_a_missing_channel_names_the_option(preview):
    assert "column 'channel' is missing; add it, or use --channel" in preview("recipient\n").err


def test_a_header_alone_is_pointed_out(preview):
    ran = preview("recipient\n", *BILL)
    assert (ran.code, "has no rows, so there is nothing to send" in ran.err) == (0, True)


def test_a_notation_is_not_ignored_for_a_single_notification(offline):
    ran = offline("send", "sms", PHONE, "--body", "x", "--decimal", "comma")
    assert (ran.code, ran.err) == (2, "notify: --decimal: applies only to --file\n")
