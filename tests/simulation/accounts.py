"""Tenants' accounts are stored, changed, broken and deleted while their messages wait.

Every other seed has no faults at calls, and there each message of a healthy tenant must be prompt.
"""

import random
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from itertools import count
from types import SimpleNamespace

from notify import Notification, People
from notify.client import DatedClient
from notify.core.directory.replies import Reply, encode_reply
from notify.core.outcomes import FaultScope, Reason, TemporaryFailure
from notify.operations.tenants.accounts import Accounts
from notify.operations.tenants.tenants import Tenants
from notify.stores.archive.erasing import _SCRYPT_COST
from notify.stores.broker.topology import RECEIPTS
from tests.simulation.aims import Aim
from tests.simulation.beats import Arrivals
from tests.simulation.processes import Worker
from tests.simulation.site import Site
from tests.simulation.world import World

_PLATFORM, _OWN = "platform", ("clinics", "backup")
_TENANTS = ("c1", "c2", "c3")
_PEOPLE = {f"u{n}": f"+4917098760{n:02}" for n in range(4)}
_WRONG_TOKEN = "wrong"
_IN_TIME, _RESTORED_IN, _ALL_RETRIED_IN = 3, 30, 700
_PROVIDER = """[[providers]]
name = "NAME"
type = "profile"
profile = "generic-http"
values.url = "${NOTIFY_SANDBOX_HTTP}/sms"
"""
_LISTS = 'tenant_values = ["sender"]\ntenant_secrets = ["token"]\n'
_FILE = (
    '[retry]\ncap = "20s"\njitter = 0\ngive_up_after.urgent = "4h"\n[send]\ndeadline = "5s"\n'
    + _PROVIDER.replace("NAME", _PLATFORM)
    + "".join(_PROVIDER.replace("NAME", each) + _LISTS for each in _OWN)
)


@dataclass
class Wanted:
    """A requested SMS. ``excuses`` are the reasons for which it need not arrive."""

    tenant: str | None
    number: str
    at: float
    is_erased: bool = False
    lost_its_account: bool = False
    excuses: set = field(default_factory=set)
    arrivals: list = field(default_factory=list)


class AccountModel(Arrivals):
    """Knows each tenant's senders, and the STOPs as pairs of a number and a tenant or None."""

    def __init__(self, world):
        super().__init__(world)
        self.wanted, self.stops, self.senders = {}, set(), defaultdict(dict)

    def is_stopped(self, wanted):
        return bool({(wanted.number, None), (wanted.number, wanted.tenant)} & self.stops)

    def objections(self, notification, _):
        """What holds at the claim: by which senders it may leave."""
        wanted = self.wanted[notification.id]
        allowed = {*self.senders[wanted.tenant].values()}
        if not (allowed or wanted.lost_its_account):
            allowed = {_PLATFORM}
        if wanted.is_erased or self.is_stopped(wanted):
            allowed = set()
        return [(each, notification.id) for each in sorted(allowed)]

    def note_arrival(self, notification, _recipient, _text, allowed):
        id, sender = notification.id, self._world.scheduler.task.delivery.provider
        self.expect((sender, id) in allowed, f"left through {sender}, not {allowed}", id)
        self.wanted[id].arrivals.append((self._world.now, sender))


class AccountWorld(World):
    def __init__(self, site, seed):
        self.is_calm = seed % 2 == 0
        faults = (0,) if self.is_calm else (2, 5)
        aim = Aim("accounts", 0, 0, 0, 0, second_tries=0, prompt_archiver=1, faults=faults)
        super().__init__(site, seed, AccountModel(self), aim)


class AccountSite(Site):
    world_class = AccountWorld

    def _write(self, files):
        super()._write(files | {"channels/sms.toml": _FILE})

    def _shortcuts(self):
        return super()._shortcuts() | {
            "notify.stores.archive.erasing._SCRYPT_COST": _SCRYPT_COST | {"n": 16}
        }

    def _calls(self):
        """Each account is a gateway of its own, which has the name of its sender."""

        def send(notification, account=None, **_):
            world, given = self.world, account.settings.given if account else {}
            sender = given.get("value.sender", _PLATFORM)
            if given.get("secret.token") == _WRONG_TOKEN:
                world.observer.note_sending(sender)
                world.note(f"{sender} is denied for {notification.id}")
                raise TemporaryFailure(Reason.PROVIDER_DENIED, fault=FaultScope.OUTAGE)
            world.model.expect(
                not account or given["secret.token"] == f"of {sender}",
                "was sent with another account's token",
                notification.id,
            )
            return world.gateways.send(sender, notification)

        def provider(settings, _):
            return SimpleNamespace(name=settings.name, send=send)

        return super()._calls() | {"notify.worker.assembly.rotating_provider": provider}


