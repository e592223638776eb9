// A person's inbox without a view. It needs only the inbox URL, and never an API key.

import { InboxEvents, ownerOf } from "./inbox-events.js";

/**
 * @typedef {object} InboxItem Title and body are plain text, never HTML.
 * @property {string} id
 * @property {string} at
 * @property {string | null} title
 * @property {string} body
 * @property {string | null} link
 * @property {unknown} data
 * @property {string | null} category
 * @property {string | null} tenant
 * @property {string | null} read_at
 * @property {string | null} archived_at
 */
/** @typedef {"all" | "unread" | "archived"} InboxView "all" is everything that is not archived. */
/**
 * @typedef {object} InboxState A new object after each change, and the same one otherwise.
 * @property {readonly InboxItem[]} items Newest first.
 * @property {number} unread The unread items of the whole inbox.
 * @property {boolean} hasMore
 * @property {InboxView} view
 * @property {boolean} loading Whether the view's first response is still awaited.
 * @property {InboxError | null} error Why the last fetch failed. The items may be out of date.
 */
/** @typedef {() => string | Promise<string>} GetUrl */

const MOST_AT_ONCE = 100;
const TIMEOUT_MS = 15_000;
const RETRY_MS = 2000;
// Even with a stream: expiring items are not announced, and an announcement can be lost.
const STALE_MS = 300_000;
const EMPTY = { items: [], hasMore: false, loading: true, error: null };

export class InboxError extends Error {
  name = "InboxError";

  /**
   * @param {string} message
   * @param {{status?: number, cause?: unknown}} [details]
   */
  constructor(message, { status, cause } = {}) {
    super(message, { cause });
    /** The HTTP status, if there was a response. */
    this.status = status;
  }
}

export class InboxClient {
  #getUrl;
  #pageSize;
  #pollMs;
  #wanted;
  #owner = "";
  #fetchedAt = 0;
  #failures = 0;
  // Counts what makes a response on its way useless: another view, or another URL function.
  #generation = 0;
  #outdated = false;
  /** @type {Promise<string> | undefined} */ #url;
  /** @type {Promise<void> | undefined} */ #fetching;
  /** @type {InboxEvents | undefined} */ #events;
  /** @type {AbortController | undefined} */ #running;
  /** @type {ReturnType<typeof setTimeout> | undefined} */ #timer;
  /** @type {Set<(state: InboxState) => void>} */ #listeners = new Set();
  /** @type {InboxState} */ #state = { ...EMPTY, unread: 0, view: "all" };

  /**
   * @param {object} options
   * @param {GetUrl} options.getUrl Asks your server for the signed-in person's inbox URL.
   * @param {number} [options.pageSize]
   * @param {number} [options.pollSeconds] The time between fetches while no stream is open.
   */
  constructor({ getUrl, pageSize = 20, pollSeconds = 30 }) {
    if (typeof getUrl !== "function") throw new TypeError("getUrl must be a function");
    if (!(Number.isInteger(pageSize) && pageSize >= 1 && pageSize <= MOST_AT_ONCE)) {
      throw new RangeError(`The page size must be a whole number from 1 to ${MOST_AT_ONCE}`);
    }
    if (!(pollSeconds >= 1 && pollSeconds <= 86_400)) {
      throw new RangeError("pollSeconds must be from 1 to 86400");
    }
    this.#getUrl = getUrl;
    this.#wanted = this.#pageSize = pageSize;
    this.#pollMs = pollSeconds * 1000;
  }

  get state() {
    return this.#state;
  }

