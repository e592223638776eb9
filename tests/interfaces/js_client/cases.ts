// What an application does with the installed package. test_package.py runs each case by its name.

import assert from "node:assert/strict";
import { once } from "node:events";
import { type RequestListener, createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";

import {
  Client,
  type ClientOptions,
  IdReused,
  type InboxItem,
  InvalidCallback,
  InvalidRequest,
  NotAllowed,
  NotFound,
  type Notification,
  NotifyError,
  RateLimited,
  type ReplyEvent,
  TooLate,
  Unavailable,
  verifyCallback,
} from "notify-client";
import type { InboxItem as BrowserItem } from "notify-client/browser";
import { Webhook } from "standardwebhooks";

import { POST } from "./callbacks.js";

const KEYS = JSON.parse(process.env.KEYS!);
const NUMBER = "+491701234567";
const client = new Client();
const unique = () => crypto.randomUUID();
const tomorrow = () => new Date(Date.now() + 86_400_000);

// The browser's type is written by hand, and must agree with the generated one.
const toBrowser = (item: InboxItem): BrowserItem => item;
const fromBrowser = (item: BrowserItem): InboxItem => item;

async function eventually<T>(probe: () => Promise<T>): Promise<NonNullable<T>> {
  for (const deadline = Date.now() + 120_000; Date.now() < deadline; await sleep(100)) {
    const found = await probe();
    if (found) return found;
  }
  assert.fail(`never happened: ${probe}`);
}

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found = [];
  for await (const each of items) found.push(each);
  return found;
}

async function failure<T>(kind: new (message: string) => T, call: Promise<unknown>): Promise<T> {
  const error = await call.then(
    (result) => assert.fail(`it returned ${inspect(result)}`),
    (error) => error,
  );
  assert.equal(error.constructor, kind, inspect(error));
  return error;
}

async function received(recipient: string) {
  const response = await fetch(`${process.env.SANDBOX}/_sandbox/received?${new URLSearchParams({ recipient })}`);
  return (await response.json()).items as { id: string; body: string; raw: string; headers: Record<string, string> }[];
}

/** A client whose requests reach Notify, unless `instead` has a response for them. */
function observed(instead: (number: number, real: () => Promise<Response>) => Promise<Response>, options: ClientOptions = {}) {
  const bodies: any[] = [];
  const observe = (url: string, init: RequestInit) => {
    bodies.push(JSON.parse(`${init.body ?? null}`));
    return instead(bodies.length, () => fetch(url, init));
  };
  return { bodies, client: new Client({ retryFor: 120, ...options, fetch: observe }) };
}

