// The client.

import { type Notifications, type Result, sendAll } from "./batches.js";
import { encode, idSegment, labelText, personId, personIds, personPath, recipientText, segment } from "./encoding.js";
import { Endpoints } from "./endpoints.js";
import { NotFound, type NotifyError, TooLate, invalidField } from "./errors.js";
import { Inbox } from "./inbox.js";
import { Schedules } from "./schedules.js";
import { Tenants } from "./tenants.js";
import { Topics } from "./topics.js";
import { type ClientOptions, PAGE_SIZE, Transport, paged } from "./transport.js";
import type {
  Accepted,
  AcceptedEmail,
  AcceptedSequence,
  BroadcastFields,
  BroadcastStatus,
  Category,
  CategoryPreferences,
  Channel,
  Content,
  EmailFields,
  EventFields,
  Fields,
  Id,
  InboxPart,
  Links,
  MissedRun,
  NewSequence,
  Notification,
  OfTenant,
  Paging,
  Person,
  Preview,
  PreviewFields,
  RunResult,
  Schemas,
  SequenceFields,
  SequenceStatus,
  State,
  Status,
  StatusSummary,
  Suppression,
  Usage,
  UsageDimension,
} from "./types.js";

export interface NotificationFilter extends Paging, OfTenant {
  state?: State | readonly State[];
  /** Lists only the runs with this result. */
  result?: RunResult;
  /** Lists only the notifications with a `clicked_at`, or only those without. */
  clicked?: boolean;
  channel?: Channel;
  template?: string;
  labels?: Record<string, string>;
  since?: Date | string;
  until?: Date | string;
}

/**
 * Talks to Notify's HTTP API from a server. Create one for each process.
 *
 * After a timeout, an outage or a rate limit, a request is retried. Methods reject with subclasses
 * of `NotifyError`.
 */
export class Client {
  readonly #transport: Transport;
  /** Manages tenants' webhook endpoints, and lists their deliveries. */
  readonly endpoints: Endpoints;
  /** Lists, marks and deletes the items in people's inboxes. */
  readonly inbox: Inbox;
  /** Stores, lists, pauses and deletes recurring schedules. */
  readonly schedules: Schedules;
  /** Stores, lists and deletes tenants. */
  readonly tenants: Tenants;
  /** Subscribes people to topics, and lists the subscriptions. */
  readonly topics: Topics;

