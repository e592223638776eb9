// Topics: named sets of people, to whom broadcasts are sent.

import { idSegment, inParts, personIds, personPath } from "./encoding.js";
import { type Transport, paged } from "./transport.js";
import type { Id, Paging, People, Schemas } from "./types.js";

const AT_ONCE = 1000;

const path = (topic: string) => `/topics/${idSegment(topic, "topic")}`;

/** `client.topics`. The key needs the scope `topics`. */
export class Topics {
  readonly #transport: Transport;

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  /** Subscribes any number of people, and returns how many of them are new. */
  async add(topic: string, people: People): Promise<number> {
    return this.#change(topic, "add", people);
  }

  /**
   * Unsubscribes people, and returns how many were subscribed. Notifications that wait for them only
   * because of this topic are dropped.
   */
  async remove(topic: string, people: People): Promise<number> {
    return this.#change(topic, "remove", people);
  }

  /** Unsubscribes everybody. */
  async delete(topic: string): Promise<void> {
    await this.#transport.call("DELETE", path(topic));
  }

  /** Iterates over the ids of a topic's subscribers, and fetches pages as needed. */
  subscribers(topic: string, { pageSize: limit = AT_ONCE }: Paging = {}): AsyncGenerator<string, void> {
    return paged(
      (cursor) =>
        this.#transport.call<Schemas["SubscriberPage"]>("GET", `${path(topic)}/subscribers`, { query: { limit, cursor } }),
      (page) => page.subscribers.map((each) => each.id),
    );
  }

  /** Iterates over the topics that a person follows, in the order of their names. */
  ofPerson(id: Id, { pageSize: limit = AT_ONCE }: Paging = {}): AsyncGenerator<string, void> {
    return paged(
      (cursor) => this.#transport.call<Schemas["TopicPage"]>("GET", `${personPath(id)}/topics`, { query: { limit, cursor } }),
      (page) => page.topics.map((each) => each.topic),
    );
  }

  async #change(topic: string, action: "add" | "remove", people: People): Promise<number> {
    let changed = 0;
    for (const ids of inParts(personIds(people, action), AT_ONCE)) {
      const body = { [action]: ids };
      const reply = await this.#transport.call<Schemas["ChangedSubscribers"]>("POST", `${path(topic)}/subscribers`, { body });
      changed += action === "add" ? reply.added : reply.removed;
    }
    return changed;
  }
}
