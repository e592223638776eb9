"""Bounces and complaints, as mail servers write them."""

import pytest

from tests.support.providers.receipt_examples import written

ADA = "ada@example.com"
DAEMON = "From: Mail Delivery System <MAILER-DAEMON@mx.example.com>\nSubject: Your message\n"


@pytest.fixture(scope="module")
def original(settings):
    return written(settings, "dsn")


def fields(address=ADA, action="failed", status="5.1.1", reply=""):
    return (
        f"Final-Recipient: RFC822; <{address}>\nAction: {action}\nStatus: {status}\n"
        f"Diagnostic-Code: smtp;\n {reply}\n\n"
    )


def report(original, groups, text="It did not arrive.", kind="delivery-status"):
    head = (
        "From MAILER-DAEMON  Sun Mar  1 10:00:00 2026\n"
        f"Content-Type: multipart/report; report-type={kind}; boundary=b\n\n--b\n\n{text}\n"
        f"--b\nContent-Type: message/{kind}\n\n{groups}--b\nContent-Type: message/rfc822\n\n"
    )
    return head.encode() + original + b"\n--b--\n"


def bounced(original, action="failed", status="5.1.1", reply=""):
    about = fields("Ada@example.com", action, status, reply)
    return report(original, f"Reporting-MTA: dns; mx.example.com\n\n{about}")


def complaint(original, kind="abuse", more=""):
    groups = f"Feedback-Type: {kind}\nUser-Agent: Reporter/1\nVersion: 1\n{more}\n"
    return report(original, groups, "A user has reported this email.", "feedback-report")


def plain(original, text, head=DAEMON):
    return f"{head}\n{text}\n\n".encode() + original


EXIM = """This message was created automatically by mail delivery software.

A message that you sent could not be delivered to one or more of its
recipients. This is a permanent error. The following address(es) failed:

  {}

------ This is a copy of the message, including all the headers. ------"""
