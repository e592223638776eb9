// HTTP requests to the API, and when they are retried.

import { type Encoded, toJson } from "./encoding.js";
import { NotifyError, Unavailable, fromProblem, withId } from "./errors.js";

export interface ClientOptions {
  /** By default the variable NOTIFY_API_URL, or http://127.0.0.1:8460. */
  url?: string;
  /** By default the variable NOTIFY_API_KEY. */
  key?: string;
  /** The seconds that one request may take: 15 by default. */
  timeout?: number;
  /** The seconds after which no further retry starts: 30 by default. */
  retryFor?: number;
  /** Replaces the global `fetch`, for a proxy or for tests. */
  fetch?: (url: string, init: RequestInit) => Promise<Response>;
}

type Scalar = string | number | bigint | boolean | Date | null | undefined;

export interface Content {
  query?: Record<string, Scalar | readonly Scalar[]>;
  /** JSON text. */
  body?: string;
  /** If the resource still has this tag, the reply's `json` is null. */
  etag?: string;
}

export interface Reply<T> {
  json: T;
  retryAfter: number;
  etag: string;
}

export const PAGE_SIZE = 250;
const FIRST_BACKOFF = 0.25;
const LONGEST_BACKOFF = 5;

export class Transport {
  readonly #base: string;
  readonly #key: string;
  readonly #timeout: number;
  readonly #retryFor: number;
  readonly #fetch: NonNullable<ClientOptions["fetch"]>;

  constructor({ url, key, timeout = 15, retryFor = 30, fetch: given }: ClientOptions) {
    const variables = (globalThis as { process?: { env?: Record<string, string> } }).process?.env;
    const address = (url || variables?.NOTIFY_API_URL || "http://127.0.0.1:8460").trim();
    this.#key = (key || variables?.NOTIFY_API_KEY || "").trim();
    if (!/^https?:\/\/[^/@?#]+(\/[^?#]*)?$/.test(address) || !URL.canParse(address)) {
      throw new TypeError("The API's URL must begin with http:// or https://, and have no password or query");
    }
    // fetch would quote a malformed key in its own error.
    if (!/^[!-~]+$/.test(this.#key)) throw new TypeError("Give the API key as an option, or set NOTIFY_API_KEY");
    if (!(timeout > 0 && timeout <= 86_400 && retryFor >= 0)) {
      throw new RangeError("timeout must be more than 0 and at most 86400 seconds, and retryFor at least 0");
    }
    this.#base = `${address.replace(/\/+$/, "").replace(/\/v1$/, "")}/v1`;
    this.#timeout = timeout;
    this.#retryFor = retryFor;
    this.#fetch = given ?? ((url, init) => fetch(url, init));
  }

  /** A request with retries. `body` is any JSON value. */
  async call<T>(method: string, path: string, { query, body }: { query?: Content["query"]; body?: unknown } = {}) {
    const content = { query, body: body === undefined ? undefined : toJson(body) };
    return (await this.retrying(() => this.request<T>(method, path, content))).json;
  }

  /** Posts something that has an id, with retries. An error has that id. */
  async submit<T>(path: string, { id, json }: Encoded): Promise<T> {
    try {
      return (await this.retrying(() => this.request<T>("POST", path, { body: json }))).json;
    } catch (error) {
      throw error instanceof NotifyError ? withId(error, id) : error;
    }
  }

  /** Repeats a call that throws a retryable error, with exponential backoff and jitter. */
  async retrying<T>(call: () => Promise<T>): Promise<T> {
    const deadline = performance.now() + this.#retryFor * 1000;
    for (let retries = 0; ; retries++) {
      try {
        return await call();
      } catch (error) {
        if (!(error instanceof NotifyError && error.retryable)) throw error;
        const backoff = Math.random() * Math.min(FIRST_BACKOFF * 2 ** retries, LONGEST_BACKOFF);
        const delay = (backoff + error.retryAfter) * 1000;
        if (performance.now() + delay >= deadline) throw error;
        await new Promise((resolve) => setTimeout(resolve, delay));
      }
    }
  }

  /** Makes one request. Throws the `NotifyError` for its problem. */
  async request<T>(method: string, path: string, { query, body, etag }: Content = {}): Promise<Reply<T>> {
    const url = this.#base + path + queryText(query);
    const headers: Record<string, string> = { Authorization: `Bearer ${this.#key}` };
    if (body) headers["Content-Type"] = "application/json";
    if (etag) headers["If-None-Match"] = etag;
    const signal = AbortSignal.timeout(Math.ceil(this.#timeout * 1000));
    let response: Response, text: string;
    try {
      // A redirect would turn a POST into a GET.
      response = await this.#fetch(url, { method, headers, body, signal, redirect: "manual" });
      text = await response.text();
    } catch (cause) {
      const error = cause as { name?: string; cause?: { code?: string } } | undefined;
      throw new Unavailable(`Notify did not respond: ${error?.cause?.code ?? error?.name}`, { cause });
    }
    return read(response, text);
  }
}

function queryText(query: Content["query"] = {}): string {
  const parameters = new URLSearchParams();
  for (const [name, values] of Object.entries(query)) {
    for (const value of [values].flat()) {
      // The server refuses an invalid date, and names the parameter.
      if (value != null) parameters.append(name, (value instanceof Date && value.toJSON()) || `${value}`);
    }
  }
  return `${parameters}` && `?${parameters}`;
}

function read<T>({ status, headers }: Response, text: string): Reply<T> {
  const header = headers.get("Retry-After") ?? "";
  const retryAfter = /^\d+$/.test(header) ? Number(header) : 0;
  const etag = headers.get("ETag") ?? "";
  if (status === 204 || status === 304) return { json: null as T, retryAfter, etag };
  let json;
  try {
    json = JSON.parse(text);
  } catch {
    json = null;
  }
  if (json && typeof json === "object" && !Array.isArray(json)) {
    if (typeof json.type === "string" && "status" in json && "detail" in json) throw fromProblem(json, retryAfter);
    // A batch has a result for each notification, whatever its status.
    if (status < 300 || "results" in json) return { json, retryAfter, etag };
  }
  const message = `The response (HTTP ${status}) is not from Notify; check the URL and the proxy`;
  if (status >= 500 || status === 408 || status === 429) throw new Unavailable(message, { retryAfter });
  throw new NotifyError(message);
}

/** Yields the items of a list, and fetches its pages as needed. */
export async function* paged<Page extends { next?: string | null }, Item>(
  fetchPage: (cursor: string | undefined) => Promise<Page>,
  itemsOf: (page: Page) => Item[],
): AsyncGenerator<Item, void> {
  let cursor: string | undefined;
  do {
    const page = await fetchPage(cursor);
    yield* itemsOf(page);
    cursor = page.next ?? undefined;
  } while (cursor !== undefined);
}
