"""The shipped login codes meet quiet hours, failed receipts and a campaign that uses up the quota.

The key has only the scope ``send``, and the channel's file has only two providers.
"""

import random
import shutil
from collections import Counter, defaultdict
from datetime import timedelta

from notify import Notification, People, Schedules
from notify.client import DatedClient
from notify.config.api_keys import ApiKey
from notify.intake.accepting import accept, submit
from notify.intake.request import SendRequest
from tests.simulation.aims import Aim
from tests.simulation.beats import Arrivals
from tests.simulation.carriers import UNDELIVERED, Carriers
from tests.simulation.routes import SHARED_SMS
from tests.simulation.site import Site
from tests.simulation.world import World
from tests.support.deployment import ROOT

_KEY = ApiKey(name="shop", sha256="0" * 64, scopes=("send",))
_NO_FAULTS = Aim("codes", 0, 0, 0, 0, second_tries=1, prompt_archiver=1, faults=(0,))
_QUOTA, _FOR_OTHERS, _CODES = 20, 16, 4
_IN_TIME = 10
_PROVIDER = f"""[[providers]]
name = "NAME"
type = "profile"
profile = "generic-http"
values.url = "${{NOTIFY_SANDBOX_HTTP}}/sms"
limits.quota = "{_QUOTA}/d"
"""


class CodeArrivals(Arrivals):
    def __init__(self, world):
        super().__init__(world)
        self.second_tries, self.receipts, self.denied = set(), {}, set()
        self.arrived = defaultdict(list)

    def targets_of(self, _):
        return []

    def note_arrival(self, notification, recipient, *_):
        self.arrived[recipient].append(notification)


class CodeWorld(World):
    def __init__(self, site, seed):
        super().__init__(site, seed, CodeArrivals(self), _NO_FAULTS)


class CodeSite(Site):
    world_class = CodeWorld

    def _write(self, files):
        own = {
            "channels/sms.toml": "".join(_PROVIDER.replace("NAME", each) for each in SHARED_SMS),
            "categories.toml": (ROOT / "config/categories.toml").read_text(),
        }
        super()._write(files | own)


class CodeHistory:
    def __init__(self, world, seed):
        self.world, self.model, self.dice = world, world.model, random.Random(seed)
        self.stores, self._schedules = world.site.open_stores(), Schedules(world.settings)
        self._client = DatedClient(world.settings, publisher=world.broker)
        self._carriers = Carriers(world, self.stores, self.dice)
        self.ends = Counter()
        self.stores.ledger.mark()
        for name in ("code", "login"):
            shutil.copytree(
                ROOT / "config/templates" / name, world.site.config / "templates" / name
            )

    def close(self):
        self.stores.close()
        self._schedules.close()

    def play(self):
        self.world.start()
        campaign_at = self.dice.randrange(_CODES + 1)
        for n in range(_CODES):
            if n == campaign_at:
                self._use_up_the_quota()
            self._log_in(n, is_used_up=n >= campaign_at)

    def _use_up_the_quota(self):
        numbers = [f"+4917012{n:05}" for n in range(2 * _QUOTA)]
        for each in numbers:
            priority = self.dice.choice(["bulk", "normal"])
            self._client.send(
                Notification(channel="sms", recipient=each, body="Sale", priority=priority)
            )
        self.world.scheduler.run(seconds=_IN_TIME)
        sent = sum(len(self.model.arrived[each]) for each in numbers)
        codes = self.ends["arrived"] + self.ends["by a second try"]
        most = len(SHARED_SMS) * _FOR_OTHERS
        self.model.expect(most - codes <= sent <= most, f"has sent {sent}", "the campaign")

    def _log_in(self, n, *, is_used_up):
        dice, id, number = self.dice, f"u{n}", f"+491709876{n:03}"
        template, code = dice.choice(["code", "login"]), f"{dice.randrange(10**6):06}"
        email = f"{id}@example.com" if dice.random() < 0.5 else None
        now, is_asleep = self.world.broker.now(), dice.random() < 0.6
        quiet = f"{now - timedelta(hours=1):%H:%M}-{now + timedelta(hours=2):%H:%M}"
        People.on(self.stores, by="test").put(
            id, sms=number, email=email, zone="UTC", quiet=[quiet] * is_asleep
        )
        to = {"channel": "sms", "recipient": number}
        if template == "login":
            to = {"channel": "person", "recipient": id}
        self.world.note(f"requesting {template} for {id}, with {email}, asleep: {is_asleep}")
        self._request(SendRequest(id=id, template=template, variables={"code": code}, **to))
        if not self._arrives(code, number, 1):
            return
        self.ends["arrived"] += 1
        self.ends["during quiet hours"] += is_asleep and template == "login"
        self.ends["after a campaign"] += is_used_up
        if dice.random() < 0.6:
            first = self._carriers.last_send(self.model.arrived[number][0].id)
            self._carriers.report(first, UNDELIVERED)
            if template == "login" and email:
                self.ends["by email"] += self._arrives(code, email, 1)
            elif self._arrives(code, number, 2):
                self.ends["by a second try"] += 1
                is_other = self._carriers.last_send(first.id).provider != first.provider
                self.model.expect(is_other, "went to the same provider again", first.id)

    def _request(self, wanted):
        schedules = self._schedules
        submission = submit(wanted, _KEY, self.world.settings, schedules.templates, schedules)
        accept([submission], _KEY, self.stores.admissions, self._publish, schedules)
        submission.state()

    def _publish(self, notifications):
        return [each.error for each in self._client.send_many(notifications)]

    def _arrives(self, code, recipient, times):
        self.world.scheduler.run(seconds=_IN_TIME)
        count = sum(code in each.body for each in self.model.arrived[recipient])
        self.model.expect(count == times, f"got its code {count} times, not {times}", recipient)
        return count == times
