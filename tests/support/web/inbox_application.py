"""A web application that embeds the inbox, on another origin than Notify's."""

import mimetypes
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest


class Handler(BaseHTTPRequestHandler):
    """Serves the server's ``files`` under its ``policy``, and the result of its ``inbox_url``."""

    def do_GET(self):
        path = self.path.partition("?")[0].removeprefix("/") or "index.html"
        content = self.server.inbox_url() if path == "inbox-url" else self.server.files.get(path)
        self.send_response(204 if path == "favicon.ico" else 404 if content is None else 200)
        self.send_header("Content-Type", f"{mimetypes.guess_type(path)[0]}; charset=utf-8")
        self.send_header("Content-Security-Policy", self.server.policy)
        self.end_headers()
        self.wfile.write((content or "").encode())

    def log_message(self, *_):
        pass


@pytest.fixture(scope="module")
def application():
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.files, server.policy = {}, ""
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture(scope="module")
def origin(application):
    return f"http://127.0.0.1:{application.server_port}"


def strict_policy(notify_url):
    return (
        f"default-src 'none'; script-src 'self' {notify_url}; connect-src 'self' {notify_url};"
        " style-src 'self'; require-trusted-types-for 'script'; trusted-types 'none'"
    )


@contextmanager
def watched_context(browser, origin, **options):
    """Its pages must see no script error and no violation of their policy."""
    problems = []

    def logged(message):
        if message.type == "error" and "Failed to load resource" not in message.text:
            problems.append(message.text)

    with browser.new_context(base_url=origin, **options) as context:
        context.on("console", logged)
        context.on("weberror", lambda error: problems.append(error.error))
        yield context
    assert problems == []