class AccountHistory:
    def __init__(self, world, seed):
        self.world, self.model, self.dice = world, world.model, random.Random(seed)
        self.stores = stores = world.site.open_stores()
        self._accounts, self._people = Accounts.on(stores, by="test"), People.on(stores, by="test")
        self._client = DatedClient(world.settings, publisher=world.broker)
        self._numbers, self.ends = count(), Counter()
        self._broken = {}
        """Since when each broken account has been so, by its tenant and provider."""
        self._troubles = []
        """When a tenant's messages may be late. The tenant None stands for all messages."""
        stores.ledger.mark()
        for each in _TENANTS:
            Tenants.on(stores, by="test").put(each)
        for id, number in _PEOPLE.items():
            self._people.put(id, sms=number)

    def close(self):
        self.stores.close()

    def play(self):
        world, dice = self.world, self.dice
        world.start()
        steps = {self.send: 10, self.store: 4, self.break_account: 2, self.delete: 1.5}
        steps |= {self.stop: 1, self.erase: 0.5, self.lose_redis: 0.5}
        for step in (self.store, self.store, *dice.choices([*steps], steps.values(), k=24)):
            self._take(step)
            if dice.random() < 0.7:  # mostly in the middle of a delivery
                world.scheduler.run(steps=dice.randrange(25), seconds=1)
            else:
                world.scheduler.run(seconds=dice.choice([1, 6, 30]))
        for tenant, provider in [*self._broken]:
            self._take(lambda: self._store(tenant, provider))  # noqa: B023
        world.scheduler.run(seconds=_ALL_RETRIED_IN)
        for id, wanted in self.model.wanted.items():
            self._judge(id, wanted)

    def _take(self, step):
        """A user's step needs a Redis that is up and restored, and Redis keeps what it changes."""
        world = self.world
        while world.redis.is_failing or world.sql.is_locked or self.stores.ledger.restore.check():
            world.wake_archiver(at_once=True)
            world.scheduler.run(seconds=1)
        step()
        for each in self.model.wanted.values():
            if self.model.is_stopped(each):
                each.excuses.add("stopped")
        world.wake_archiver()

    def send(self):
        dice = self.dice
        for _ in range(dice.choice([1, 1, 4])):
            id, tenant = f"m{len(self.model.wanted)}", dice.choice([*_TENANTS, *_TENANTS, None])
            number, priority = dice.choice([*_PEOPLE.values()]), dice.choice(["normal", "urgent"])
            if tenant is None:  # By design, such an urgent one does not wait for a restore.
                priority = "normal"
            self.model.wanted[id] = Wanted(tenant, number, self.world.now)
            self.world.note(f"requesting {id} for {tenant} to {number}, {priority}")
            fields = {"tenant": tenant, "priority": priority, "recipient": number}
            self._client.send(Notification(id=id, channel="sms", body="Hi", **fields))

    def store(self):
        self._store(self.dice.choice(_TENANTS), self.dice.choice([*_OWN, _OWN[0], _OWN[0]]))

    def break_account(self):
        tenant, provider = self.dice.choice(_TENANTS), _OWN[0]
        if self.dice.random() < 0.6:
            self._store(tenant, provider, _WRONG_TOKEN)
            self.world.faults["wrong token"] += 1
        else:
            self.world.gateways.break_down(self._store(tenant, provider), 500, 10**6)
            self.world.faults["broken account"] += 1
        self._broken[tenant, provider] = self.world.now

    def _store(self, tenant, provider, token=None):
        sender = f"+49305550{next(self._numbers):03}"
        self.world.note(f"{tenant} stores {sender} at {provider}, with the token {token or 'ok'}")
        secrets = {"token": token or f"of {sender}"}
        self._accounts.set(tenant, provider, values={"sender": sender}, secrets=secrets)
        self.model.senders[tenant][provider] = sender
        self._end_trouble(tenant, provider)
        return sender

    def _end_trouble(self, tenant, provider):
        if (since := self._broken.pop((tenant, provider), None)) is not None:
            self._troubles.append((tenant, since, self.world.now))

    def _any_account(self):
        found = [(tenant, name) for tenant in _TENANTS for name in self.model.senders[tenant]]
        return self.dice.choice(found) if found else (None, None)

    def delete(self):
        tenant, provider = self._any_account()
        if tenant:
            self.world.note(f"{tenant} deletes its account at {provider}")
            self._accounts.delete(tenant, provider)
            del self.model.senders[tenant][provider]
            self._end_trouble(tenant, provider)
            for each in self.model.wanted.values():
                each.lost_its_account |= each.tenant == tenant
                if each.tenant == tenant and not self.model.senders[tenant]:
                    each.excuses.add("account deleted")
            self.world.scheduler.wait(0)  # A later message has a later time.

    def stop(self):
        tenant, provider = self._any_account() if self.dice.random() < 0.85 else (None, None)
        number = self.dice.choice([*_PEOPLE.values()])
        reply = Reply(
            channel="sms",
            provider=provider or _PLATFORM,
            tenant=tenant,
            sender=number,
            keyword="STOP",
            stop=True,
            at=self.world.broker.now(),
            identity=str(next(self._numbers)),
        )
        self.world.note(f"{number} replies STOP to {tenant or _PLATFORM}")
        self.stores.suppressions.apply_reply(reply)
        self.world.broker.publish(RECEIPTS, encode_reply(reply))
        self.model.stops.add((number, tenant))

    def erase(self):
        """Erases somebody for whom a message waits. They sign up again, and their STOPs remain."""
        self.send()
        last = [*self.model.wanted.values()][-1]
        id = next(id for id, number in _PEOPLE.items() if number == last.number)
        self.world.note(f"erases {id}")
        self._people.erase(id)
        for each in self.model.wanted.values():
            if each.number == _PEOPLE[id]:
                each.is_erased = True
                each.excuses.add("erased")
        self.world.scheduler.wait(0)
        self._people.put(id, sms=_PEOPLE[id])

    def lose_redis(self):
        """Redis comes back empty, after the archiver has copied the changes."""
        world = self.world
        while world.redis.is_failing or len(self.stores.changes):
            world.wake_archiver(at_once=True)
            world.scheduler.run(seconds=1)
        self.stores.ledger.restore.check()
        for each in world.processes:  # A real worker looks once a second.
            if isinstance(each, Worker) and not each.is_dead:
                each.factory.ledger.restore.check()
        world.note("FAULT: Redis loses everything")
        world.faults["loss of Redis"] += 1
        world.redis.empty()
        world.observer.note_loss(0.0)
        world.renew_notes(seconds=_RESTORED_IN)
        self._troubles.append((None, world.now, world.now + _RESTORED_IN))
        self.stores.ledger.restore.check()

    def _judge(self, id, wanted):
        model, deliveries = self.model, self.world.observer.deliveries[id]
        model.expect(len(wanted.arrivals) <= 1, "arrived twice", id)
        if not wanted.arrivals:
            in_doubt = any(e.is_unanswered or e.was_interrupted() or e.returns for e in deliveries)
            excuse = min(wanted.excuses, default="in doubt" if in_doubt else None)
            model.expect(excuse, "has not arrived", id)
            self.ends[excuse] += 1
            return
        at, sender = wanted.arrivals[0]
        self.ends["by the platform" if sender == _PLATFORM else "by an account"] += 1
        troubled = {
            tenant
            for tenant, start, end in self._troubles
            if start <= wanted.at + _IN_TIME and wanted.at <= end
        }
        if self.world.is_calm and troubled.isdisjoint({None, wanted.tenant}):
            model.expect(at - wanted.at <= _IN_TIME, f"has waited {at - wanted.at:.0f} s", id)
            self.ends["beside a broken account"] += bool(troubled)
        if any(number == wanted.number for number, _ in model.stops) and not wanted.excuses:
            self.ends["beside another tenant's STOP"] += 1
