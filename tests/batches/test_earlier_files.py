"""A file that was sent or paused before workbooks and notations existed keeps its identity.

The fingerprints, digests and request hashes here were computed by commit c1ef7ae.
"""

import hashlib
import json
from contextlib import closing
from dataclasses import replace

import pytest

from notify.batches import Batch
from notify.batches.recipient_file import FileFormat, open_recipient_file
from notify.batches.store import BatchStore, StoredRow
from notify.config import load_settings
from notify.templates import Templates
from tests.support.cli.running import shell_of
from tests.support.intake.bills import configure
from tests.support.intake.table_files import xlsx
from tests.support.waiting import eventually

PLAIN = (
    "sep=;\r\nChannel;Recipient;Body\r\nsms;+491701234561; Grüße \r\n\r\n"
    'sms;+49 170 1234562;"a\nb"\r\nsms;+491701234563;c\r\n'
)
FILES = {
    "plain": (PLAIN.encode(), {}),
    "cp1252": (PLAIN.encode("cp1252"), {"encoding": "cp1252"}),
    "utf-16": (PLAIN.encode("utf-16"), {"encoding": "utf-16"}),
    "typed": (
        b"channel,recipient,var.number,var.integer,var.boolean,var.date,var.datetime\n"
        b"sms,0170 1234561,12.50,2,true,2027-12-24,2027-12-24 09:00:00+01:00\n"
        b"sms,1701234562.0,1e-3,null,,20271224,\n",
        {"defaults": {"template": "bill", "var.line": "x"}},
    ),
    "json": (
        b'{"channel": "sms", "recipient": "+491701234561", "var": {"number": "2.500"}}\n'
        b'{"channel": "sms", "recipient": "+491701234562",'
        b' "variables": {"number": 2.0, "integer": 2, "boolean": false, "line": null}}\n',
        {"defaults": {"template": "bill", "var.line": "x"}},
    ),
}
EARLIER = {
    "plain": (
        "803f77c312a513dd6a81a72685c31997221e0cd146e965bb46b492a1401e2c9c",
        [
            ("b:3", "7bcf5189d32ef018e3a6c484ea815edf", ""),
            ("b:5", "fbfbc258764d7f3ff7645d3fa6a4ccb6", ""),
            ("b:7", "b07c858834884cbeab47ced8ba5adf64", ""),
        ],
    ),
    "cp1252": (
        "da0de32cfded906cfa24ffa2a4a00b0fd8f67f1ba39bb045345b5f113cb5f998",
        [
            ("b:3", "7bcf5189d32ef018e3a6c484ea815edf", ""),
            ("b:5", "fbfbc258764d7f3ff7645d3fa6a4ccb6", ""),
            ("b:7", "b07c858834884cbeab47ced8ba5adf64", ""),
        ],
    ),
    "utf-16": (
        "8658ace6da0f6b349c2d1bc40ea1e8d779ed133b27079e84000da3acd2d1b418",
        [
            ("b:3", "7bcf5189d32ef018e3a6c484ea815edf", ""),
            ("b:5", "fbfbc258764d7f3ff7645d3fa6a4ccb6", ""),
            ("b:7", "b07c858834884cbeab47ced8ba5adf64", ""),
        ],
    ),
    "typed": (
        "e92b1444686769042a5d666ceb74c6d58c94b4ad2fee8e77c627fad0083dfd71",
        [
            ("b:2", "43d522ad7af8bd3e42522395d3644f1c", "1c0d433e2ed4a6ab"),
            ("b:3", "bd3802e6fb2566713c21b322a2de0852", "741b5b728398e8a3"),
        ],
    ),
    "json": (
        "ca416847155770423621b80dbdb81aea8a7845dc2b3f85827d651e2c8ad38073",
        [
            ("b:1", "eda435834e661530724030b0c5dc90da", "27795b5c2ba7e7fb"),
            ("b:2", "b88b52ca1822891f660e5ea111971ebd", "2cd76c67b60ee14a"),
        ],
    ),
}


def identity(root, content, **options):
    """The file's fingerprint, and the id, digest and request hash of each row."""
    settings, path = load_settings(root, {}), root / "people"
    path.write_bytes(content)
    file_format, templates = FileFormat(path="people", **options), Templates(settings.templates)
    with (
        path.open("rb") as source,
        open_recipient_file(file_format, source, settings, templates) as file,
    ):
        rows = [*file.rows("b")]
    assert [row for row in rows if row.problem] == []
    built = [row.notification for row in rows]
    return file.fingerprint, [(each.id, each.content_hash, each.request_hash) for each in built]


@pytest.mark.promise
@pytest.mark.parametrize("name", FILES)
def test_fingerprints_ids_and_digests_keep_their_values(tmp_path, name):
    configure(tmp_path)
    content, options = FILES[name]
    assert identity(tmp_path, content, **options) == EARLIER[name]


