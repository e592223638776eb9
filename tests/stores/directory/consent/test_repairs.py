"""Importing unsubscribes, correcting an import, and undoing false bounces, on a real Redis."""

import json
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from notify.core.directory.replies import Reply
from notify.core.time.times import micros
from tests.stores.directory.consent.events import ADA, NUMBER, report, store_as_0_7
from tests.support.cli.running import offline, stored

__all__ = ["offline", "stored"]

pytestmark = pytest.mark.redis

MAILCHIMP = "Email Address,UNSUB_REASON\n"


@pytest.fixture
def import_(offline, stored, tmp_path):
    def run(content, *options):
        (path := tmp_path / "list.csv").write_text(content)
        return offline("suppression", "import", str(path), "--ignore-extra-columns", *options)

    return run


@pytest.fixture
def as_0_7(stored):
    site = SimpleNamespace(redis=stored._redis, prefix=stored._prefix)
    return lambda *arguments: store_as_0_7(site, *arguments)


def scopes(stored, recipient=ADA):
    found = stored.get("email" if "@" in recipient else "sms", recipient)
    return [each.scope for each in found.causes] if found else []


@pytest.mark.parametrize(
    ("content", "options", "scope"),
    [
        *((f"{MAILCHIMP}{ADA},{each}", (), "optional") for each in ("NORMAL", "NOSIGNUP", "")),
        (f"{MAILCHIMP}{ADA},SPAM", (), "all"),
        (f"{MAILCHIMP}{ADA},NORMAL", ("--scope", "all"), "all"),
        (f"Email Address,UNSUB_TIME\n{ADA},2026-01-01", (), "optional"),
        (f"email,reason\n{ADA},Unsubscribed", (), "optional"),
        (f"email\n{ADA}", ("--reason", "unsubscribed"), "optional"),
        (f"email\n{ADA}", (), "all"),
        (f"email,reason\n{ADA},opted_out", (), "all"),
        (f"email\n{ADA}", ("--scope", "optional"), "optional"),
        *(
            (f"email,reason\n{ADA},{each}", ("--scope", "optional"), "all")
            for each in ("HardBounce", "cleaned", "550 5.1.1 No such user", "SpamComplaint")
        ),
        (f"Email Address,CLEAN_TIME\n{ADA},2026-01-01", ("--scope", "optional"), "all"),
        (f"address,code,error\n{ADA},550,No such user", ("--reason", "unsubscribed"), "all"),
        (f"EmailAddress,SuppressionReason\n{ADA},HardBounce", ("--reason", "unsubscribed"), "all"),
        (f"email,unsubscribed_at,bounced_at\n{ADA},,today", (), "all"),
        (f"email,reason,scope\n{ADA},bounce,Optional", (), "optional"),
        (f"email,reason,scope\n{ADA},unsubscribed,all", ("--scope", "optional"), "all"),
        (f"phone,reason\n{NUMBER},unsubscribed", (), "all"),
        (f"phone,reason\n{NUMBER},STOP", ("--scope", "optional"), "optional"),
    ],
)
def test_a_rows_scope(import_, stored, content, options, scope):
    dry_run = import_(content, *options).out
    assert ("1 will no longer get login codes" in dry_run) == (scope == "all")
    assert f"scope {scope}: 1\n" in dry_run
    assert import_(content, *options, "--yes").code == 0
    assert scopes(stored, NUMBER if NUMBER in content else ADA) == [scope]


def test_narrow_corrects_an_import_of_0_7_and_no_other_cause(import_, stored, as_0_7):
    bo, cy, di = (f"{name}@example.com" for name in ("bo", "cy", "di"))
    for address, reason in ((ADA, "NORMAL"), (bo, "NORMAL"), (cy, "SPAM"), (di, "imported")):
        as_0_7(address, reason, "import")
    stored.add_for(*report("bounce", bo))
    since = stored.get("email", ADA).since
    content = f"{MAILCHIMP}{ADA},NORMAL\n{bo},NORMAL\n{cy},SPAM\n{di},OTHER\n"
    assert (
        "2 keep the scope all from an earlier import; to correct that, add --narrow"
        in import_(content, "--yes").out
    )
    assert "narrowed to the scope optional: 2\n2 still get" in import_(content, "--narrow").out
    assert scopes(stored) == ["all", "optional"]
    for narrowed in (2, 0):
        facts = json.loads(import_(content, "--narrow", "--yes", "--json").out)
        assert (facts["narrowed"], facts["still_stopped"]) == (narrowed, 2)
    both = ["all", "optional"]
    assert [scopes(stored, e) for e in (ADA, bo, cy, di)] == [["optional"], both, ["all"], both]
    assert stored.get("email", ADA).since >= since


