"""Spans, exported by the OpenTelemetry SDK from a thread of its own. Needs the extra ``otel``.

No span is made current, because many deliveries share a thread. Attributes are named one by one,
and exceptions are not recorded: neither a recipient nor content has a way in.
"""

import os
from collections.abc import Iterable, Mapping
from importlib.metadata import entry_points
from typing import Final, Literal

from opentelemetry.context import Context
from opentelemetry.sdk.resources import SERVICE_NAME, Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor, SpanExporter
from opentelemetry.trace import Span, SpanKind, StatusCode, set_span_in_context
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from notify.core.fields.traces import TRACEPARENT
from notify.core.text.key_masking import without_api_keys

Attributes = Mapping[str, str | int | None]

_PROPAGATOR: Final = TraceContextTextMapPropagator()
_KINDS: Final = {"server": SpanKind.SERVER, "consumer": SpanKind.CONSUMER}
_OTLP_EXPORTERS: Final = {"http/protobuf": "otlp_proto_http", "grpc": "otlp_proto_grpc"}


class OpenSpan:
    """A span that has begun. ``traceparent`` makes it the parent of what follows."""

    def __init__(self, span: Span) -> None:
        self._span = span
        headers: dict[str, str] = {}
        _PROPAGATOR.inject(headers, set_span_in_context(span, Context()))
        self.traceparent = headers.get(TRACEPARENT)

    def end(self, attributes: Attributes, *, error: str = "") -> None:
        """``error`` is the kind of failure, from a closed set."""
        for name, value in attributes.items():
            if value is not None and value != "":
                masked = without_api_keys(value) if isinstance(value, str) else value
                self._span.set_attribute(name, masked)
        if error:
            self._span.set_attribute("error.type", error)
            self._span.set_status(StatusCode.ERROR)
        self._span.end()


class SpanSource:
    """Thread-safe. Spans that are still buffered are exported when the process exits."""

    def __init__(self, exporters: Iterable[str]) -> None:
        """Raises ``LookupError`` for an exporter that is not installed."""
        resource = Resource.create()
        if str(resource.attributes[SERVICE_NAME]).startswith("unknown_service"):
            resource = resource.merge(Resource({SERVICE_NAME: "notify"}))
        self._provider = TracerProvider(resource=resource)
        for name in exporters:
            self._provider.add_span_processor(BatchSpanProcessor(_exporter(name)))
        self._tracer = self._provider.get_tracer("notify")

    def close(self) -> None:
        """Exports the buffered spans, for a process that runs no exit handlers."""
        self._provider.shutdown()

    def begin(self, name: str, kind: Literal["server", "consumer"], parent: str | None) -> OpenSpan:
        """Begins a child of the ``traceparent``, or a new trace."""
        context = _PROPAGATOR.extract({TRACEPARENT: parent} if parent else {}, Context())
        return OpenSpan(self._tracer.start_span(name, context, _KINDS[kind]))


def _exporter(name: str) -> SpanExporter:
    """Loads an exporter by its entry point. Each reads its own variables."""
    if name == "otlp":
        protocol = os.environ.get("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL") or os.environ.get(
            "OTEL_EXPORTER_OTLP_PROTOCOL"
        )
        name = _OTLP_EXPORTERS.get(protocol or "http/protobuf", f"otlp with {protocol}")
    for found in entry_points(group="opentelemetry_traces_exporter", name=name):
        exporter: SpanExporter = found.load()()
        return exporter
    raise LookupError(f"the exporter {name} is not installed; OTLP over http/protobuf is")
