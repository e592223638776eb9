"""Decides from OpenTelemetry's standard variables whether a process exports spans.

If it does not, the SDK is never imported.
"""

import logging
import os
from functools import cache
from typing import TYPE_CHECKING, Final

from notify.runtime.telemetry.logs import event

if TYPE_CHECKING:
    from notify.runtime.telemetry.spans import SpanSource

log = logging.getLogger(__name__)

_ENDPOINTS: Final = ("OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT")


@cache
def span_source() -> "SpanSource | None":
    """Returns the process's source of spans, or None if tracing is off.

    A platform may set the variables for all its programs, so a problem is only logged.
    """
    default = "otlp" if any(map(os.environ.get, _ENDPOINTS)) else "none"
    listed = (os.environ.get("OTEL_TRACES_EXPORTER") or default).lower().split(",")
    exporters = [name for name in map(str.strip, listed) if name not in ("", "none")]
    if not exporters or os.environ.get("OTEL_SDK_DISABLED", "").lower() == "true":
        return None
    try:
        from notify.runtime.telemetry.spans import SpanSource

        return SpanSource(exporters)
    except ImportError:
        problem = 'the extra "otel" is not installed'
    except LookupError as error:
        problem = str(error)
    except (ValueError, OSError) as error:  # the message may quote a header with a token
        problem = f"an OTEL_ variable is not valid ({type(error).__name__})"
    log.error("spans are not exported", extra=event(problem=problem))
    return None
