// Sends many notifications in few requests, and retries only those that need it.

import { type Encoded, encode } from "./encoding.js";
import { InvalidRequest, NotifyError, fromProblem, withId } from "./errors.js";
import type { Transport } from "./transport.js";
import type { Accepted, Notification, Schemas } from "./types.js";

// The API takes 500 notifications and 10 MB in one request.
const MAX_ITEMS = 500;
const MAX_BYTES = 9_000_000;

export type Result = Accepted | NotifyError;
export type Notifications = Iterable<Notification> | AsyncIterable<Notification>;

/** Returns a result for each. After a batch has failed for an outage, no further one is tried. */
export async function sendAll(transport: Transport, notifications: Notifications): Promise<Result[]> {
  const results: Result[] = [];
  const pending = new Map<number, Encoded>();
  let outage: NotifyError | undefined;
  let count = 0;
  let size = 0;

  async function flush() {
    const failure = outage ?? (await sendBatch(transport, pending, results));
    if (failure) for (const [number, { id }] of pending) results[number] = withId(failure, id);
    outage = failure?.retryable ? failure : undefined;
    pending.clear();
    size = 0;
  }

  for await (const notification of notifications) {
    const item = encodeOrError(notification);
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

function encodeOrError(notification: Notification): Encoded | NotifyError {
  if (!notification || typeof notification !== "object") return new InvalidRequest("A notification must be an object");
  try {
    return encode(notification);
  } catch (error) {
    if (error instanceof NotifyError) return error;
    throw error;
  }
}

/** Moves notifications from `pending` to `results`, and returns why any are left. */
async function sendBatch(transport: Transport, pending: Map<number, Encoded>, results: Result[]) {
  async function attempt() {
    const sent = [...pending];
    const body = `{"notifications":[${sent.map(([, each]) => each.json).join(",")}]}`;
    const reply = await transport.request<Schemas["BatchAnswer"]>("POST", "/notifications/batch", { body });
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
        results[number] = error ? withId(error, id) : (accepted as Accepted);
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