@pytest.mark.parametrize("recipient", [ADA, NUMBER])
def test_narrow_keeps_a_stop_or_a_complaint_that_followed_an_import_of_0_7(
    import_, stored, as_0_7, recipient
):
    key = as_0_7(recipient, "opted_out", "import")
    stored._redis.client.hset(key, "locked", micros(datetime.now(UTC)) + 1)
    options = "--reason", "opted_out", "--scope", "optional", "--narrow", "--yes"
    assert "optional: 1\n1 still get" in import_(f"recipient\n{recipient}", *options).out
    assert scopes(stored, recipient) == ["all", "optional"]


def test_a_reason_does_not_quote_its_recipient(import_, stored):
    import_(f"recipient,reason\n{ADA},550 5.1.1 <{ADA}>: unknown\n{NUMBER},{NUMBER}: STOP", "--yes")
    found = stored.get_many([("email", ADA), ("sms", NUMBER)])
    assert [each.reason for each in found] == ["550 5.1.1 … unknown", "…: STOP"]


def test_the_dry_run_knows_when_every_unsubscribe_stops_everything(import_, monkeypatch):
    monkeypatch.setenv("NOTIFY_SUPPRESSIONS_UNSUBSCRIBE_SCOPE", "all")
    assert "get no password resets either" in import_(f"{MAILCHIMP}{ADA},NORMAL").out


def test_narrow_takes_a_reason_that_the_first_import_lacked(import_, stored):
    import_(f"email\n{ADA}", "--yes")
    since = stored.get("email", ADA).since
    import_(f"email\n{ADA}", "--reason", "unsubscribed", "--narrow", "--yes")
    assert (scopes(stored), stored.get("email", ADA).since) == (["optional"], since)


def test_an_export_has_each_cause_and_changes_nothing_at_home(offline, import_, stored):
    for kind in ("unsubscribe", "bounce"):
        stored.add_for(*report(kind))
    stored.add("sms", NUMBER, reason="fraud", source="operator")
    stored.add_for(*report("refusal", NUMBER, "texts"))
    before, exported = stored.get("email", ADA).causes, offline("suppression", "export", "-").out
    import_(exported, "--yes")
    assert stored.get("email", ADA).causes == before
    stored.remove("email", ADA)
    stored.remove("sms", NUMBER)
    import_(exported, "--yes")
    assert scopes(stored) == ["all", "optional"]
    assert [each.protected for each in stored.get("sms", NUMBER).causes] == [False, True]


@pytest.mark.parametrize("channel", ["sms", "whatsapp"])
@pytest.mark.parametrize("keyword", ["STOP PROMOTIONS", "NO ADS"])
@pytest.mark.parametrize("others", [[], ["request"]], ids=["alone", "with another cause"])
def test_an_exported_opt_out_of_marketing_does_not_become_a_stop(
    offline, import_, stored, channel, keyword, others
):
    def reply(stop):
        fields = {"channel": channel, "provider": "meta", "sender": NUMBER, "keyword": keyword}
        at = datetime.now(UTC)
        stored.apply_reply(Reply(**fields, at=at, identity=str(at), stop=stop, marketing=True))

    def kinds():
        found = stored.get(channel, NUMBER)
        return [each.kind for each in found.causes] if found else []

    if others:
        stored.add(channel, NUMBER, reason="fraud", source="operator")
    reply(stop=True)
    exported = offline("suppression", "export", "-").out
    stored.remove(channel, NUMBER)
    import_(exported, "--yes")
    assert kinds() == [*others, "marketing"]
    reply(stop=False)
    assert kinds() == others


@pytest.fixture
def outage(stored, import_):
    """Bounces at two domains after the returned time, among other causes."""
    stored.add_for(*report("bounce", "old@example.com"))
    began = datetime.now(UTC).isoformat()
    for name in ("ada", "unsubscribe", "complaint", "imported", "requested"):
        stored.add_for(*report("bounce", f"{name}@example.com"))
    for kind in ("unsubscribe", "complaint"):
        stored.add_for(*report(kind, f"{kind}@example.com"))
    import_("email,reason,source\nimported@example.com,bounce,mail", "--yes")
    stored.add("email", "requested@example.com", reason="fraud", source="operator")
    stored.add_for(*report("bounce", "bo@xn--bcher-kva.example", "other"))
    stored.add_for(*report("refusal", NUMBER, "texts"))
    return began


