"""A running site whose steps ask for an acknowledgement, with replies and callbacks."""

import json
from contextlib import contextmanager
from uuid import uuid4

import requests
from notify_client import verify_callback

from notify.config.receipts import ReceiptScope
from tests.support.deployment import PROVIDERS
from tests.support.link_settings import LINKS_URL
from tests.support.providers.receipt_signing import Meta
from tests.support.waiting import eventually
from tests.support.workflows.sequences_site import (
    application,
    sequences_site,
    write_sequence,
    write_sms_workflow,
)

SECRET = "k" * 44
WORDS = 'reply = ["YES", "Got it"]\ndecline = ["NO"]'
LATER = 'later after = "1h"; workflow = "ask"'
VARIABLES = {
    "acknowledge_code": 'type = "line"\nsample = "4821"',
    "acknowledge_url": 'type = "url"\nsample = "https://example.com/p"\nhosts = ["*"]',
}
REPLIES = 'replies_callback = "desk"\n'
WHATSAPP = """
[[providers]]
name = "meta"
type = "profile"
profile = "whatsapp-cloud"
values = {{ phone_number_id = "1", language = "en_US" }}
sandbox = "${{NOTIFY_SANDBOX_HTTP}}"
secrets.app_secret_file = "{key}"
"""
CALLBACKS = {
    "desk": 'events = ["acknowledged", "declined"]\nchannels = ["email"]',
    "quiet": "events = []",
}


class AnsweringSite:
    def __init__(self, site):
        self.people, self.deployment, self.stores = site, site.deployment, site.stores
        self.shop = application(site, "desk")
        self.someone = site.someone

    def start(self, who, *steps, app=None, **fields):
        """Starts a sequence that asks at once, and again in an hour. Returns its plan."""
        steps = steps or ("ask", LATER)
        name = write_sequence(self.people.config, *steps, head=WORDS)
        response = (app or self.shop).start(fields.pop("id", uuid4().hex), name, who.id, **fields)
        assert response.status_code == 202, response.text
        return self.stores.sequences.get(response.json()["id"])

    def asked(self, who, *steps, **fields):
        """Like ``start``, and waits until the first step's SMS is archived."""
        plan = self.start(who, *steps, **fields)
        self.until_sent(f"{plan.step_id(plan.steps[0])}:sms")
        return plan

    def until_sent(self, id):
        eventually(lambda: any(e.sent_at for e in self.stores.records.get(id)), f"{id} is archived")

    def link(self, plan, number=0):
        return self.local(self.people.settings.links.acknowledge_url(plan, plan.steps[number]))

    def local(self, url):
        return url.replace(LINKS_URL, f"{self.deployment.api_url}/p")

    def ending(self, plan):
        return self.stores.sequences.get(plan.id).acknowledged

    def events(self, state, callback="desk"):
        posts = self.people.sandbox.received(f"/hook/{callback}")
        verified = (verify_callback(each.body.encode(), each.headers, SECRET) for each in posts)
        return [each for each in verified if each.state == state]

    def reports(self, plan, state="acknowledged"):
        return [each for each in self.events(state) if each.id == plan.id]

    def post_reply(self, who, text, id=None):
        body = {"type": "reply", "id": id or uuid4().hex, "from": who.sms, "text": text}
        assert requests.post(self._url("sms", "texts"), json=body, timeout=30).ok

    def reply(self, who, text):
        """Returns the forwarded reply, which follows any acknowledgement."""
        return self._forwarded(who, lambda: self.post_reply(who, text))

    def reply_on_whatsapp(self, who, event):
        body, url = json.dumps(event).encode(), self._url("whatsapp", "meta")

        def post():
            assert requests.post(url, body, headers=Meta(SECRET).headers(body), timeout=30).ok

        return self._forwarded(who, post)

    def replies_of(self, who):
        return [each for each in self.events("received") if each.sender == who.sms]

    def _forwarded(self, who, post):
        before = len(self.replies_of(who))
        post()
        return eventually(lambda: self.replies_of(who)[before:], "the forwarded reply")[0]

    def _url(self, channel, provider):
        return self.people.settings.receipts.address(ReceiptScope(channel, provider)).url

    @contextmanager
    def without_archiver(self):
        self.archiver.stop()
        try:
            yield
        finally:
            self.archiver = self.deployment.archiver()


@contextmanager
def answering_site(directory, servers, settings="", replies=REPLIES):
    """``settings`` are added to notify.toml. The workflow ``ask`` sends the code and the link."""
    providers = {
        "sms": f'[content]\nkeep = "1d"\n{PROVIDERS["sms"]}',
        "whatsapp": WHATSAPP.format(key=directory / "key"),
    }
    (directory / "key").write_text(SECRET)
    with sequences_site(directory, servers, providers=providers) as people:
        config, hooks = people.config, f"{people.sandbox.http_url}/hook"
        write_sms_workflow(config, "ask", VARIABLES)
        for name, text in {
            "notify.toml": settings,
            "channels/sms.toml": replies,
            "channels/whatsapp.toml": replies,
            "callbacks.toml": "".join(
                f'[{name}]\nurl = "{hooks}/{name}"\nsecret_file = "{directory}/key"\n{events}\n'
                for name, events in CALLBACKS.items()
            ),
        }.items():
            with (config / name).open("a") as file:
                file.write(text)
        people.reload()
        people.deployment.declare()
        site = AnsweringSite(people)
        site.quiet = application(people, "quiet")
        site.api = people.deployment.api(console=True)
        site.archiver = people.deployment.archiver()
        site.worker = people.start_worker()
        yield site