  /**
   * Calls the listener now and after each change, and returns a function that ends this. The inbox
   * is kept up to date for as long as it has a listener.
   * @param {(state: InboxState) => void} listener
   */
  subscribe = (listener) => {
    const own = (/** @type {InboxState} */ state) => listener(state);
    own(this.#state);
    this.#listeners.add(own);
    if (!this.#running) this.#start();
    return () => {
      this.#listeners.delete(own);
      if (!this.#listeners.size) this.#stop();
    };
  };

  /**
   * Fetches all that is shown again. It never rejects: a failure is in `state.error`.
   * @returns {Promise<void>}
   */
  refresh() {
    this.#outdated = true;
    return (this.#fetching ??= this.#fetchUntilCurrent());
  }

  /**
   * Forgets the items, and asks for a new URL. Call it when the signed-in person or their tenant has changed.
   * @param {GetUrl} [getUrl]
   */
  reload(getUrl = this.#getUrl) {
    this.#getUrl = getUrl;
    this.#url = undefined;
    this.#generation++;
    this.#update({ ...EMPTY, unread: 0 });
    return this.refresh();
  }

  /** @param {InboxView} view */
  show(view) {
    if (!["all", "unread", "archived"].includes(view)) {
      throw new RangeError('The view must be "all", "unread" or "archived"');
    }
    if (view !== this.#state.view) {
      this.#wanted = this.#pageSize;
      this.#generation++;
      this.#update({ ...EMPTY, view });
    }
    return this.refresh();
  }

  /** Adds the next page to the items. */
  loadMore() {
    this.#wanted = this.#state.items.length + this.#pageSize;
    return this.refresh();
  }

  /** @param {string | readonly string[]} ids */
  markRead(ids) {
    return this.#change("/read", inParts(ids));
  }

  markAllRead() {
    return this.#change("/read", [{ all: true }]);
  }

  /** @param {string | readonly string[]} ids */
  archive(ids) {
    return this.#change("/archive", inParts(ids));
  }

  /** @param {string | readonly string[]} ids */
  unarchive(ids) {
    return this.#change("/unarchive", inParts(ids));
  }

  #start() {
    const { signal } = (this.#running = new AbortController());
    const resume = () => document.hidden || this.refresh();
    // A tab that is frozen, or kept for the Back button, must leave the stream to another.
    const suspend = () => this.#unfollow();
    document.addEventListener("visibilitychange", resume, { signal });
    document.addEventListener("freeze", suspend, { signal });
    document.addEventListener("resume", () => this.refresh(), { signal });
    addEventListener("pagehide", suspend, { signal });
    addEventListener("pageshow", (event) => event.persisted && resume(), { signal });
    addEventListener("online", resume, { signal });
    this.refresh();
  }

  #stop() {
    this.#running?.abort();
    this.#running = undefined;
    clearTimeout(this.#timer);
    this.#unfollow();
  }

  #unfollow() {
    this.#events?.close();
    this.#events = undefined;
  }

  #follow() {
    if (!this.#running || !this.#owner) return;
    this.#events ??= new InboxEvents(this.#owner, {
      connect: (signal) => this.#request("/events", { signal, cache: "no-store" }),
      onExpired: () => (this.#url = undefined),
      onChanged: () => this.refresh(),
    });
  }

  #pollLater() {
    clearTimeout(this.#timer);
    if (!this.#running) return;
    const retry = RETRY_MS * 2 ** (this.#failures - 1) * (1 + Math.random());
    this.#timer = setTimeout(
      () => {
        const current = this.#events?.live && !this.#state.error && Date.now() - this.#fetchedAt < STALE_MS;
        if (current || document.hidden) this.#pollLater();
        else this.refresh();
      },
      this.#failures ? Math.min(retry, this.#pollMs) : this.#pollMs,
    );
  }

  // One fetch at a time, so that an older response never replaces a newer one.
  async #fetchUntilCurrent() {
    await null;
    while (this.#outdated) {
      this.#outdated = false;
      const generation = this.#generation;
      const found = await this.#fetchPages().catch((error) => ({ error: asInboxError(error) }));
      if (generation !== this.#generation) continue;
      this.#failures = found.error ? this.#failures + 1 : 0;
      this.#fetchedAt = Date.now();
      this.#follow();
      this.#update({ ...found, loading: false });
    }
    this.#fetching = undefined;
    this.#pollLater();
  }

  async #fetchPages() {
    const { view } = this.#state;
    const query = new URLSearchParams(view === "all" ? {} : { [view]: "true" });
    /** @type {InboxItem[]} */
    const items = [];
    for (;;) {
      query.set("limit", `${Math.min(this.#wanted - items.length, MOST_AT_ONCE)}`);
      const page = await this.#json(`?${query}`);
      items.push(...page.items);
      if (!page.next || items.length >= this.#wanted) {
        return { items, unread: page.unread, hasMore: !!page.next, error: null };
      }
      query.set("cursor", page.next);
    }
  }

  /**
   * Rejects with an `InboxError`.
   * @param {string} path
   * @param {object[]} bodies
   */
  async #change(path, bodies) {
    const headers = { "Content-Type": "application/json" };
    for (const body of bodies) {
      // With keepalive, the request outlives a page that is left through an item's link.
      await this.#json(path, { method: "POST", headers, body: JSON.stringify(body), keepalive: true });
    }
    this.#events?.share();
    await this.refresh();
  }

  /**
   * @param {string} path
   * @param {RequestInit} [options]
   */
  async #json(path, options) {
    try {
      const response = await this.#request(path, { ...options, signal: AbortSignal.timeout(TIMEOUT_MS) });
      if (response.ok) return await response.json();
      const { status } = response;
      const problem = await response.json().catch(() => null);
      throw new InboxError(problem?.detail ?? `The response was HTTP ${status}`, { status });
    } catch (error) {
      throw asInboxError(error);
    }
  }

