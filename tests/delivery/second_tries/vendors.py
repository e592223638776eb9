"""One server that plays Twilio and Meta. The test decides which receipts it posts."""

import json
import threading
from collections import defaultdict, deque
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl
from uuid import uuid4

import requests
from twilio.request_validator import RequestValidator

from tests.support.providers.whatsapp_events import status

TOKEN = "0123456789abcdef0123456789abcdef"
HANG_UP = (0, "")


@dataclass(frozen=True)
class Request:
    provider: str
    number: str
    fields: dict
    accepted: bool
    sid: str


class Vendors(ThreadingHTTPServer):
    """The first segment of a request's path is the name of its provider."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.meta_receipts_url = ""
        self.complaint = ""
        self.requests = []
        self.refusals = defaultdict(deque)
        """By number, the status and the code of each next response."""
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def close(self):
        self.shutdown()
        self.server_close()

    def to(self, number):
        return [each for each in self.requests if each.number == number]

    def report(self, request, word, code=None):
        """Posts a receipt. Twilio's own library signs those of Twilio."""
        if url := request.fields.get("StatusCallback"):
            url = url.partition("#")[0]
            form = {"MessageSid": request.sid, "MessageStatus": word}
            form |= {"ErrorCode": str(code)} if code else {}
            headers = {"X-Twilio-Signature": RequestValidator(TOKEN).compute_signature(url, form)}
            requests.post(url, form, headers=headers, timeout=10).raise_for_status()
        else:
            id = request.fields["biz_opaque_callback_data"]
            self.post_to_meta(status(request.number, id, word, code))

    def post_to_meta(self, event):
        requests.post(self.meta_receipts_url, json=event, timeout=10).raise_for_status()


class _Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        is_meta = body.startswith("{")
        fields = json.loads(body) if is_meta else dict(parse_qsl(body))
        number = "+" + fields["to" if is_meta else "To"].removeprefix("whatsapp:").lstrip("+")
        refusals, sid = self.server.refusals[number], f"SM{uuid4().hex}"
        code, error = refusals.popleft() if refusals else (201, "")
        self.server.requests.append(
            Request(self.path.split("/")[1], number, fields, code in (0, 201), sid)
        )
        if (code, error) == HANG_UP:
            return
        accepted = {"messages": [{"id": "wamid.1"}]} if is_meta else {"sid": sid}
        problem = {"code": error, "message": self.server.complaint}
        refused = {"error": problem} if is_meta else problem
        answer = json.dumps(refused if error else accepted).encode()
        self.send_response(200 if is_meta and not error else code)
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)

    def log_message(self, *arguments):
        pass
