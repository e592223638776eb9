"""The OTLP collector rotel, which forwards what it has accepted to the test."""

import gzip
import subprocess
import threading
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from importlib.resources import files

from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

from notify.local.servers.ports import choose
from tests.support.ports import is_listening
from tests.support.waiting import eventually


class Collector:
    def __init__(self):
        self.url = ""
        self.requests = []

    def spans(self, trace_id):
        return [
            span
            for request in list(self.requests)
            for resource in request.resource_spans
            for scope in resource.scope_spans
            for span in scope.spans
            if span.trace_id.hex() == trace_id
        ]


def attributes(span):
    return {each.key: each.value.string_value or each.value.int_value for each in span.attributes}


@contextmanager
def running_collector():
    collector = Collector()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            body = gzip.decompress(self.rfile.read(int(self.headers["Content-Length"])))
            collector.requests.append(ExportTraceServiceRequest.FromString(body))
            self.send_response(200)
            self.send_header("Content-Type", "application/x-protobuf")
            self.send_header("Content-Length", "0")
            self.end_headers()

        def log_message(self, *arguments):
            pass

    with ExitStack() as stack:
        end = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        threading.Thread(target=end.serve_forever, daemon=True).start()
        stack.callback(end.shutdown)
        http, grpc = choose(("http", "grpc")).values()
        command = [
            *(files("rotel") / "rotel-agent", "start"),
            f"--otlp-http-endpoint=127.0.0.1:{http}",
            f"--otlp-grpc-endpoint=127.0.0.1:{grpc}",
            f"--otlp-exporter-endpoint=http://127.0.0.1:{end.server_port}",
            "--otlp-exporter-protocol=http",
        ]
        agent = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL))
        stack.callback(agent.kill)
        eventually(lambda: is_listening(http), "rotel listens")
        collector.url = f"http://127.0.0.1:{http}"
        yield collector
