// Sends many notifications or sequences in few requests, and retries only those that need it.

import type { Encoded } from "./encoding.js";
import { InvalidRequest, NotifyError, fromProblem, withId } from "./errors.js";
import type { Transport } from "./transport.js";
import type { Accepted, Notification, Schemas } from "./types.js";

// The API takes 500 items and 10 MB in one request.
const MAX_ITEMS = 500;
const MAX_BYTES = 9_000_000;

export type Result = Accepted | NotifyError;
export type Notifications = Iterable<Notification> | AsyncIterable<Notification>;

/** A kind of batch. Its `name` is that of the route, and of the body's list. */
export interface BatchKind<Item, Done> {
  name: string;
  encode(item: Item): Encoded;
  read(result: Record<string, unknown>): Done;
}

/** Returns a result for each. After a batch has failed for an outage, no further one is tried. */
export async function sendAll<Item, Done>(transport: Transport, kind: BatchKind<Item, Done>, items: Iterable<Item> | AsyncIterable<Item>) {
  const results: (Done | NotifyError)[] = [];
  const pending = new Map<number, Encoded>();
  let outage: NotifyError | undefined;
  let count = 0;
  let size = 0;

  async function flush() {
    const failure = outage ?? (await sendBatch(transport, kind, pending, results));
    if (failure) for (const [number, { id }] of pending) results[number] = withId(failure, id);
    outage = failure?.retryable ? failure : undefined;
    pending.clear();
    size = 0;
  }

  for await (const each of items) {
    const item = encodeOrError(kind, each);
    if (item instanceof NotifyError) {
      results[count++] = item;
      continue;
    }
    const { length } = new TextEncoder().encode(item.json);
    if (pending.size === MAX_ITEMS || size + length > MAX_BYTES) await flush();
    pending.set(count++, item);
    size += length;
  }
  await flush();
  return results;
}

function encodeOrError<Item>(kind: BatchKind<Item, unknown>, item: Item): Encoded | NotifyError {
  if (!item || typeof item !== "object") return new InvalidRequest(`A ${kind.name.slice(0, -1)} must be an object`);
  try {
    return kind.encode(item);
  } catch (error) {
    if (error instanceof NotifyError) return error;
    throw error;
  }
}

/** Moves items from `pending` to `results`, and returns why any are left. */
async function sendBatch<Done>(transport: Transport, kind: BatchKind<never, Done>, pending: Map<number, Encoded>, results: (Done | NotifyError)[]) {
  async function attempt() {
    const sent = [...pending];
    const body = `{"${kind.name}":[${sent.map(([, each]) => each.json).join(",")}]}`;
    const reply = await transport.request<Schemas["BatchAnswer"]>("POST", `/${kind.name}/batch`, { body });
    if (reply.json?.results?.length !== sent.length) {
      throw new NotifyError("The response is not from Notify; check the URL and the proxy");
    }
    let postponed: NotifyError | undefined;
    sent.forEach(([number, { id }], index) => {
      const { problem, ...accepted } = reply.json.results[index];
      const error = problem && fromProblem(problem, reply.retryAfter);
      if (error?.retryable) {
        postponed = error;
      } else {
        results[number] = error ? withId(error, id) : kind.read(accepted);
        pending.delete(number);
      }
    });
    if (postponed) throw postponed;
  }

  try {
    if (pending.size) await transport.retrying(attempt);
  } catch (error) {
    if (error instanceof NotifyError) return error;
    throw error;
  }
}
