"""The steps of a random history. Each one acts on Notify, and notes that in the model."""

import random
import re
import shutil
import time
from contextlib import nullcontext, suppress
from datetime import UTC, datetime, timedelta

import pytest

from notify import Endpoints, Notification, Tenants, Topics
from notify.batches.replay_rules import ReplayRequest
from notify.core.directory.person import person_key
from notify.core.family import ancestor_ids, delivery_id, message_id, run_id
from notify.core.kinds import Kind
from notify.core.labels import APPLICATION_LABEL
from notify.errors import NotFound
from notify.operations.tenants.endpoint_resending import resend
from notify.schedules.failed.replaying import replays_on
from notify.stores.archive import DeadLetterFilter
from notify.testing.sandbox import Answer
from tests.simulation.model import LETTERS, Model, ModelPerson, Target, Version, application_of
from tests.support.workflows.people_site import Someone, write_workflow

STEPS = [
    '[{ send = ["sms"], wait = "20m" }, { send = ["email"] }]',
    '[{ send = ["email"], wait = "20m" }, { send = ["sms"] }]',
    '[{ send = ["email"] }]',
    '[{ send = ["sms"] }]',
]
# Without a receipt, these take their second step after the first was sent.
EVERY_STEP = [
    '[{ send = ["sms"], until = "delivered", wait = "20m" }, { send = ["email"] }]',
    '[{ send = ["inbox", "sms"], until = "delivered", wait = "20m" }, { send = ["email"] }]',
]
# In every version of a workflow with conditions, only those who pay get an SMS.
SMS_IF_PAID = '["sms"], if = "person.properties.paid"'
CHOICE_OF_DIGESTS = """digest = [
  { wait = "30m", max_items = 100, if = "person.properties.paid" },
  { wait = "5m", max_items = 100, if = "code[-1] in '02468'" },
]"""
VARIABLES = [("code",), ("code", "who"), ("code", "where")]
ENDPOINTS = ("a", "b")
KINDS_OF_WORKFLOW = ("plain", "plain-steps", "plain-if", "digest", "digest-steps", "digest-if")