  /**
   * Repeats the request once with a new URL, if the URL has expired.
   * @param {string} path
   * @param {RequestInit} options
   */
  async #request(path, options) {
    const shown = this.#owner;
    for (let renewed = false; ; renewed = true) {
      const url = (this.#url ??= this.#newUrl());
      const forget = () => this.#url === url && (this.#url = undefined);
      const address = await url.catch((error) => {
        // The person may have signed out.
        if (this.#url === url) this.#update({ ...EMPTY, unread: 0, loading: false, error });
        forget();
        throw error;
      });
      if (this.#url === url) this.#adopt(ownerOf(address));
      if (options.method && shown && shown !== ownerOf(address)) throw new InboxError("Another person has signed in");
      const response = await fetch(address + path, { ...options, referrerPolicy: "no-referrer" });
      if (response.status !== 403) return response;
      forget();
      if (renewed) return response;
    }
  }

  async #newUrl() {
    /** @type {unknown} */
    const given = await new Promise((resolve, reject) => {
      const timer = setTimeout(reject, TIMEOUT_MS, new Error("it took too long"));
      (async () => this.#getUrl())().then(resolve, reject).finally(() => clearTimeout(timer));
    }).catch((cause) => {
      throw new InboxError(`getUrl failed: ${cause?.message ?? cause}`, { cause });
    });
    const url = typeof given === "string" ? given.trim() : "";
    if (!/^(https?:\/)?\/[^\s?#]+\/inbox$/.test(url)) {
      throw new InboxError("getUrl must return an inbox URL, such as https://notify.example.com/p/TOKEN/inbox");
    }
    return new URL(url, location.href).href;
  }

  /** @param {string} owner */
  #adopt(owner) {
    if (owner === this.#owner) return;
    const isOther = this.#owner;
    this.#owner = owner;
    if (!isOther) return;
    this.#unfollow();
    this.#wanted = this.#pageSize;
    this.#generation++;
    this.#update({ ...EMPTY, unread: 0 });
    this.refresh();
  }

  /** @param {Partial<InboxState>} changes */
  #update(changes) {
    const state = { ...this.#state, ...changes };
    if (fingerprint(state) === fingerprint(this.#state)) return;
    this.#state = state;
    for (const listener of [...this.#listeners]) {
      try {
        listener(state);
      } catch (error) {
        reportError(error);
      }
    }
  }
}

/** @param {InboxState} state */
const fingerprint = (state) => JSON.stringify({ ...state, error: state.error?.message });

/** @param {unknown} cause */
const asInboxError = (cause) =>
  cause instanceof InboxError
    ? cause
    : new InboxError("Notify did not respond, or this page's origin is not in inbox.origins", { cause });

/** @param {string | readonly string[]} ids */
function inParts(ids) {
  const left = typeof ids === "string" ? [ids] : [...ids];
  const parts = [];
  while (left.length) parts.push({ ids: left.splice(0, MOST_AT_ONCE) });
  return parts;
}
