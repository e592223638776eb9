"""``notify suppression import`` and ``export`` on a real Redis."""

import csv
import json

import pytest

from notify.formats.recipients import hash_recipient
from notify.operations.suppressions.importing import ImportedSuppression, import_suppressions
from tests.support.intake.bills import PHONE, configure
from tests.support.intake.table_files import xlsx

pytestmark = [pytest.mark.redis, pytest.mark.essential]


@pytest.fixture
def import_(offline, stored, tmp_path):
    configure(tmp_path)

    def run(content, *options):
        path = tmp_path / "list"
        path.write_bytes(content.encode() if isinstance(content, str) else content)
        return offline("suppression", "import", str(path), *options)

    return run


def test_an_import_is_a_dry_run_first_and_can_be_repeated(import_, stored):
    stored.add("email", "ada@example.com", reason="complaint", source="ses")
    content = xlsx([["Opt-outs"], ["Recipient"], [1701234567], ["ADA@example.com"]])
    assert import_(content).out == (
        "sheet: 'People'\nthe header is in line 2; skipped above it: 1 row\n"
        "used columns: 'Recipient'\n"
        "email: 1 in the file\nsms: 1 in the file\nscope all: 2\n"
        "sms: 1 will no longer get login codes or password resets; for unsubscribes from"
        " newsletters, use --scope optional\nnothing was imported; repeat with --yes\n"
    )
    assert stored.count("sms") == 0
    assert import_(content, "--yes").out.endswith("1 suppressed, 1 suppressed before\n")
    assert json.loads(import_(content, "--yes", "--json").out)["added"] == 0
    entry = stored.get("sms", PHONE)
    assert (entry.reason, entry.source, entry.unreported) == ("imported", "import", False)
    assert stored.get("email", "ada@example.com").reason == "complaint"


@pytest.mark.parametrize(
    ("content", "options"),
    [
        ('[{"email": "a@example.com", "created": 1, "reason": "550 5.1.1\\nNo such user"}]', ()),
        (f"address,created_at,reason\na@example.com,today,550 5.1.1 No such user{' ' * 9}\n", ()),
        (
            "Email Address;Address;Reason\na@example.com;Main Street;550 5.1.1 No such user\n",
            ("--column", "email address", "--channel", "email"),
        ),
    ],
)
def test_the_exports_of_other_services(import_, stored, content, options):
    assert import_(content, "--yes", *options).code == 2
    assert import_(content, "--yes", "--ignore-extra-columns", *options).code == 0
    assert stored.get("email", "a@example.com").reason == "550 5.1.1 No such user"


def test_invalid_rows_stop_it_or_are_skipped(import_, stored):
    content = f"phone,reason\n{PHONE},{'x' * 99}\n447723456789,\n#N/A,\nnobody@,\n"
    stopped = import_(content, "--yes")
    assert (stopped.code, stored.count("sms")) == (2, 0)
    assert "list:3: column recipient: can be read in two ways" in stopped.err
    assert "list:4: column recipient: is a formula error" in stopped.err
    assert "list:5: column recipient: " in stopped.err
    assert "447723" not in stopped.err
    assert import_(content, "--yes", "--on-error", "skip").code == 5
    assert stored.get("sms", PHONE).reason == "x" * 32


def test_a_key_must_belong_to_its_recipient(import_):
    ran = import_(f"recipient,key\n{PHONE},{'0' * 32}\n{PHONE},7\n")
    assert "list:2: column key: belongs to another recipient" in ran.err
    assert "list:3: column key: must be a key from notify suppression export" in ran.err


def test_an_export_restores_every_entry(offline, import_, stored, tmp_path):
    """That includes those that are known only by their digest, and more than one page."""
    pairs = [("sms", f"+4917012{n:05}") for n in range(600)]
    pairs += [("sms", "+5215517329563"), ("webhook", "https://example.com/a;=b")]
    pairs += [("email", f"{name}@example.com") for name in ("=1+1", "'=a", "erased", "masked")]
    rows = (
        ImportedSuppression(
            channel=channel,
            recipient="m***@example.com" if "masked" in recipient else recipient,
            recipient_key=hash_recipient(channel, recipient),
            reason="=reason",
            source="texts",
            by="",
        )
        for channel, recipient in pairs
    )
    import_suppressions(stored, rows)
    stored.erase("email", "erased@example.com")
    before = stored.get_many(pairs)
    # The console tells entries apart by their times.
    assert len({each.since for each in before}) == len(pairs)
    path = tmp_path / "export.csv"
    assert offline("suppression", "export", str(path)).out == f"{len(pairs)} exported\n"
    content = path.read_text()
    assert not [cell for row in csv.reader(content.splitlines()) for cell in row if cell[:1] == "="]
    assert ("erased@" in content, path.stat().st_mode & 0o077) == (False, 0)
    only_webhooks = offline("suppression", "export", "-", "--channel", "webhook")
    assert (len(only_webhooks.out.splitlines()), only_webhooks.err) == (2, "1 exported\n")

    for pair in pairs:
        stored.remove(*pair)
    assert import_(content, "--yes").code == 0
    after = stored.get_many(pairs)
    assert [each.recipient for each in after[:-1]] == [each.recipient for each in before[:-1]]
    assert {each.source for each in after} == {"texts"}


@pytest.mark.parametrize(
    ("reason", "protected"),
    [
        ("Recipient marked the message as spam", True),
        ("The customer called and asked us to stop all messages from now on", True),
        ("The mailbox has not existed for a very long time", False),
    ],
)
def test_a_complaint_is_recognised_from_its_whole_reason(import_, stored, reason, protected):
    import_(f"email,reason\nada@example.com,{reason}\n", "--yes")
    entry = stored.get("email", "ada@example.com")
    assert (entry.protected, len(entry.reason)) == (protected, 32)
