// Verifies status callbacks with the Standard Webhooks library.

import { Webhook } from "standardwebhooks";

import { InvalidCallback } from "./errors.js";
import type { CallbackEvent } from "./types.js";

/** A request's headers, from `fetch` or from Node's `request.headers`. */
export type CallbackHeaders = { get(name: string): string | null } | Record<string, string | string[] | undefined>;

const NAMES = ["webhook-id", "webhook-timestamp", "webhook-signature"];

/**
 * Returns the event in a raw request body, or throws `InvalidCallback`. The request's timestamp may
 * be off by five minutes. Ignore an event unless its `sequence` is the highest seen for its `id`.
 * For the states "reached" and "missed", compare `result_sequence` instead. An event with the state
 * "received" is a `ReplyEvent`, whose `id` is the same for every repeat. One with the state
 * "acknowledged" is an `AcknowledgedEvent`, and one with "declined" a `DeclinedEvent`. Their `id` is
 * a sequence's.
 */
export function verifyCallback(
  body: string | Uint8Array | ArrayBuffer,
  headers: CallbackHeaders,
  secret: string,
): CallbackEvent {
  const raw = body instanceof ArrayBuffer ? new Uint8Array(body) : body;
  if (typeof raw !== "string" && !ArrayBuffer.isView(raw)) {
    throw new TypeError("The body must be the raw text or bytes of the request, and not parsed JSON");
  }
  const webhook = forSecret(secret);
  const signed = Object.fromEntries(NAMES.map((name) => [name, header(headers, name)]));
  let data;
  try {
    data = (webhook.verify(raw, signed) as { data?: Partial<CallbackEvent> } | null | undefined)?.data;
  } catch (cause) {
    const reason = cause instanceof SyntaxError ? "The body is not JSON" : (cause as Error).message;
    throw new InvalidCallback(`The callback is not valid: ${reason}`);
  }
  if (typeof data?.id !== "string" || typeof data.state !== "string" || typeof data.sequence !== "number") {
    throw new InvalidCallback("The body is not a status event");
  }
  return data as CallbackEvent;
}

function forSecret(secret: string): Webhook {
  try {
    const text = secret.trim().replace(/^whsec_|=+$/g, "");
    return new Webhook(text.padEnd(Math.ceil(text.length / 4) * 4, "="));
  } catch {
    throw new TypeError("The callback's secret must be base64, and not empty");
  }
}

function header(headers: CallbackHeaders, name: string): string {
  if (typeof headers.get === "function") return headers.get(name) ?? "";
  const value = Object.entries(headers).find(([each]) => each.toLowerCase() === name)?.[1];
  return [value ?? ""].flat().join(" ");
}
