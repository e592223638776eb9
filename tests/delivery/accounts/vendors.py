"""One HTTP server in the shape of Twilio with subaccounts, Meta's Cloud API and Postmark."""

import json
import threading
from base64 import b64decode
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple
from urllib.parse import parse_qsl

SILENCE = (0, {})
"""A response for ``Vendors.failures``: the connection is closed after the request."""


class Call(NamedTuple):
    """A request. ``login`` is the account's SID or token, whether it was accepted or not."""

    login: str
    sender: str
    status: int
    fields: dict


class Vendors(ThreadingHTTPServer):
    """``tokens`` has the valid secret of each login, and ``failures`` a response by sender."""

    daemon_threads = True

    def __init__(self):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.tokens, self.failures, self.calls = {}, {}, []
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def close(self):
        self.shutdown()
        self.server_close()

    def respond(self, path, headers, body):
        if path.endswith("/Messages.json"):
            fields = dict(parse_qsl(body.decode()))
            login, _, token = b64decode(headers["Authorization"][6:]).decode().partition(":")
            sender, is_valid = fields["From"], path.split("/")[-2] == login
            accepted = 201, {"sid": f"SM{len(self.calls):032x}", "status": "queued"}
            denied = 401, {"code": 20003, "message": f"Authenticate, not with {token}"}
        elif path.endswith("/messages"):
            fields, token = json.loads(body), headers["Authorization"][7:]
            login = sender = path.split("/")[-2]
            is_valid, accepted = True, (200, {"messages": [{"id": "wamid.1"}]})
            denied = 401, {"error": {"code": 190, "message": "Invalid OAuth access token"}}
        else:
            fields, token = json.loads(body), headers["X-Postmark-Server-Token"]
            login = sender = fields["From"]
            is_valid, accepted = True, (200, {"ErrorCode": 0, "MessageID": "b7bc2f4a"})
            denied = 401, {"ErrorCode": 10, "Message": "No valid API token"}
        is_valid = is_valid and self.tokens.get(login) == token
        response = self.failures.get(sender, accepted) if is_valid else denied
        self.calls.append(Call(login, sender, response[0], fields))
        return response


class _Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        status, content = self.server.respond(self.path, self.headers, body)
        if status:
            text = json.dumps(content).encode()
            self.send_response(status)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(text)))
            self.end_headers()
            self.wfile.write(text)

    def log_message(self, *_):
        pass