  constructor(options: ClientOptions = {}) {
    if (typeof options !== "object") throw new TypeError("The argument must be an object, such as { url, key }");
    this.#transport = new Transport(options);
    this.endpoints = new Endpoints(this.#transport);
    this.inbox = new Inbox(this.#transport);
    this.schedules = new Schedules(this.#transport);
    this.tenants = new Tenants(this.#transport);
    this.topics = new Topics(this.#transport);
  }

  /** Sends one notification, and resolves once Notify has stored it. An error has the notification's `id`. */
  async send(channel: Channel, recipient: Id, fields: Fields = {}): Promise<Accepted> {
    return this.#transport.submit("/notifications", encode({ ...fields, channel, recipient }));
  }

  /**
   * Sends a finished MIME message to each of the `recipients`, which are bare addresses. Text is sent as UTF-8.
   *
   * Its To, Cc and Bcc add no recipient. Notify accepts all recipients or none, and then sends to each separately.
   */
  async sendEmail(message: Uint8Array | string, recipients: string | Iterable<string>, fields: EmailFields = {}): Promise<AcceptedEmail> {
    const mime = typeof message === "string" ? new TextEncoder().encode(message) : message;
    if (!(mime instanceof Uint8Array)) throw invalidField("mime", "must be a Uint8Array, a Buffer or text");
    if (!recipients?.[Symbol.iterator]) throw invalidField("recipients", "must be an address or a list of addresses");
    const email = { ...fields, mime, recipients: typeof recipients === "string" ? [recipients] : [...recipients] };
    return this.#transport.submit("/emails", encode(email));
  }

  /** Sends a workflow, with these values for its variables, to the person with this id. */
  async sendTo(person: Id, workflow: string, values?: Fields["variables"], fields: Fields = {}): Promise<Accepted> {
    return this.send("person", person, { ...fields, template: workflow, variables: values ?? fields.variables });
  }

  /** Renders a template, and sends nothing. Without values, it uses the samples. */
  async preview(template: string, channel: Channel, values?: Fields["variables"], fields: PreviewFields = {}): Promise<Preview> {
    const body = { channel, variables: values, sample: !values, ...fields };
    return this.#transport.call("POST", `/templates/${idSegment(template, "template")}/preview`, { body });
  }

  /** Sends an event to each of the tenant's enabled endpoints that wants its type. Needs the scope `endpoints`. */
  async sendEvent(tenant: Id, type: string, data: Record<string, unknown> = {}, fields: EventFields = {}): Promise<Accepted> {
    const event = { ...fields, type, data };
    return this.#transport.submit(`/tenants/${idSegment(tenant, "tenant")}/events`, encode(event));
  }

  /** Sends a workflow to the subscribers of `topics` and to `people`, one run each. Needs the scope `broadcast`. */
  async broadcast(workflow: string, values: Fields["variables"], fields: BroadcastFields): Promise<Accepted> {
    const { topics = [], people = [], exclude = [] } = fields;
    const broadcast = {
      ...fields,
      template: workflow,
      variables: values,
      topics: typeof topics === "string" ? [topics] : [...topics],
      people: personIds(people, "people"),
      exclude: personIds(exclude, "exclude"),
    };
    return this.#transport.submit("/broadcasts", encode(broadcast));
  }

  /** Returns a broadcast's progress, and counts its runs and messages. Rejects with `NotFound`. */
  async broadcastStatus(id: Id): Promise<BroadcastStatus> {
    return this.#transport.call("GET", `/broadcasts/${segment(id)}`);
  }

  /** Iterates over a broadcast's missed runs. Needs the scopes `read` and `people`. */
  missedRuns(id: Id, { pageSize: limit = PAGE_SIZE }: Paging = {}): AsyncGenerator<MissedRun, void> {
    return paged<Schemas["MissedPage"], MissedRun>(
      (cursor) => this.#transport.call("GET", `/broadcasts/${segment(id)}/missed`, { query: { limit, cursor } }),
      (page) => page.runs,
    );
  }

  /**
   * Stops a broadcast, and whatever of it has not been sent. Rejects with `NotFound`.
   * `withdraw` also deletes its inbox items. For a large broadcast, that finishes later.
   */
  async cancelBroadcast(id: Id, { withdraw }: { withdraw?: boolean } = {}): Promise<void> {
    await this.#transport.call("DELETE", `/broadcasts/${segment(id)}`, { query: { withdraw } });
  }

  /**
   * Starts a sequence for a person, and resolves once Notify has stored all its steps. An error has the sequence's `id`.
   * In `variables`, a `Date` is an instant. Give a day as text, such as "2027-03-01".
   */
  async startSequence(sequence: string, person: Id, variables?: Fields["variables"], fields: SequenceFields = {}): Promise<AcceptedSequence> {
    return this.#transport.submit("/sequences", encodeStart({ ...fields, sequence, person, variables }));
  }

  /**
   * Starts any number of sequences, and resolves with a result or an error for each, in order.
   * Each `startSequence` waits up to a second for Redis's disk, and this once for every 500.
   */
  async startSequences(starts: Iterable<NewSequence> | AsyncIterable<NewSequence>): Promise<(AcceptedSequence | NotifyError)[]> {
    return sendAll(this.#transport, { name: "sequences", encode: encodeStart, read: (each) => each.sequence as AcceptedSequence }, starts);
  }

  /** Returns the state of a sequence and of each step. Rejects with `NotFound`. */
  async sequence(id: Id): Promise<SequenceStatus> {
    return this.#transport.call("GET", `/sequences/${segment(id)}`);
  }

  /**
   * Cancels a sequence's unsent steps, except those with `even_if_acknowledged`. It is safe to repeat.
   * Rejects with `NotFound` if the sequence never started or has expired, and with `TooLate` if it was cancelled.
   * With `missingOk`, it resolves to null in those cases.
   */
  async acknowledge<MissingOk extends boolean = false>(
    id: Id,
    { missingOk }: { missingOk?: MissingOk } = {},
  ): Promise<MissingOk extends true ? SequenceStatus | null : SequenceStatus> {
    try {
      return await this.#transport.call("POST", `/sequences/${segment(id)}/acknowledge`);
    } catch (error) {
      if (missingOk && (error instanceof NotFound || error instanceof TooLate)) return null as never;
      throw error;
    }
  }

  /**
   * Cancels all unsent steps of a sequence, also after an acknowledgement. The id stays used.
   * Rejects with `NotFound` if the sequence never started or has expired, unless `missingOk`.
   */
  async cancelSequence(id: Id, { missingOk }: { missingOk?: boolean } = {}): Promise<void> {
    try {
      await this.#transport.call("DELETE", `/sequences/${segment(id)}`);
    } catch (error) {
      if (!(missingOk && error instanceof NotFound)) throw error;
    }
  }

  /** Sends any number of notifications. Resolves to a result or an error for each, in order. */
  async sendMany(notifications: Notifications): Promise<Result[]> {
    return sendAll<Notification, Accepted>(this.#transport, { name: "notifications", encode, read: (each) => each as Accepted }, notifications);
  }

  /** Returns a notification's status, attempts and receipt. Rejects with `NotFound`. */
  async status(id: Id): Promise<Status> {
    return this.#transport.call("GET", `/notifications/${segment(id)}`);
  }

  /**
   * Returns a sent message's kept content. The key needs the scope `content`, and the read is audit-logged.
   * Rejects with `NotFound`, which says why there is none.
   */
  async content(id: Id): Promise<Content> {
    return this.#transport.call("GET", `/notifications/${segment(id)}/content`);
  }

  /**
   * Cancels a notification that is not yet sent. Rejects with `TooLate` or `NotFound`.
   * `withdraw` also deletes its inbox items, unless it shares one with a digest's other items.
   */
  async cancel(id: Id, { withdraw }: { withdraw?: boolean } = {}): Promise<void> {
    await this.#transport.call("DELETE", `/notifications/${segment(id)}`, { query: { withdraw } });
  }

  /** Cancels the unsent notifications with this label. Those submitted later are sent. */
  async cancelLabelled(name: string, value: string | number): Promise<void> {
    await this.#transport.call("DELETE", "/notifications", { query: { label: labelText(name, value) } });
  }

  /** Iterates over the matching notifications, newest first, and fetches pages as needed. */
  notifications({ labels = {}, pageSize = PAGE_SIZE, ...filter }: NotificationFilter = {}): AsyncGenerator<StatusSummary, void> {
    const query = () => ({ ...filter, label: Object.entries(labels).map((pair) => labelText(...pair)), limit: pageSize });
    return paged(
      (cursor) => this.#notificationPage("GET", "/notifications", { query: { ...query(), cursor } }),
      (page) => page.notifications,
    );
  }

  /** Iterates over the notifications to one recipient, newest first. */
  search(channel: Channel, recipient: Id, { pageSize = PAGE_SIZE }: Paging = {}): AsyncGenerator<StatusSummary, void> {
    const wanted = { channel, recipient: recipientText(channel, recipient), limit: pageSize };
    return paged(
      (cursor) => this.#notificationPage("POST", "/notifications/search", { body: { ...wanted, cursor } }),
      (page) => page.notifications,
    );
  }

  /** Returns the next changed notifications, and the `after` for the following call. */
  async changes(after = "0"): Promise<{ notifications: StatusSummary[]; after: string }> {
    const query = { changed_after: after, limit: PAGE_SIZE };
    const { notifications, next } = await this.#notificationPage("GET", "/notifications", { query });
    return { notifications, after: next ?? after };
  }

  /**
   * Stops all applications from sending to a recipient. With the `scope` "optional", urgent email
   * and that of required categories is still sent.
   */
  async suppress(
    channel: Channel,
    recipient: Id,
    options: Pick<Schemas["NewSuppression"], "reason" | "scope"> = {},
  ): Promise<void> {
    const body = { reason: "requested", ...options, channel, recipient: recipientText(channel, recipient) };
    await this.#transport.call("POST", "/suppressions", { body });
  }

  /** Returns a recipient's suppression, or null. The key needs the scope `suppressions`. */
  async suppression(channel: Channel, recipient: Id): Promise<Suppression | null> {
    const body = { channel, recipient: recipientText(channel, recipient) };
    const page = await this.#transport.call<Schemas["SuppressionPage"]>("POST", "/suppressions/search", { body });
    return page.suppressions[0] ?? null;
  }

  /** Iterates over the suppressions, newest first, and fetches pages as needed. */
  suppressions(channel?: Channel, { pageSize = PAGE_SIZE }: Paging = {}): AsyncGenerator<Suppression, void> {
    const query = { channel, limit: pageSize };
    return paged(
      (cursor) => this.#transport.call<Schemas["SuppressionPage"]>("GET", "/suppressions", { query: { ...query, cursor } }),
      (page) => page.suppressions,
    );
  }

  /**
   * Lifts the causes of a suppression, or only those with the `reason` and `tenant`; resolves to false if there was none.
   * An unsubscribe is lifted only if it is the sole cause, or if `reason` names it.
   * Rejects with `NotAllowed` for a STOP or a complaint.
   */
  async unsuppress(channel: Channel, recipient: Id, options: { reason?: string } & OfTenant = {}): Promise<boolean> {
    const [reason, tenant] = [options.reason, options.tenant?.toString()];
    const isNamed = (each: Schemas["CauseOfSuppression"]) =>
      [undefined, each.reason].includes(reason) && [undefined, each.tenant].includes(tenant);
    for (let seen = 0; ; ) {
      const found = await this.suppression(channel, recipient);
      if (!found || !found.causes.some(isNamed)) return seen > 0;
      if (found.causes.length < seen) return true; // What is left was spared.
      seen = found.causes.length;
      try {
        await this.#transport.call("DELETE", `/suppressions/${segment(found.id)}`, { query: { reason, tenant } });
        return true;
      } catch (error) {
        // It was replaced, or a retry has found it removed: look again.
        if (!(error instanceof NotFound)) throw error;
      }
    }
  }

  /**
   * Stores a person. Fields that are left out are removed; preferences and devices stay.
   * `name`, `properties` and `whatsapp` are replaced only if they are given. But if `whatsapp` is
   * the same number as `sms`, another number for `sms` removes it.
   */
  async putPerson(id: Id, fields: Schemas["PersonFields"] = {}): Promise<Person> {
    return this.#transport.call("PUT", personPath(id), { body: fields });
  }

  /**
   * Changes only the given fields and properties of a person. null removes one.
   * Another number for `sms` can remove `whatsapp`, as in `putPerson`.
   */
  async updatePerson(id: Id, fields: Schemas["PersonChanges"]): Promise<Person> {
    return this.#transport.call("PATCH", personPath(id), { body: fields });
  }

  /** Returns a stored person, with masked addresses unless `reveal`. Rejects with `NotFound`. */
  async person(id: Id, { reveal }: { reveal?: boolean } = {}): Promise<Person> {
    return this.#transport.call("GET", personPath(id), { query: { reveal } });
  }

  /** Permanently erases a person, with everything that was sent to them. Opt-outs stay. */
  async erasePerson(id: Id): Promise<void> {
    await this.#transport.call("DELETE", personPath(id));
  }

  /** Changes preferences such as `{ news: { email: false } }`; null removes one. */
  async setPreferences(id: Id, preferences: Schemas["PreferenceChanges"], { tenant }: OfTenant = {}): Promise<Person> {
    return this.#transport.call("PATCH", `${personPath(id)}/preferences`, { body: preferences, query: { tenant } });
  }

  /** Returns a person's effective preferences, by default with texts in their language. */
  async preferences(id: Id, options: OfTenant & { language?: string } = {}): Promise<CategoryPreferences[]> {
    const path = `${personPath(id)}/preferences`;
    return (await this.#transport.call<Schemas["EffectivePreferences"]>("GET", path, { query: { ...options } })).categories;
  }

  /** Counts what all applications have sent in a month, such as "2027-01". Needs the scope `usage`. */
  async usage(query: { month?: string; per?: UsageDimension | UsageDimension[] } = {}): Promise<Usage> {
    return this.#transport.call("GET", "/usage", { query });
  }

  /** Returns the categories, with their texts in this language or the nearest one. */
  async categories(query: { language?: string } = {}): Promise<Category[]> {
    return (await this.#transport.call<Schemas["CategoryList"]>("GET", "/categories", { query })).categories;
  }

  /** Returns the URLs of a person's preference page and inbox. Give them only to the person. */
  async links(id: Id, { tenant, with_general }: InboxPart = {}): Promise<Links> {
    return this.#transport.call("POST", `${personPath(id)}/links`, { query: { tenant, with_general } });
  }

  /** Registers or renews a device, such as `android:TOKEN`. */
  async addDevice(id: Id, address: string): Promise<Person> {
    return this.#transport.call("POST", `${personPath(id)}/devices`, { body: { address } });
  }

  /** Removes a device, given by its address or its key, if the person has it. */
  async removeDevice(id: Id, address: string): Promise<void> {
    await this.#transport.call("DELETE", `${personPath(id)}/devices`, { body: { address } });
  }

  #notificationPage(...request: Parameters<Transport["call"]>) {
    return this.#transport.call<Schemas["NotificationPage"]>(...request);
  }
}

function encodeStart(start: NewSequence) {
  for (const [role, each] of Object.entries(start.roles ?? {})) personId(each, `roles/${role}`);
  const checked = { ...start, person: personId(start.person, "person") };
  return encode(checked);
}
