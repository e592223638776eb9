"""Which sequence a reply acknowledges or declines, as tables."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import count

import pytest

from notify.config import load_settings
from notify.core.labels import RUN_LABEL, SEQUENCE_LABEL
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.workflows.sequence_replies import SentMessage, answered_step, may_end_a_sequence
from notify.core.workflows.sequences import PlannedStep, SequenceEnding, SequencePlan
from notify.providers.receipts.addressees import may_answer
from tests.workflows.sequences.reply_values import reply_text

pytestmark = pytest.mark.unit

NOW = datetime(2027, 3, 1, 9, tzinfo=UTC)
START = NOW - timedelta(days=5)


def ago(hours):
    return NOW - timedelta(hours=hours)


def plan(id):
    people = {"ask": "", "again": "", "desk": "another"}
    steps = tuple(PlannedStep(name=n, workflow=n, at=START, person=p) for n, p in people.items())
    words = "YES", "GOT IT", "1", "👍"
    return SequencePlan(
        id=id, sequence="s", started_at=START, request_hash="", person="", steps=steps, reply=words
    )


A, B = plan("a"), plan("b")
TWIN = next(each for n in count() if (each := plan(f"twin{n}")).code == A.code)


def sent(hours, of=None, step="ask", **fields):
    labels = {SEQUENCE_LABEL: of.id, RUN_LABEL: f"{of.id}:{step}"} if of else {}
    values = {"channel": "sms", "provider": "texts", "priority": "normal"} | fields
    record = NotificationRecord(
        id="message",
        generation=1,
        state=State.SENT,
        recipient="",
        recipient_key="",
        created_at=START,
        changed_at=ago(hours),
        labels=labels,
        **values,
    )
    return SentMessage(ago(hours), record)


def answered(text, messages, plans=(A, B, TWIN), is_complete=True, **fields):
    reply = reply_text(text, at=NOW, **fields)
    found = may_end_a_sequence(reply) and answered_step(
        reply,
        messages,
        {each.id: each for each in plans},
        is_secret=lambda record: record.priority == "urgent",
        is_complete=is_complete,
    )
    return found.plan.step_id(found.step) + " declines" * found.declines if found else None


ARABIC = A.code.translate(str.maketrans("0123456789", "٠١٢٣٤٥٦٧٨٩"))


@pytest.mark.parametrize(
    "text",
    [
        *("YES {}", "yes{}", " Yes,  {}.\n", "YES #{}!", "yes-{}", "YES\n{}", "'Yés {}'", "{} yes"),
        *("got  it: {}", "1 {}", "👍 {}", f"yes {A.code[:2]} {A.code[2:]}", f"yes {ARABIC}"),
    ],
)
def test_a_word_with_the_code_counts_however_it_is_typed(text):
    messages = [sent(1), sent(2, B), sent(30, A, "again"), sent(40, A)]
    assert answered(text.format(A.code), messages) == "a:again"


@pytest.mark.parametrize(
    "text",
    [
        "{}",
        "NO {}",
        "not yes {}",
        "YES {} but later",
        "YES {}0",
        "YES 9{}",
        "YES 0000",
        "",
        "Yes no",
    ],
)
def test_other_texts_acknowledge_nothing(text):
    assert answered(text.format(A.code), [sent(1, A)]) is None


@pytest.mark.parametrize(
    ("messages", "expected"),
    [
        ([sent(1, A, "again"), sent(2, A), sent(3)], "a:again"),
        ([sent(100, A)], "a:ask"),
        ([sent(1, priority="urgent"), sent(2, A)], "a:ask"),
        ([sent(1, A, priority="urgent"), sent(2)], "a:ask"),
        ([sent(1), sent(2, A)], None),
        ([sent(1, channel="whatsapp"), sent(2, A)], None),
        ([sent(1, A), sent(23, B)], None),
        ([sent(1, A), sent(23, B, priority="urgent", channel="whatsapp")], None),
        ([sent(1, A), sent(25, B)], "a:ask"),
        ([sent(1, A, provider="other")], "a:ask"),
        ([sent(1, A, provider="other"), sent(2)], None),
        ([sent(1, plan("expired"))], None),
        ([sent(200, A)], None),  # of an earlier use of the id
        ([], None),
    ],
)
def test_a_bare_word_counts_only_if_it_can_mean_one_sequence(messages, expected):
    assert answered("yes!", messages) == expected


ACKNOWLEDGING = (
    *("Yes please", "Yes, thank you!", "Hi, yes", "Yes yes", "Yes -- Ada", "yes 👍🏽", "✅ YES"),
    *(
        "Yes\nSent from my iPhone",
        "Ja bitte",
        "Ja, vielen Dank",
        "Oui merci",
        "Sí, gracias",
        "はい。",
    ),
)
DECLINING = (
    *("No", "no.", "No thanks", "Sorry, no", "No no", "NO -- Ada", "No\nSent from my iPhone", "👎"),
    *("Nein danke", "Non merci", "No, gracias", "いいえ。"),
)
DOUBTFUL = (
    *("No?", "No problem", "No worries 👍", "No idea", "Not now", "No 🤔", "Yes no", "No -- Yes"),
    *("No, I will come", "Nein, doch", "Non ?", "¿No", "No-one told me"),
    *(
        "Yes?",
        "¿Sí",
        "はい？",
        "Yes 👎",
        "❌ YES",
        "Yes 🤔",
        "yes :(",
        "Not yes",
        "Please",
        "Thanks 👍",
    ),
    *("Yes but I can't come", "Yes — but I can't come", "Ja, aber später", "Oui et non"),
    *("Yes—Cancel", "Yes -- Maybe", "Yes — Not Coming"),
)


@pytest.mark.parametrize("text", [*ACKNOWLEDGING, *DECLINING, *DOUBTFUL])
@pytest.mark.parametrize("form", ["{}", f"{A.code} {{}}"])
def test_a_word_may_have_courtesies_but_no_doubt(text, form):
    words = {"reply": ("YES", "JA", "OUI", "SI", "はい")}
    words["decline"] = "NO", "NEIN", "NON", "いいえ", "👎"
    meanings = dict.fromkeys(ACKNOWLEDGING, "a:ask") | dict.fromkeys(DECLINING, "a:ask declines")
    assert answered(form.format(text), [sent(1, A)], [replace(A, **words)]) == meanings.get(text)


@pytest.mark.parametrize("text", ["NO", f"NO {A.code}"])
def test_only_the_first_person_declines_and_also_after_acknowledging(text):
    own = replace(A, decline=("NO",), acknowledged=SequenceEnding(at=ago(0.5)))
    assert answered(text, [sent(1, A)], [own]) == "a:ask declines"
    assert answered(text, [sent(1, A, "desk")], [own]) is None


def test_a_button_whose_label_and_payload_disagree_ends_nothing():
    plans = [replace(A, decline=("NO",))]
    assert answered("No", [sent(1, A)], plans, button_payload=f"NO {A.code}") == "a:ask declines"
    assert answered(f"No {A.code}", [sent(1, A)], plans, button_payload=f"YES {A.code}") is None
    assert answered("Yes", [sent(1, A)], plans, button_payload=f"NO {B.code}") is None


def test_courtesy_may_follow_the_code():
    assert answered(f"Yes {A.code} thanks", [sent(1, B), sent(2, A)]) == "a:ask"


@pytest.mark.parametrize(("cancelled", "expected"), [(1.5, "a:ask"), (0.5, None)])
def test_a_moved_appointment_is_no_rival_once_the_new_step_was_sent(cancelled, expected):
    moved = replace(B, cancelled=SequenceEnding(at=ago(cancelled)))
    assert answered("YES", [sent(1, A), sent(2, B)], (A, moved)) == expected


def test_a_number_with_more_messages_than_are_read_needs_the_code():
    assert answered("YES", [sent(1, A)], is_complete=False) is None
    assert answered(f"YES {A.code}", [sent(1, A)], is_complete=False) == "a:ask"


@pytest.mark.parametrize("fields", [{"partial": True}, {"keyword": "stop"}])
def test_a_part_of_a_text_and_an_opt_out_acknowledge_nothing(fields):
    assert answered("YES", [sent(1, A)], **fields) is None


def test_a_button_s_payload_may_carry_the_code():
    both = [sent(1, B), sent(2, A)]
    assert answered("Confirm", both, button_payload=f"YES {A.code}") == "a:ask"
    assert answered("Yes", [sent(1, B)], button_payload=f"YES {A.code}") is None
    assert answered("Yes", [sent(1, B)], button_payload="visit-2027") == "b:ask"
    assert answered("No", [sent(1, B)], button_payload="1") is None


@pytest.mark.parametrize("kind", ["acknowledged", "cancelled"])
@pytest.mark.parametrize(("ended", "expected"), [(None, None), (1, None), (3, "a:ask")])
def test_a_shared_code_counts_only_if_the_other_sequence_had_ended_before(kind, ended, expected):
    twin = replace(TWIN, **{kind: ended and SequenceEnding(at=ago(ended))})
    assert answered(f"YES {A.code}", [sent(2, A), sent(50, twin)], (A, twin)) == expected


@pytest.mark.parametrize(
    ("provider", "to", "expected"),
    [
        ("texts", "+12025550199", True),
        ("standby", "+12025550101", True),
        ("other", "+12025550101", False),
        ("other", None, True),
        ("pool", "+12025550101", True),
        ("removed", "+12025550101", True),
    ],
)
def test_a_message_is_left_out_only_if_its_number_is_known_to_be_another(
    tmp_path, provider, to, expected
):
    senders = {"texts": "+12025550101", "standby": "2025550101", "other": "+12025550102"}
    (tmp_path / "channels").mkdir()
    (tmp_path / "notify.toml").touch()
    (tmp_path / "channels/sms.toml").write_text(
        "".join(
            f'[[providers]]\nname = "{name}"\ntype = "profile"\nprofile = "generic-http"\n'
            f'values = {{ url = "https://sms.example", sender = "{sender}" }}\n'
            for name, sender in (senders | {"pool": "Clinic"}).items()
        )
    )
    reply, settings = reply_text("YES", at=NOW, to=to), load_settings(tmp_path, environ={})
    assert may_answer(reply, sent(1, A, provider=provider).record, settings) is expected