def test_false_bounces_are_undone_together(offline, stored, outage):
    command = "suppression", "remove", "--since", outage, "--domain", "@Example.com"
    before = [*stored.scan("email")]
    assert offline(*command).out.splitlines() == [
        "would lift the matching causes of 5 recipients",
        "still suppressed for another cause: 4 of them",
        "spared: 1 with a complaint",
        "spared: 1 with an unsubscribe",
        "spared: 1 with an imported cause",
        "spared: 1 with a request of an operator or an application, unless --source or --reason"
        " names it",
        "nothing was removed; repeat with --yes",
    ]
    assert [*stored.scan("email")] == before
    assert json.loads(offline(*command, "--yes", "--json").out)["lifted"] == 5
    names = "ada", "old", "unsubscribe", "complaint", "imported", "requested"
    left = [scopes(stored, f"{name}@example.com") for name in names]
    assert left == [[], ["all"], ["optional"], ["all"], ["all"], ["all"]]
    assert "of 0 recipients" in offline(*command, "--yes").out
    history = json.loads(offline("suppression", "history", "email", ADA, "--json").out)
    assert [(each["change"], each["reason"]) for each in history] == [
        ("suppressed", "recipient_refused"),
        ("removed", "recipient_refused"),
    ]


@pytest.mark.parametrize(
    ("arguments", "lifted"),
    [
        (("--since", "1h"), 7),
        (("--until", "1h"), 0),
        (("--source", "other"), 1),
        (("--source", "import"), 0),
        (("--source", "operator"), 1),
        (("--reason", "Recipient_Refused"), 7),
        (("--reason", "opted_out"), 0),
        (("--domain", "Bücher.example"), 1),
        (("--domain", "mail.example.com"), 0),
        (("sms", "--since", "1h"), 0),
        (("email", "Unsubscribe@example.com", "--reason", "recipient_refused"), 1),
    ],
)
def test_what_a_filter_selects(offline, outage, arguments, lifted):
    ran = offline("suppression", "remove", *arguments, "--json")
    assert json.loads(ran.out)["lifted"] == lifted


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        ((), "give CHANNEL and RECIPIENT, or a filter"),
        (("email", "--yes"), "give CHANNEL and RECIPIENT, or a filter"),
        (("--since", "1h", "--opt-out", "stop"), "--opt-out: give it with CHANNEL and RECIPIENT"),
        (("--source", "", "--yes"), "--source: must not be empty"),
        (("--domain", "*.example.com"), "--domain: must be one domain"),
        (("--domain", ADA), "--domain: must be one domain"),
        (("sms", "--domain", "example.com"), "does not fit sms"),
        (("--since", "1h", "--until", "2h"), "--since: must be before --until"),
    ],
)
def test_a_mistaken_filter(offline, stored, arguments, error):
    ran = offline("suppression", "remove", *arguments)
    assert (ran.code, error in ran.err) == (2, True)


def test_the_dry_run_warns_of_what_an_earlier_release_has_not_stored(offline, as_0_7):
    as_0_7(ADA, "recipient_refused", "mail")
    assert "0.7 or earlier: 1." in offline("suppression", "remove", "--since", "1h").out


@pytest.mark.parametrize(
    ("reported", "named", "code", "left"),
    [
        ("unsubscribe bounce", "", 0, "unsubscribe"),
        ("complaint bounce", "", 0, "complaint"),
        ("unsubscribe", "", 0, ""),
        ("complaint unsubscribe", "", 2, "complaint unsubscribe"),
        ("complaint unsubscribe", "complaint", 0, "unsubscribe"),
        ("complaint unsubscribe bounce", "complaint unsubscribe", 0, "bounce"),
        ("bounce", "stop", 1, "bounce"),
    ],
)
def test_an_opt_out_is_lifted_only_if_it_is_alone_or_named(
    offline, stored, reported, named, code, left
):
    for kind in reported.split():
        stored.add_for(*report(kind))
    options = [f"--opt-out={each}" for each in named.split()]
    ran, found = offline("suppression", "remove", "email", ADA, *options), stored.get("email", ADA)
    assert (ran.code, [each.kind for each in found.causes] if found else []) == (code, left.split())
    for kind in {*left.split()} - {"bounce"}:
        assert f"--opt-out {kind}" in ran.out + ran.err


def test_a_stop_and_the_vendors_report_of_it_are_one_opt_out(offline, stored):
    stored.add("sms", NUMBER, reason="opted_out", source="other")
    stored.add_for(*report("refusal", NUMBER, "texts"))
    assert "(texts, all)" in offline("suppression", "list").out
    assert "lifted 2 causes" in offline("suppression", "remove", "sms", NUMBER).out
    assert scopes(stored, NUMBER) == []
