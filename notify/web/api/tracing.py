"""Passes a request's trace on to its notifications, through a span if tracing is on."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from fastapi import Request

from notify.core.fields.traces import TRACEPARENT, read_traceparent
from notify.runtime.telemetry.tracing import span_source
from notify.web.api.headers import header


@dataclass(slots=True)
class Acceptance:
    """``trace`` is for the request's notifications. The handler sets ``id`` if it has only one."""

    trace: str | None
    id: str | None = None


@contextmanager
def accepting(request: Request) -> Iterator[Acceptance]:
    """Spans the accepting of one request's notifications."""
    trace, source = read_traceparent(header(request, TRACEPARENT.encode())), span_source()
    if source is None:
        yield Acceptance(trace)
        return
    span, error = source.begin("accept", "server", trace), ""
    acceptance = Acceptance(span.traceparent)
    try:
        yield acceptance
    except Exception as raised:
        error = type(raised).__name__
        raise
    finally:
        attributes = {
            "http.route": request.scope["route"].path_format,
            "notify.application": request.auth.name,
            "notify.id": acceptance.id,
        }
        span.end(attributes, error=error)