async function serving(listener: RequestListener): Promise<string> {
  const server = createServer(listener).listen(0, "127.0.0.1").unref();
  await once(server, "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

const cases: Record<string, () => Promise<void>> = {
  async sendsOnceAndLooksUp() {
    const fields = { id: unique(), body: "Grüße", labels: { order: "7" } };
    const accepted = await client.send("sms", NUMBER, fields);
    assert.deepEqual([accepted.id, accepted.duplicate], [`shop:${fields.id}`, false]);
    await eventually(async () => (await client.status(fields.id)).state === "sent");
    assert.equal((await client.send("sms", NUMBER, fields)).duplicate, true);
    const arrived = (await received(NUMBER)).filter((each) => each.id === accepted.id);
    assert.deepEqual(arrived.map((each) => each.body), ["Grüße"]);
    assert.equal((await failure(IdReused, client.send("sms", NUMBER, { ...fields, body: "Other" }))).id, fields.id);
    await failure(TooLate, client.cancel(fields.id));
  },

  async startsASequenceOnceAndEndsIt() {
    const [person, start] = [unique(), new Date(tomorrow().setMilliseconds(0))];
    const [values, fields] = [{ order: "7", start }, { roles: { desk: 7n } }];
    const lossy = observed(async (number, real) => {
      const response = await real();
      return number === 1 ? new Response(null, { status: 502 }) : response;
    });
    const { id, duplicate, steps } = await lossy.client.startSequence("visit", person, values, fields);
    assert.deepEqual([id, duplicate], [`shop:${lossy.bodies[0].id}`, true]);
    assert.deepEqual(steps.map((each) => (start.getTime() - Date.parse(each.at)) / 3_600_000), [2, 1]);
    assert.equal((await failure(IdReused, client.startSequence("visit", 8, values, { ...fields, id }))).id, id);
    const [again, wrong] = await client.startSequences([{ ...fields, id, sequence: "visit", person, variables: values }, { sequence: "nothing", person }]);
    assert.ok("duplicate" in again && again.duplicate && wrong instanceof InvalidRequest);
    assert.equal((await client.sequence(id)).state, "running");

    const acknowledged = await client.acknowledge(id);
    assert.deepEqual([acknowledged.state, ...acknowledged.steps.map((each) => each.state)], ["acknowledged", "cancelled", "scheduled"]);
    assert.equal((await client.acknowledge(id, { missingOk: true }))?.acknowledged?.how, "api");
    await client.cancelSequence(id);
    assert.equal((await failure(TooLate, client.acknowledge(id))).type, "sequence-cancelled");
    assert.equal(await client.acknowledge(id, { missingOk: true }), null);
  },

  async refusesAWrongSequenceAndMayIgnoreAMissingOne() {
    const [id, values] = [unique(), { order: "7", start: tomorrow() }];
    for (const roles of [{}, { desk: undefined }, { desk: 1.5 }] as Record<string, number>[]) {
      const error = await failure(InvalidRequest, client.startSequence("visit", 7, values, { id, roles }));
      assert.deepEqual(Object.keys(error.fields), ["roles/desk"]);
    }
    await failure(NotFound, client.sequence(id));
    await failure(NotFound, client.acknowledge(id));
    await failure(NotFound, client.cancelSequence(id));
    await client.cancelSequence(id, { missingOk: true });
    // @ts-expect-error: with missingOk, the result may be null.
    const missing: object = await client.acknowledge(id, { missingOk: true });
    assert.equal(missing, null);
    const stranger = new Client({ key: "wrong" });
    await failure(NotAllowed, stranger.acknowledge(id, { missingOk: true }));
    await failure(NotAllowed, stranger.cancelSequence(id, { missingOk: true }));
  },

  async sendsBytesAndDates() {
    const content = Buffer.from(Array.from({ length: 20_000 }, (_, n) => n % 256));
    const recipient = `${unique()}@example.com`;
    await client.send("email", recipient, { subject: "A", body: "B", attachments: [{ filename: "a.pdf", content }] });
    const mail = await eventually(async () => (await received(recipient))[0]);
    assert.ok(atob(mail.raw).replace(/\s/g, "").includes(content.toString("base64")));

    const send_at = new Date(tomorrow().setMilliseconds(0));
    const { id } = await client.send("sms", NUMBER, { body: "Later", send_at });
    assert.equal(Date.parse((await client.status(id)).send_at!), send_at.getTime());
    await client.cancel(id);
  },

  async sendsAFinishedEmail() {
    const [id, recipients] = [unique(), [`${unique()}@example.com`, `${unique()}@example.com`]];
    const message = "Subject: Hi\r\nContent-Type: text/plain; charset=utf-8\r\n\r\nGrüße\r\n";
    assert.deepEqual((await client.sendEmail(message, recipients, { id })).ids, [`shop:${id}`, `shop:${id}:2`]);
    assert.equal((await client.sendEmail(Buffer.from(message), new Set(recipients), { id })).duplicate, true);
    for (const each of recipients) {
      assert.equal((await eventually(async () => (await received(each))[0])).body.trim(), "Grüße");
    }
    assert.deepEqual(Object.keys((await failure(InvalidRequest, client.sendEmail(message, "root"))).fields), ["recipients"]);
    await failure(InvalidRequest, client.sendEmail({} as never, recipients));
  },

  async errorsAreTyped() {
    const invalid = await failure(InvalidRequest, client.send("sms", "nobody", { body: "Hi" }));
    assert.deepEqual([Object.keys(invalid.fields), invalid.type, invalid.retryable], [["recipient"], "invalid", false]);
    assert.match(invalid.id!, /^[0-9a-f]{32}$/);
    await failure(NotFound, client.status(unique()));
    await failure(NotAllowed, new Client({ key: "wrong" }).status("a"));
    assert.match((await failure(NotAllowed, new Client({ key: KEYS.billing }).content("a"))).message, /scope content/);
    await failure(NotAllowed, new Client({ key: KEYS.billing }).person("a"));
    // @ts-expect-error: a misspelt field
    await failure(InvalidRequest, client.send("sms", NUMBER, { boddy: "Hi" }));
    // @ts-expect-error: an unknown channel
    await failure(InvalidRequest, client.send("fax", NUMBER, { body: "Hi" }));
  },

  async refusesWhatWouldChangeOnTheWay() {
    const { client, bodies } = observed((_, real) => real());
    for (const fields of [{ send_at: new Date("never") }, { data: NaN }, { data: new Map() }, { id: 2 ** 53 }]) {
      await failure(InvalidRequest, client.send("sms", NUMBER, { body: "Hi", ...fields }));
    }
    for (const id of ["", ".", "..", " a", "a\n", "\ud800", 1.5, 2 ** 53, undefined as never]) {
      await failure(InvalidRequest, client.erasePerson(id));
    }
    for (const id of ["", "..", undefined as never]) await failure(InvalidRequest, client.cancel(id));
    for (const value of [undefined, null, NaN, {}] as never[]) {
      await failure(InvalidRequest, client.cancelLabelled("trial", value));
      await failure(InvalidRequest, all(client.notifications({ labels: { trial: value } })));
    }
    await failure(InvalidRequest, client.cancelLabelled("trial=4", "2"));
    const attachments = [{ filename: "a.txt", content: "text" as never }];
    await failure(InvalidRequest, client.send("email", "bo@example.com", { subject: "A", body: "B", attachments }));
    assert.deepEqual(bodies, []);
    assert.throws(() => new Client({ url: "notify.example.com" }), /must begin with http/);
    assert.throws(() => new Client({ key: "se\ncret" }), (error) => !`${error}`.includes("cret"));
    assert.ok(!inspect(client, { depth: null }).includes(KEYS.shop));
  },

  async aRetryAfterALostResponseSendsOnce() {
    const { client, bodies } = observed(async (number, real) => {
      const response = await real();
      if (number === 1) throw new TypeError("fetch failed");
      return number === 2 ? new Response("<h1>Bad Gateway</h1>", { status: 502 }) : response;
    });
    const accepted = await client.send("sms", NUMBER, { body: "Once" });
    assert.deepEqual([accepted.duplicate, accepted.id], [true, `shop:${bodies[0].id}`]);
    assert.deepEqual(bodies.slice(1, 3), [bodies[0], bodies[0]]);
  },

  async honoursRetryAfter() {
    const hasty = new Client({ key: KEYS.slow, retryFor: 0 });
    const send = (by: Client) => by.send("sms", NUMBER, { body: "Hi" });
    const limited = await eventually(() => Promise.all([hasty, hasty, hasty].map(send)).then(() => null, (error) => error));
    assert.ok(limited instanceof RateLimited && limited.retryable && limited.retryAfter >= 1);
    await send(new Client({ key: KEYS.slow }));

    const busy = (seconds: number) => new Response("", { status: 503, headers: { "Retry-After": `${seconds}` } });
    const began = performance.now();
    await send(observed(async (number, real) => (number === 1 ? busy(1) : real())).client);
    assert.ok(performance.now() - began >= 990);
    // A wait that would outlast retryFor does not begin.
    const { client, bodies } = observed(async () => busy(3600));
    assert.equal((await failure(Unavailable, send(client))).id, bodies[0].id);
    assert.equal(bodies.length, 1);
  },

  async aSilentOrForeignServerIsAnError() {
    const silent = new Client({ url: await serving(() => {}), timeout: 0.05, retryFor: 0 });
    assert.match((await failure(Unavailable, silent.status("a"))).message, /TimeoutError/);
    const url = await serving((_, response) => response.writeHead(302, { Location: "/login" }).end());
    assert.match((await failure(NotifyError, new Client({ url }).status("a"))).message, /HTTP 302/);
  },

  async sendsManyInBatches() {
    const { client, bodies } = observed((_, real) => real(), { timeout: 120 });
    async function* notifications(): AsyncGenerator<Notification> {
      yield { channel: "sms", recipient: NUMBER, data: NaN };
      // Only the last is valid, which keeps the workers free for the other cases.
      for (let n = 0; n <= 500; n++) yield { channel: "sms", recipient: n < 500 ? "x" : NUMBER, body: "Hi", id: `many-${n}` };
    }
    const results = await client.sendMany(notifications());
    assert.deepEqual(bodies.map((each) => each.notifications.length), [500, 1]);
    assert.equal(results.filter((each) => each instanceof InvalidRequest).length, 501);
    assert.deepEqual([results[1].id, results[501].id], ["many-0", "shop:many-500"]);
    assert.deepEqual(await client.sendMany([]), []);
  },

  async aBatchRetriesOnlyWhatWasPostponed() {
    const problem = { type: "/problems/queue-full", status: 503, detail: "Full" };
    const { client, bodies } = observed(async (number, real) => {
      const response = await real();
      if (number > 1) return response;
      const { results } = await response.json();
      return Response.json({ results: [results[0], { problem }] }, { status: 207 });
    });
    const text = { channel: "sms", recipient: NUMBER, body: "Hi" } as const;
    const results = await client.sendMany([text, text]);
    assert.deepEqual(bodies[1].notifications, [bodies[0].notifications[1]]);
    assert.deepEqual(results.map((each) => "duplicate" in each && each.duplicate), [false, true]);

    const down = observed(async () => Response.json(problem, { status: 503 }), { retryFor: 0 });
    const failed = await down.client.sendMany(Array(501).fill(text));
    assert.ok(failed.every((each) => each instanceof Unavailable));
    assert.deepEqual([new Set(failed.map((each) => each.id)).size, down.bodies.length], [501, 1]);
  },

  async pagesThroughLists() {
    const [recipient, labels, since] = [`${unique()}@example.com`, { run: unique() }, new Date(Date.now() - 60_000)];
    const sent = await client.sendMany(Array(5).fill({ channel: "email", recipient, subject: "A", body: "B", labels }));
    const ids = (items: { id?: string }[]) => items.map((each) => each.id).sort();
    const listed = () => all(client.notifications({ labels, since, state: ["sent", "delivered"], pageSize: 2 }));
    await eventually(async () => (await listed()).length === 5);
    assert.deepEqual(ids(await listed()), ids(sent));
    assert.deepEqual(ids(await all(client.search("email", recipient, { pageSize: 2 }))), ids(sent));
    let after = "0";
    await eventually(async () => {
      const changes = await client.changes(after);
      after = changes.after;
      return ids(changes.notifications).includes(sent[0].id);
    });
  },

  async managesSuppressions() {
    const addresses = [1, 2, 3].map(() => `${unique()}@example.com`);
    for (const each of addresses) await client.suppress("email", each, { scope: "optional" });
    assert.equal((await client.suppression("email", addresses[0]))?.scope, "optional");
    assert.equal((await all(client.suppressions("email", { pageSize: 2 }))).length, 3);
    assert.deepEqual([await client.unsuppress("email", addresses[0]), await client.unsuppress("email", addresses[0])], [true, false]);
    await client.suppress("email", addresses[1], { reason: "bounced" });
    const lift = () => client.unsuppress("email", addresses[1], { reason: "bounced" });
    assert.deepEqual([await lift(), await lift()], [true, false]);
    assert.equal((await client.suppression("email", addresses[1]))?.scope, "optional");
  },

  async managesPeople() {
    const [id, email] = [`org/${unique()}?a#b ü%2F`, `${unique()}@example.com`];
    assert.equal((await client.putPerson(id, { email, language: "en" })).id, id);
    assert.equal((await client.person(id, { reveal: true })).email, email);
    assert.notEqual((await client.person(id)).email, email);
    const { devices } = await client.addDevice(id, "android:0123456789abcdef");
    await client.removeDevice(id, devices[0].key);
    const changed = await client.setPreferences(id, { orders: { sms: false } });
    assert.deepEqual([changed.devices, changed.preferences.map((each) => each.enabled)], [[], [false]]);
    await client.sendTo(id, "shipped", { order: "7" });
    await eventually(async () => (await received(email)).length);
    await client.erasePerson(id);
    await failure(NotFound, client.person(id));
    assert.equal((await client.putPerson(2n ** 64n)).id, "18446744073709551616");
  },

  async usesSchedules() {
    const { schedules } = client;
    const fields = { channel: "inbox", recipient: 7, body: "Hi", every: "1h", start: new Date("2035-03-01T09:00:00.5Z") } as const;
    for (const name of ["b", "a:1"]) await schedules.put(name, fields);
    assert.deepEqual((await all(schedules.list({ pageSize: 1 }))).map((each) => each.name), ["a:1", "b"]);
    assert.equal((await schedules.pause("b")).state, "paused");
    assert.deepEqual((await all(schedules.list({ state: "paused" }))).map((each) => each.name), ["b"]);
    assert.equal((await schedules.resume("b")).next_occurrences[1], "2035-03-01T10:00:00+00:00");
    await failure(InvalidRequest, schedules.put("b", { ...fields, every: "1s" }));
    await schedules.delete("b");
    await failure(NotFound, schedules.get("b"));
  },

  async usesTenants() {
    const [person, { tenants, inbox }, tenant] = [unique(), client, "acme"];
    for (const id of [tenant, "beta", 7]) await tenants.put(id, { name: `Tenant ${id}` });
    assert.deepEqual((await all(tenants.list({ pageSize: 2 }))).map((each) => each.id), ["7", "acme", "beta"]);
    await tenants.put(7, { ...(await tenants.get(7)), color: "#d33" });
    assert.equal((await tenants.update(7, { name: "Seven" })).color, "#d33");
    assert.equal((await client.preview("shipped", "email")).subject, "Order 7 has shipped");
    const previewed = { tenant: await tenants.get(7), person: { name: "Bo" } };
    assert.equal((await client.preview("shipped", "inbox", { order: "8" }, previewed)).body, "Order 8 has shipped");
    await failure(InvalidRequest, client.preview("shipped", "inbox", undefined, { tenant: { color: "red" } }));
    await failure(NotFound, client.preview("unknown", "email"));
    await tenants.delete(7);
    await failure(NotFound, tenants.get(7));

    await client.putPerson(person, { language: "en" });
    assert.equal((await client.updatePerson(person, { zone: "Europe/Berlin" })).language, "en");
    assert.deepEqual((await client.usage({ month: "last", per: ["tenant", "day"] })).rows, []);
    assert.deepEqual(await all(client.notifications({ clicked: true })), []);
    assert.ok((await client.categories()).some((each) => each.name === "orders"));
    await client.setPreferences(person, { orders: { email: false } }, { tenant });
    const email = async (options = {}) =>
      (await client.preferences(person, options)).find((each) => each.name === "orders")?.channels.email.enabled;
    assert.deepEqual([await email({ tenant }), await email()], [false, true]);

    for (const each of [tenant, "beta"]) await client.sendTo(person, "shipped", { order: "7" }, { tenant: each });
    await eventually(async () => (await inbox.unreadCount(person)) === 2);
    for (const url of [await inbox.url(person, { tenant }), (await client.links(person, { tenant })).inbox_url!]) {
      assert.equal((await (await fetch(url)).json()).unread, 1);
    }
    assert.deepEqual([await inbox.markAllRead(person, { tenant }), await inbox.unreadCount(person, { tenant })], [1, 0]);
    await eventually(async () => (await all(client.notifications({ tenant, channel: "inbox" }))).length === 1);

    for (const each of [tenant, null]) await client.send("inbox", person, { body: "Hi", tenant: each });
    const both = { tenant, with_general: true };
    await eventually(async () => (await inbox.unreadCount(person, both)) === 2);
    assert.equal((await (await fetch(await inbox.url(person, both))).json()).unread, 2);
    assert.equal(await inbox.markAllRead(person, both), 2);
  },

  async broadcastsToATopic() {
    const [{ topics }, topic, [ada, bo, cy]] = [client, "doc:7", [unique(), unique(), unique()]];
    const crowd = Array.from({ length: 1001 }, (_, n) => `crowd-${n}`);
    assert.equal(await topics.add(topic, new Set([ada, bo, ...crowd])), 1003);
    assert.equal(await topics.remove(topic, crowd), 1001);
    assert.deepEqual((await all(topics.subscribers(topic, { pageSize: 1 }))).sort(), [ada, bo].sort());
    assert.equal(await topics.add("doc:8", ada), 1);
    assert.deepEqual(await all(topics.ofPerson(ada, { pageSize: 1 })), [topic, "doc:8"]);
    await topics.delete("doc:8");
    assert.deepEqual(await all(topics.ofPerson(ada)), [topic]);

    const lossy = observed(async (number, real) => {
      const response = await real();
      return number === 1 ? new Response("", { status: 502 }) : response;
    });
    const { id, duplicate } = await lossy.client.broadcast("shipped", { order: "7" }, { topics: topic, people: [cy], exclude: bo });
    assert.equal(duplicate, true);
    for (const each of [ada, cy]) await eventually(() => client.inbox.unreadCount(each));
    await eventually(async () => (await client.broadcastStatus(id)).published === 2);
    assert.equal(await client.inbox.unreadCount(bo), 0);

    const later = await client.broadcast("shipped", { order: "8" }, { topics: [topic], channels: ["email"], send_at: tomorrow() });
    await client.cancelBroadcast(later.id);
    assert.equal((await client.broadcastStatus(later.id)).state, "cancelled");
  },

  async saysWhomABroadcastHasMissed() {
    const [people, labels] = [[unique(), unique()], { case: unique() }];
    for (const each of people) await client.putPerson(each, { language: "en" });
    const { id } = await client.broadcast("shipped", { order: "7" }, { people, labels });
    await eventually(async () => (await all(client.notifications({ result: "missed", labels }))).length === 2);
    assert.equal((await client.broadcastStatus(id)).results?.missed, 2);
    const missed = await all(client.missedRuns(id, { pageSize: 1 }));
    assert.deepEqual(missed.map((each) => each.person).sort(), people.sort());
    for (const each of missed) assert.equal((await client.status(each.id)).result, "missed");
  },

  async managesAccounts() {
    const [{ tenants }, tenant, values] = [client, unique(), { sender: "+12025550177" }];
    await failure(NotFound, tenants.setAccount(tenant, "clinics", { values }));
    await tenants.put(tenant);
    await failure(InvalidRequest, tenants.setAccount(tenant, "clinics", { values: { url: "https://example.com" } }));
    const stored = await tenants.setAccount(tenant, "clinics", { values, secrets: { token: "opensesame" } });
    assert.deepEqual([stored.values, stored.secret_names, stored.state], [values, ["token"], "ok"]);
    assert.ok(!JSON.stringify(stored).includes("opensesame"));
    assert.deepEqual([await tenants.account(tenant, "clinics"), await tenants.accounts(tenant)], [stored, [stored]]);
    await tenants.deleteAccount(tenant, "clinics");
    await failure(NotFound, tenants.account(tenant, "clinics"));
    await tenants.delete(tenant);
  },

  async sendsEventsToEndpoints() {
    const [{ endpoints }, tenant, path] = [client, unique(), `/hook/${unique()}`];
    await client.tenants.put(tenant);
    const lossy = observed(async (number, real) => {
      const response = await real();
      return number === 1 ? new Response("", { status: 502 }) : response;
    });
    const { id, secret } = await lossy.client.endpoints.create(tenant, process.env.SANDBOX + path, { events: ["invoice.*"] });
    assert.deepEqual(await endpoints.list(tenant), [await endpoints.get(tenant, id)]);
    assert.equal(await endpoints.secret(tenant, id), secret);

    const rotated = await endpoints.rotate(tenant, id);
    const event = await client.sendEvent(tenant, "invoice.paid", { to: "Zoë 🎉" });
    const { body, headers } = await eventually(async () => (await received(path))[0]);
    for (const each of [secret!, rotated.secret!]) {
      assert.deepEqual((new Webhook(each).verify(body, headers) as { data: unknown }).data, { to: "Zoë 🎉" });
    }
    assert.throws(() => new Webhook(process.env.NOTIFY_CALLBACK_SECRET!).verify(body, headers));
    const delivery = await eventually(async () => (await all(endpoints.deliveries(tenant, id)))[0]);
    assert.deepEqual([delivery.id, delivery.event, delivery.code], [headers["webhook-id"], event.id, 200]);

    assert.equal(await endpoints.resend(tenant, id, { since: new Date(0) }), 0);
    assert.equal(await endpoints.resend(tenant, id, { delivery: delivery.id }), 0);
    assert.deepEqual(delivery.attempts.map((each) => each.code), [200]);
    assert.deepEqual((await endpoints.update(tenant, id, { headers: { "X-Key": "k" } })).header_names, ["X-Key"]);
    const test = await endpoints.test(tenant, id);
    await eventually(async () => (await received(path))[1]?.id === test.id);
    assert.equal((await endpoints.update(tenant, id, { enabled: false })).disabled_reason, "disabled");
    await endpoints.delete(tenant, id);
    await failure(NotFound, endpoints.get(tenant, id));
  },

  async cancelsByLabel() {
    const order = unique();
    const { id } = await client.send("sms", NUMBER, { body: "Later", labels: { order }, send_at: tomorrow() });
    await client.cancelLabelled("order", order);
    await eventually(async () => (await client.status(id)).state === "cancelled");
  },

  async usesAnInbox() {
    const [person, { inbox }] = [4711, client];
    for (const id of ["a", "b", "c", "d"]) await client.send("inbox", person, { id: `item-${id}`, body: id });
    await eventually(async () => (await inbox.unreadCount(person)) === 4);
    const page = await inbox.list(person, { limit: 3 });
    assert.equal((await inbox.list(person, { cursor: page.next })).items.map(toBrowser).map(fromBrowser).length, 1);
    assert.equal(await inbox.poll(person, page.etag, { limit: 3 }), null);
    assert.equal(await inbox.markRead(person, [...Array.from({ length: 150 }, unique), "item-a"]), 1);
    assert.equal((await inbox.poll(person, page.etag, { limit: 3 }))?.unread, 3);
    assert.deepEqual([await inbox.archive(person, "item-a"), await inbox.unarchive(person, "item-a")], [1, 1]);
    assert.deepEqual([await inbox.archive(person, "item-a"), await inbox.delete(person, ["item-b"])], [1, 1]);
    await client.cancel("item-c", { withdraw: true });
    assert.equal((await (await fetch(await inbox.url(person))).json()).unread, 1);
    assert.equal(await inbox.markAllRead(person), 1);
  },

  async verifiesAReply() {
    const { body, headers } = await eventually(async () => (await received("/hook/desk"))[0]);
    const event = verifyCallback(body, headers, process.env.NOTIFY_CALLBACK_SECRET!);
    if (event.state !== "received") throw new Error(`The state is ${event.state}`);
    const reply: ReplyEvent = event;
    assert.deepEqual([reply.sender, reply.text, reply.keyword], ["+12025550100", "YES", null]);
    assert.match(reply.in_reply_to ?? "", /^test-/);
  },

  async verifiesARealCallback() {
    const secret = process.env.NOTIFY_CALLBACK_SECRET!;
    const { id } = await new Client({ key: KEYS.billing }).send("sms", NUMBER, { body: "Hi" });
    const { body, headers } = await eventually(async () => (await received("/hook/billing"))[0]);
    for (const raw of [body, Buffer.from(body)]) {
      const event = verifyCallback(raw, headers, `whsec_${secret.replace(/=/g, "")}\n`);
      assert.deepEqual([event.id, event.state], [id, "sent"]);
    }
    const post = (body: string) => POST(new Request("http://shop.example/", { method: "POST", body, headers }));
    assert.deepEqual([(await post(body)).status, (await post(`${body} `)).status], [204, 400]);
    assert.throws(() => verifyCallback(body, {}, secret), InvalidCallback);
    assert.throws(() => verifyCallback(body, headers, btoa("another secret")), InvalidCallback);
    assert.throws(() => verifyCallback(body, headers, ""), TypeError);
    assert.throws(() => verifyCallback(JSON.parse(body), headers, secret), /raw text/);
    const now = Date.now();
    Date.now = () => now + 3_600_000;
    assert.throws(() => verifyCallback(body, headers, secret), /too old/);
  },
};

await cases[process.argv[2]]();
console.log("passed");
