// People's in-app inboxes.

import { inParts, personPath } from "./encoding.js";
import { NotFound } from "./errors.js";
import type { Content, Transport } from "./transport.js";
import type { Id, InboxPage, InboxPart, Links, Schemas } from "./types.js";

const IDS_PER_REQUEST = 100;

export interface InboxQuery extends InboxPart {
  /** The `next` of the previous page. */
  cursor?: string | null;
  limit?: number;
  unread?: boolean;
  archived?: boolean;
}

/** `client.inbox`. The key needs the scope `people`. */
export class Inbox {
  readonly #transport: Transport;

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  /** Returns the newest items that are not archived, or only unread or archived ones. */
  async list(person: Id, query: InboxQuery = {}): Promise<InboxPage> {
    return (await this.#page(person, { query: { ...query } })) as InboxPage;
  }

  /** Returns the first page, or null if it still has this `etag`. */
  async poll(person: Id, etag: string, query: Pick<InboxQuery, "limit" | keyof InboxPart> = {}): Promise<InboxPage | null> {
    return this.#page(person, { query, etag });
  }

  /** Returns the number of unread items. */
  async unreadCount(person: Id, { tenant, with_general }: InboxPart = {}): Promise<number> {
    return (await this.list(person, { limit: 0, tenant, with_general })).unread;
  }

  /** Marks items as read, and returns how many were unread. A workflow that waits for one of them to be read ends. */
  async markRead(person: Id, ids: Iterable<string>): Promise<number> {
    return this.#changeEach(person, "read", ids);
  }

  /** Marks all of the person's items as read, and returns how many were unread. */
  async markAllRead(person: Id, { tenant, with_general }: InboxPart = {}): Promise<number> {
    return this.#change(person, "read", { all: true }, { tenant, with_general });
  }

  /** Marks items as read, and moves them to the archived list. Returns how many were moved. */
  async archive(person: Id, ids: Iterable<string>): Promise<number> {
    return this.#changeEach(person, "archive", ids);
  }

  /** Brings archived items back, as read ones. Returns how many were moved. */
  async unarchive(person: Id, ids: Iterable<string>): Promise<number> {
    return this.#changeEach(person, "unarchive", ids);
  }

  /** Deletes items that this application has sent, and returns how many the inbox had. */
  async delete(person: Id, ids: Iterable<string>): Promise<number> {
    return this.#changeEach(person, "delete", ids);
  }

  /** Returns the URL at which the person's browser can use the inbox for a limited time. */
  async url(person: Id, { tenant, with_general }: InboxPart = {}): Promise<string> {
    const links = await this.#transport.call<Links>("POST", `${personPath(person)}/links`, { query: { tenant, with_general } });
    if (!links.inbox_url) throw new NotFound("The channel inbox is not configured");
    return links.inbox_url;
  }

  async #page(person: Id, content: Content): Promise<InboxPage | null> {
    const path = `${personPath(person)}/inbox`;
    const { json, etag } = await this.#transport.retrying(() =>
      this.#transport.request<Schemas["InboxListing"] | null>("GET", path, content),
    );
    return json && { ...json, etag };
  }

  async #changeEach(person: Id, action: string, ids: Iterable<string>): Promise<number> {
    let changed = 0;
    for (const part of inParts(ids, IDS_PER_REQUEST)) changed += await this.#change(person, action, { ids: part });
    return changed;
  }

  async #change(person: Id, action: string, body: Schemas["ItemsToRead"], query?: Content["query"]): Promise<number> {
    const path = `${personPath(person)}/inbox/${action}`;
    return (await this.#transport.call<Schemas["InboxChange"]>("POST", path, { body, query })).changed;
  }
}
