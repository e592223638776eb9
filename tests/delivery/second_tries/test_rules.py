"""The setting, and which receipts of each built-in profile rule out a second try."""

from datetime import UTC, datetime

import pytest
from pydantic import ValidationError

from notify.config.channels import SecondTrySettings
from notify.config.profiles import shipped
from notify.config.receipts import ReceiptScope
from notify.core.lifecycle.receipts import decode_receipt, encode_receipt
from notify.providers.receipts.reading import read_receipt

pytestmark = pytest.mark.unit

EVENTS = {
    "twilio": lambda code: {"MessageStatus": "undelivered", "ErrorCode": str(code)},
    "twilio-whatsapp": lambda code: {"MessageStatus": "failed", "ErrorCode": str(code)},
    "whatsapp-cloud": lambda code: {"status": "failed", "errors": [{"code": code}]},
    "whatsapp": lambda code: {"status": "failed", "errors": [{"code": code}]},
    "vonage": lambda code: {"status": "failed", "err-code": str(code)},
    "plivo": lambda code: {"Status": "undelivered", "ErrorCode": str(code)},
    "aliyun": lambda code: {"success": False, "err_code": code},
    "tencent": lambda code: {"report_status": "FAIL", "errmsg": code},
    "kannel": lambda code: {"type": str(code)},
    "generic-http": lambda code: {"status": "undelivered", "code": code},
    "infobip": lambda code: {
        "status": {"groupName": "REJECTED", "name": code},
        "error": {"name": code},
    },
    "telnyx": lambda code: {
        "data": {"payload": {"to": [{"status": "delivery_failed"}], "errors": [{"code": code}]}}
    },
}
# For each profile, the codes that rule out a second try, and some that allow it.
CODES = {
    "twilio": (
        [21610, 30004, 30450, 30453, 30485, 30610, 30630, 30640],
        [30003, 30005, 30006, 30007, 30008, 39999],
    ),
    "twilio-whatsapp": ([21610, 30004, 63014, 63033, 63049, 63050], [63003, 63024, 63051, 63112]),
    "whatsapp-cloud": ([130403, 131049, 131050], [131026, 131047, 1]),
    "whatsapp": ([130403, 131049, 131050], [131026]),
    "vonage": ([4, 9, 13, 14, 20, 21, 22], [2, 6, 12, 99]),
    "plivo": ([200, 451, 452], [30, 50, 70, 80]),
    "aliyun": (["MOBILE_IN_BLACK", "USER_REJECT"], ["INVALID_NUMBER", "OTHER"]),
    "tencent": ([], ["UNDELIV", "REJECTD"]),
    "kannel": ([], [2, 16]),
    "generic-http": (["blocked", "unknown_subscriber"], ["unreachable", "other"]),
    "infobip": (
        [
            *("EC_BLACKLISTED_DESTINATIONADDRESS", "EC_DEST_ADDRESS_BLACKLISTED", "REJECTED_DND"),
            *("REJECTED_DESTINATION_BLOCKLISTED", "EC_SIGNALS_BLOCKED", "EC_CONTENT_BLOCKED"),
            *("EC_SC_BLOCKED_BY_END_USER", "EC_DESTINATION_FLOODING", "REJECTED_FLOODING_FILTER"),
        ],
        ["EC_UNKNOWN_SUBSCRIBER", "EC_ABSENT_SUBSCRIBER"],
    ),
    "telnyx": (["40020", "40300"], ["40001", "40002", "40012"]),
}


def is_unwanted(profile, code, **changes):
    spec, answers = shipped(profile).receipts, shipped(profile).answers
    spec = spec.model_copy(update={"codes": spec.codes or answers.codes, **changes})
    scope = ReceiptScope("sms", "acme", "code-1", "1")
    receipt = read_receipt(EVENTS[profile](code), spec, scope, datetime.now(UTC))
    assert receipt.state == "undelivered"
    return decode_receipt(encode_receipt(receipt).body).unwanted


@pytest.mark.parametrize("profile", CODES)
def test_only_opt_outs_and_blocks_rule_out_a_second_try(profile):
    refusals, others = CODES[profile]
    assert [code for code in (*refusals, *others) if is_unwanted(profile, code)] == refusals


def test_without_a_list_every_refusal_by_the_recipient_rules_it_out():
    codes = 30003, 30004, 30005, 30007
    assert [e for e in codes if is_unwanted("twilio", e, unwanted=None)] == [30004, 30005]


def test_second_tries_are_on_by_default_and_last_at_most_fifteen_minutes():
    assert SecondTrySettings().within == 300
    assert SecondTrySettings(within="15m").within == 900
    with pytest.raises(ValidationError, match="at most 15m"):
        SecondTrySettings(within="16m")
