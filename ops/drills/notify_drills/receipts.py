"""The tally of the drill receipts: what the sandbox said of each text, and what came of it."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from http import HTTPStatus
from typing import Any

from notify.core.lifecycle.receipts import DeliveryReceipt
from notify.core.lifecycle.record import State
from notify.testing.sandbox import RECEIPTS, PostedReceipt
from notify_drills.tally import RecordTally
from notify_drills.traffic import ReceiptCase


def take_receipt_tally(
    cases: Mapping[str, ReceiptCase],
    *,
    posted: Sequence[PostedReceipt],
    stored: Mapping[str, Iterable[DeliveryReceipt]],
    states: Mapping[str, State],
    callbacks: Sequence[Mapping[str, Any]],
    suppressed: Collection[str],
    open_letters: Collection[str | None],
) -> RecordTally:
    """Compares each text with its case. All arguments name texts by their ids; nothing is excused.

    ``posted`` and ``callbacks`` come from the sandbox, the others from the archive and Redis.
    """
    answers, reported = defaultdict(list), defaultdict(list)
    for each in posted:
        if each.answered is not None and each.answered < HTTPStatus.INTERNAL_SERVER_ERROR:
            answers[each.id].append("taken" if each.answered < 300 else str(each.answered))
    for event in sorted(callbacks, key=lambda each: each["sequence"]):
        reported[event["id"]].append(event["state"])

    right, wrong = Counter[str](), defaultdict(list)
    for id, case in cases.items():
        planned = RECEIPTS[case.receipts]
        genuine = sorted({(each.status, each.code) for each in planned if not each.forged})
        events = [] if case.state is State.SENT else [case.state]
        # Whether "unknown" is reported first depends on how soon the receipt comes.
        settled = case.cut and case.state is not State.UNKNOWN
        allowed = [events, [State.UNKNOWN, *events]] if settled else [events]
        checks = {
            "answer to a receipt": answers[id] == ["401" if r.forged else "taken" for r in planned],
            "list of receipts": sorted((r.state, r.code) for r in stored.get(id, ())) == genuine,
            "state": states.get(id) is case.state,
            "series of callbacks": reported[id] in allowed,
            "suppression": (id in suppressed) == case.suppresses,
            "dead letter": (id in open_letters) == (case.cut and case.state is not State.DELIVERED),
        }
        for name, passed in checks.items():
            if not passed:
                wrong[f"with a wrong {name}"].append(id)
        kind = f"no answer, then {case.receipts}" if case.cut else case.receipts
        right[f"receipts, {kind} → {case.state}"] += all(checks.values())

    totals = {
        "receipts posted again": len(posted) - sum(map(len, answers.values())),
        "callbacks": len(callbacks),
        "suppressions": len(suppressed),
    }
    return RecordTally(counts={**right, **totals}, wrong=dict(wrong))
