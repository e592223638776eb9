"""Which of OpenTelemetry's variables switch spans on, in a new process."""

import os
import subprocess
import sys

import pytest

from notify.core.fields.traces import read_traceparent

ENDPOINT = {"OTEL_EXPORTER_OTLP_ENDPOINT": "http://127.0.0.1:1"}
SCRIPT = """
import sys
from notify.runtime.telemetry.logs import set_up_logging
from notify.runtime.telemetry.tracing import span_source
set_up_logging("INFO", "text")
print(span_source() is not None, "opentelemetry.sdk" in sys.modules)
"""
IDS = "4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"


@pytest.mark.parametrize(
    ("variables", "printed", "logged"),
    [
        ({}, "False False", ""),
        (ENDPOINT | {"OTEL_SDK_DISABLED": "true"}, "False False", ""),
        (ENDPOINT | {"OTEL_TRACES_EXPORTER": "none"}, "False False", ""),
        ({"OTEL_TRACES_EXPORTER": "console"}, "True True", ""),
        (ENDPOINT | {"OTEL_EXPORTER_OTLP_PROTOCOL": "grpc"}, "False True", "otlp_proto_grpc"),
    ],
)
def test_the_sdk_is_loaded_only_if_it_is_asked_for(variables, printed, logged):
    command = [sys.executable, "-c", SCRIPT]
    done = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True)
    assert done.stdout.strip() == printed
    assert logged in done.stderr if logged else not done.stderr


@pytest.mark.parametrize(
    ("header", "read"),
    [
        (f" 00-{IDS} ", f"00-{IDS}"),
        (f"01-{IDS}-more", f"00-{IDS}"),
        *((each, None) for each in (f"00-{IDS}-more", f"ff-{IDS}", f"00-{IDS.upper()}", 7)),
        (f"00-{IDS}\r\nX-Other: 1", None),
    ],
)
def test_the_header_is_read_as_w3c_defines_it(header, read):
    assert read_traceparent(header) == read