class History:
    """``log`` has a line for each thing that has happened, to explain a failure."""

    tenant_share, collision_share, channels_share = 0.2, 0.08, 0.15
    population, steps, every_step = 3, STEPS, EVERY_STEP

    def __init__(self, notify, seed, model=None, kinds=KINDS_OF_WORKFLOW):
        self.notify, self.site, self.queues = notify, notify.site, notify.queues
        self.seed, self.random = seed, random.Random(seed)
        self.model, self.log, self.begun = model or Model(), [], datetime.now(UTC)
        self.troubled = []
        """What has had to wait or has failed, and is therefore worth cancelling."""
        self.queues.on_publish = self.model.mark_counted
        self.topics, self.tenants, self.endpoints = (
            each.on(notify.stores, by="test") for each in (Topics, Tenants, Endpoints)
        )
        self.tenant, self.topic_names = f"tenant{seed}", (f"a{seed}", f"b{seed}")
        self._create_tenant()
        self.people = [
            self._create_person(f"person{seed}-{number}") for number in range(self.population)
        ]
        self.versions = {}
        """The latest version of each workflow."""
        self.workflows = dict.fromkeys(f"{kind}{seed}" for kind in kinds)
        for name in self.workflows:
            self.write(name)

    # Requests

    def send(self, workflow=None):
        person, workflow = self._person(), workflow or self.random.choice([*self.workflows])
        if self.workflows[workflow]:
            id, values, fields = self._request(workflow)
            self._expect_run(id, id, person, workflow)
            self._maybe_take(message_id(id, self.random.choice(["sms", "email"])))
            self.notify.client().send_to(person.id, workflow, values, id=id, **fields)

    def broadcast(self):
        workflow = self.random.choice([*self.workflows])
        if not self.workflows[workflow]:
            return
        id, values, fields = self._request(workflow)
        topics = self.random.sample(self.topic_names, self.random.choice([1, 1, 2]))
        listed = [each.id for each in self.people if self.random.random() < 0.15]
        for person in self.people:
            through = None if person.id in listed else person.topics & {*topics}
            if through is None or through:
                run = run_id(id, person_key(person.id))
                self._expect_run(run, id, person, workflow, through)
                self._maybe_take(self.random.choice([run, message_id(run, "email")]))
        client = self.notify.client()
        client.broadcast(workflow, values, id=id, topics=topics, people=listed, **fields)

    def event(self):
        id, values, fields = self._request()
        for name in ENDPOINTS:
            delivery = delivery_id(id, name)
            self.model.targets[delivery] = Target(delivery, id, path=self._path(name))
            self._maybe_take(delivery)
        passed = {name: fields.get(name) for name in ("labels", "callback")}
        self.notify.client().send_event(self.tenant, "a.b", values, id=id, **passed)

    # Changes

    def edit(self):
        name = self.random.choice([*self.workflows])
        self.write(name)
        damage = self.random.random()
        if damage < 0.3:
            folder, self.workflows[name] = self.site.config / "templates" / name, None
            shutil.rmtree(folder) if damage < 0.15 else (folder / "text.txt").write_text("{{")

    def move(self):
        person, channel = self._person(), self.random.choice(["sms", "email"])
        address = getattr(self._addresses(), channel) if self.random.random() < 0.8 else None
        person.former.add(getattr(person, channel))
        if channel == "sms" and address and person.whatsapp == person.sms:
            person.whatsapp = None
        setattr(person, channel, address)
        self.site.people.update(person.id, **{channel: address})
        self._note("moved", person)

    def choose(self):
        person = self._person()
        person.on = self.random.random() < 0.7
        self.site.people.set_preferences(person.id, {"news": {"*": person.on}})
        self._note("chose", person)

    def change_plan(self):
        person = self._person()
        person.paid = not person.paid
        self.site.people.update(person.id, properties={"paid": person.paid})
        self._note("changed the plan", person)
        for target in self.model.targets.values():
            if target.person is person and "-if" in target.workflow:
                target.sms_answers.add(person.paid)

    def sleep(self):
        person, now = self._person(), self.queues.now()
        span = f"{now - timedelta(minutes=5):%H:%M}-{now + timedelta(hours=2):%H:%M}"
        person.quiet = () if person.quiet else (span,)
        person.has_had_quiet_hours = True
        self.site.people.update(person.id, quiet=person.quiet or None)
        self._note("set quiet hours", person)

    def follow_or_leave(self):
        person, topic = self._person(), self.random.choice(self.topic_names)
        person.topics ^= {topic}
        self.topics.change(topic, **{"add" if topic in person.topics else "remove": [person.id]})
        self._note("changed topics", person)
        for target in self.model.targets.values():
            if target.person is person and target.topics:
                target.topics &= person.topics
                if not target.topics:
                    self.model.left[target.id] = self.model.tick()

    def replace_tenant(self):
        """Deletes the tenant, and gives its id to a new one."""
        self.tenants.delete(self.tenant)
        self._note("deleted the tenant")
        requests = self.model.requests.items()
        self.model.without_tenant |= {k for k, v in requests if v["tenant"] == self.tenant}
        self._create_tenant()

    def switch_endpoint(self):
        name = self.random.choice(ENDPOINTS)
        self._enable(name, self._path(name) in self.model.disabled)

    def refuse(self):
        """The next attempts for some recipient fail, temporarily or permanently."""
        person, path = self._person(), self._path(self.random.choice(ENDPOINTS))
        status, reply = self.random.choice([(500, "451 4.3.0 Later"), (400, "554 5.6.0 No")])
        if recipient := self.random.choice([person.sms, person.email, path]):
            answer = Answer(status=status, smtp_stage="dot", smtp_reply=reply)
            self.site.sandbox.script(recipient, *[answer] * 3)
            self._note("refusing", recipient, status)

    def end_a_delivery(self):
        """Its endpoint responds with 410, the only permanent failure, and is enabled again."""
        waiting = (each for each in self.queues.waiting if each[1].kind is Kind.DELIVERY)
        if entry := next(waiting, None):
            name = entry[1].notification.id.rpartition(":")[2]
            self.queues.waiting.remove(entry)
            self.site.sandbox.script(self._path(name), Answer(status=410))
            self._deliver(entry[1])
            self.site.sandbox.script(self._path(name))
            self._enable(name, True)

    # Operations

    def cancel(self, id=None):
        if id := id or self._pick(self.troubled):
            self._cancel(id)

    def cancel_label(self):
        group, application = self._group(), self._application()
        assert self._delete(f"notifications?label=group={group}", application)
        ids = [k for k, v in self.model.requests.items() if v["labels"]["group"] == group]
        ids = [each for each in ids if application_of(each) == application]
        self.model.asked_to_cancel |= dict.fromkeys(ids, self.model.tick())
        self.model.cancelled |= dict.fromkeys(ids, self.model.tick())

    def withdraw(self):
        if id := self._pick([e.id for e in self.model.arrivals if e.channel == "inbox"]):
            self._cancel(id)  # a withdrawal's response does not say whether it came in time
            self.model.asked_to_withdraw.add(id)
            if self._delete(f"notifications/{id}?withdraw=true", application_of(id)):
                self.model.withdrawn.add(id)
                # It finds an item even if Redis has lost the id's record, and cancels it too.
                self.model.asked_to_cancel.setdefault(id, self.model.tick())

    def replay(self):
        with self._replaying():
            self._replay(DeadLetterFilter(since=self.begun, limit=None))

    def replay_deliberately(self):
        """An operator names a dead letter, and so overrules its cancellations."""
        wanted = DeadLetterFilter(since=self.begun, state="open", oldest=True)
        if rows := self.notify.stores.dead_letters.find(wanted):
            row = self.random.choice(rows)
            with self._replaying(named=row.letter):
                is_sent = self._replay((row.seq,))
            if is_sent:
                self.model.overruled[row.letter.id] = self.model.tick()
                self._note("that was", row.letter.id)

    def resend(self):
        name = self.random.choice(ENDPOINTS)
        self._enable(name, True)
        endpoint = self.endpoints.stored(self.tenant, name)
        with self._replaying(path=self._path(name)):
            self._note(name, resend(endpoint, self.begun, self.notify.stores, by="test"))

    # Time and processes

    def wait(self):
        self.queues.time += timedelta(minutes=self.random.choice([1, 1, 10, 45]))

    def archive(self):
        self.notify.archive()
        self._note("archived")

    def work(self):
        """Delivers one of the messages that are due."""
        waiting = self.queues.waiting
        if due := [n for n, (at, _) in enumerate(waiting) if at <= self.queues.now()]:
            self._deliver(waiting.pop(self.random.choice(due))[1])

    def finish(self):
        for _ in range(5000):
            if not self.queues.waiting:
                return
            self.queues.time = max(self.queues.time, min(due for due, _ in self.queues.waiting))
            self.work()
        pytest.fail("something waits for ever")

    def _deliver(self, envelope):
        objections = self.model.objections(envelope.notification, self.queues.now())
        if envelope.kind is Kind.EVENT:
            self.model.passed_over |= {(envelope.notification.id, e) for e in self.model.disabled}
        result, arrived = self.notify.deliver(envelope)
        self.log.append(f"  {envelope.notification.id} {result} {arrived or ''}")
        if envelope.notification.channel != "person" and result not in ("sent", "routed"):
            self.troubled.append(envelope.notification.id)
        for recipient, text in arrived:
            self.model.note_arrival(envelope.notification, recipient, text, objections)

    def _note(self, *words):
        self.log.append(" ".join(map(str, words)))
        time.sleep(0.002)  # Notify orders changes and requests by their milliseconds

    def _person(self):
        return self.random.choice(self.people)

    def _timed(self, text):
        return text

    def _addresses(self):
        return Someone()

    def _application(self):
        return "shop"

    def _replaying(self, **_):
        """Surrounds each replay, for a history that can tell what the replay must do."""
        return nullcontext()

    def _group(self):
        return f"{self.seed}-{self.random.randrange(4)}"

    def _path(self, endpoint):
        return f"/hook/{self.tenant}/{endpoint}"

    def _pick(self, preferred):
        """The id of a recent notification or, more often, of a run or request that led to it."""
        model = self.model
        ids = preferred if preferred and self.random.random() < 0.6 else model.published
        if not (recent := [id for id in ids if id not in model.taken][-6:]):
            return None
        id = self.random.choice(recent)
        choices = [id, *ancestor_ids(id, model.published[id].labels)]
        for target in model.targets_of(model.published[id]):
            choices += [target.id, target.request, target.request]
        return self.random.choice(choices)

    def _create_person(self, id):
        addresses, topics = (
            self._addresses(),
            self.random.sample(self.topic_names, self.random.randint(1, 2)),
        )
        self.site.people.put(id, sms=addresses.sms, email=addresses.email)
        for topic in topics:
            self.topics.change(topic, add=[id])
        return ModelPerson(id, addresses.sms, addresses.email, topics={*topics})

    def _create_tenant(self):
        self.tenants.put(self.tenant)
        for name in ENDPOINTS:
            self.endpoints.create(
                self.tenant, self.site.sandbox.http_url + self._path(name), id=name
            )
        self.model.disabled -= {*map(self._path, ENDPOINTS)}

    def _enable(self, name, enabled):
        self.endpoints.update(self.tenant, name, enabled=enabled)
        (self.model.disabled.discard if enabled else self.model.disabled.add)(self._path(name))
        self._note("enabled" if enabled else "disabled", name)

    def write(self, name, variables=None):
        variables = self.workflows[name] = variables or self.random.choice(VARIABLES)
        declared = "".join(
            f'variables.{each} = {{ type = "line", sample = "1" }}\n' for each in variables
        )
        is_digest = name.startswith("digest")
        text = "{% for i in items %}#{{ i.code }} {% endfor %}" if is_digest else "#{{ code }} "
        text += "".join(f"{{{{ {each} }}}}" for each in variables[1:])
        files = {"template.toml": f'description = "{self.random.random()}"\n{declared}'}
        files |= dict.fromkeys(
            ("sms.txt", "de/sms.txt", "text.txt", "inbox.txt", "whatsapp.txt"), text
        )
        always = self.random.choice(["", 'always = ["inbox"]'])
        rule = 'digest = { wait = "30m", max_items = 100 }' if is_digest else always
        steps = self.random.choice(self.every_step if "steps" in name else self.steps)
        if "-if" in name:
            steps = steps.replace('["sms"]', SMS_IF_PAID)
            rule = CHOICE_OF_DIGESTS if is_digest else rule
        if "inbox" in steps and not is_digest:
            rule = ""
        self._note_version(name, steps, rule, variables[1:])
        rule, steps = self._timed(rule), self._timed(steps)
        write_workflow(self.site.config, name, f"{rule}\nsteps = {steps}", files=files)
        self._note("wrote", name, variables, *rule.split(), steps)

    def _note_version(self, workflow, steps, rule, variables):
        parts = steps, rule, steps.rpartition("{")[0]
        channels = ({*re.findall(r'"(sms|whatsapp|email|inbox)"', each)} for each in parts)
        version = self.versions[workflow] = Version(*channels, variables)
        for target in self.model.targets.values():
            if target.workflow == workflow:
                target.versions.append(version)

    def _request(self, workflow=None):
        """The id, the values and the other fields of a new request; by default of an event."""
        # A digest's id does not show whose items it has, so only one application has digests.
        application = "shop" if "digest" in (workflow or "") else self._application()
        code = f"{self.seed}{LETTERS[application]}{len(self.model.requests)}"
        id = f"{application}:{code}"
        tenant = self.tenant if not workflow or self.random.random() < self.tenant_share else None
        labels = {"group": self._group()} | ({APPLICATION_LABEL: application} if workflow else {})
        fields = self.model.requests[id] = {"labels": labels, "tenant": tenant}
        if workflow and self.random.random() < self.channels_share:
            fields["channels"] = self.random.sample(["sms", "email", "inbox"], 2)
        self._note("requesting", code, workflow or "", fields)
        values = {each: f"{each}-{code}" for each in self.workflows.get(workflow, ())}
        values = self.model.values[id] = values | {"code": code}
        return id, values, fields

    def _expect_run(self, id, request, person, workflow, topics=None):
        self.model.targets[id] = Target(
            id,
            request,
            person,
            topics=topics,
            sends_every_step="steps" in workflow,
            workflow=workflow,
            versions=[self.versions[workflow]],
            sms_answers={person.paid or "-if" not in workflow},
        )

    def _maybe_take(self, id):
        """Sometimes sends an unrelated email with an id that Notify is going to derive."""
        if self.random.random() < self.collision_share:
            self.model.taken.add(id)
            email = {"recipient": "stranger@example.com", "subject": "Hello", "body": "Hello"}
            self.notify.client().send(Notification(id=id, channel="email", **email))
            self._deliver(self.queues.waiting.pop()[1])

    def _cancel(self, id):
        self.model.asked_to_cancel[id] = self.model.tick()
        if self._delete(f"notifications/{id}", application_of(id)):
            self.model.cancelled[id] = self.model.tick()

    def _delete(self, path, application):
        response = getattr(self.site, application).call("DELETE", path)
        assert response.status_code in (204, 404, 409), response.text
        self._note("DELETE", path, response.status_code)
        return response.ok

    def _replay(self, wanted):
        with suppress(NotFound):
            done = replays_on(self.notify.stores).run(ReplayRequest(wanted=wanted, actor="test"))
            self._note("replayed", done.results)
            return done.sent
        return 0