def test_options_that_are_no_longer_needed_or_change_no_row_do_not_send_it_again(tmp_path):
    configure(tmp_path)
    assert identity(tmp_path, FILES["utf-16"][0]) == EARLIER["utf-16"]
    assert identity(tmp_path, FILES["plain"][0], ignore_extra_columns=True) == EARLIER["plain"]
    assert identity(tmp_path, FILES["plain"][0], apostrophes="keep") == EARLIER["plain"]


def test_sheet_channel_language_and_notation_count_when_they_are_given(tmp_path):
    configure(tmp_path)
    content = xlsx([["channel", "recipient", "body"], ["sms", "+491701234567", "a"]])
    given = [{}, {"sheet": "People"}, {"decimal": "comma"}, {"decimal": "point"}]
    given += [{"date_order": "dmy"}, {"defaults": {"channel": "sms"}}]
    given += [{"defaults": {"language": "de"}}, {"defaults": {"language": "fr"}}]
    given += [{"column": ["body=Body"]}, {"apostrophes": "strip"}]
    assert len({identity(tmp_path, content, **options)[0] for options in given}) == len(given)


def test_unused_options_are_not_stored():
    assert FileFormat(path="a").to_dict() == {"path": "a", "encoding": "", "defaults": {}}


@pytest.mark.promise
@pytest.mark.broker
@pytest.mark.redis
def test_a_paused_batch_resumes_with_no_second_copy_and_no_conflict(
    deployment, tmp_path, monkeypatch, capsys
):
    """Its second row was published, but the cursor had not passed it yet."""
    shell = shell_of(deployment, monkeypatch, capsys)
    path, (fingerprint, _) = tmp_path / "people.csv", EARLIER["plain"]
    path.write_bytes(FILES["plain"][0])
    name = f"file-{fingerprint[:16]}"
    with closing(BatchStore(deployment.settings.archive.url)) as batches:
        batches.create()
        source = {"path": str(path), "encoding": "", "defaults": {}}
        progress = {"total": 3, "cursor": 3, "published": {"sms": 1}, "state": "paused"}
        batches.add(Batch(name=name, source=source, fingerprint=fingerprint, **progress))
    for line, number, body in ((3, "+491701234561", "Grüße "), (5, "+491701234562", "a\nb")):
        assert shell("send", "sms", number, "--body", body, "--id", f"{name}:{line}").code == 0
    assert "is paused" in shell("send", "--file", str(path)).err
    assert shell("batch", "resume", name).out == "3 of 3 published\n"
    again = shell("send", "--file", str(path), "--json")
    assert (json.loads(again.out)["batch"], "was published before" in again.err) == (name, True)
    assert deployment.ready(priority="bulk") == 2

    worker = deployment.worker()
    eventually(lambda: "duplicate" in worker.text(), "the copy is recognised")
    received = deployment.sandbox.wait_for(3, timeout=30)
    assert sorted(each.recipient[-1] for each in received) == ["1", "2", "3"]
    assert deployment.depth("notify.dead") == 0


@pytest.mark.broker
@pytest.mark.redis
def test_rows_that_are_refused_today_are_not_reported_as_unsent_if_they_were_sent(
    deployment, tmp_path, monkeypatch, capsys
):
    """Otherwise the operator would send them again."""
    shell = shell_of(deployment, monkeypatch, capsys)
    path, row = tmp_path / "people.csv", "sms,+491701234567,#N/A\n"
    path.write_text(f"id,channel,recipient,body\n,{row}own,{row},{row}")
    with closing(BatchStore(deployment.settings.archive.url)) as batches:
        batches.create()
        batch = Batch(
            name="old",
            source={"path": str(path), "encoding": "", "defaults": {}},
            fingerprint=hashlib.sha256(path.read_bytes()).hexdigest(),
            total=3,
        )
        batches.add(batch)
        taken = replace(batches.take("old", "owner", 500), cursor=3, published={"sms": 2})
        batches.save(taken, [StoredRow(number=3, id="own")], ())
        batches.release(taken, "paused")
    for id in ("old:2", "own"):
        assert shell("send", "sms", "+491701234567", "--body", "#N/A", "--id", id).code == 0
    assert shell("batch", "resume", "old").out == "2 of 3 published\n  1 rejected\n"
    deployment.worker()

    def outcomes():
        lines = shell("batch", "show", "old", "--outcomes", "-").out.splitlines()
        return [line.split(",")[:3] for line in lines[1:]]

    expected = [["2", "old:2", "sent"], ["3", "own", "sent"], ["4", "", "rejected"]]
    eventually(lambda: outcomes() == expected, "two rows are sent")
