// Turns arguments into JSON and into paths, and refuses what would change its meaning on the way.

import { InvalidRequest, invalidField } from "./errors.js";
import type { Id, People } from "./types.js";

const PERSON_ID = /^[^\p{Cc}\p{Cs}\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]{1,128}$/u;
const BASE64_CHUNK = 8192;

/** Something to send that has an id. Every retry sends this same text. */
export interface Encoded {
  id: string;
  json: string;
}

const isInteger = (value: unknown) => typeof value === "bigint" || Number.isSafeInteger(value);

export function personId(id: Id, field = "id"): string {
  const text = isInteger(id) ? `${id}` : id;
  // "." and ".." would address another route.
  if (typeof text === "string" && PERSON_ID.test(text) && text === text.trim() && !/^\.\.?$/.test(text)) return text;
  throw invalidField(
    field,
    "must be an integer, or 1 to 128 characters other than '.' and '..', without control characters," +
      " unpaired surrogates or a space at either end",
  );
}

/** One id is a list of one, and not of its characters. */
export const personIds = (people: People, field: string) =>
  (typeof people === "object" && people ? [...people] : [people]).map((each) => personId(each, field));

/** Encodes the id of a person, a tenant or a topic. */
export const idSegment = (id: Id, field = "id") => segment(personId(id, field));

export const personPath = (id: Id) => `/people/${idSegment(id)}`;

/** One segment of a path. An empty one, or only full stops, would address a list or its parent. */
export function segment(id: Id, field = "id"): string {
  const text = isInteger(id) ? `${id}` : id;
  if (typeof text !== "string" || /^\.{0,2}$|\p{Cs}/u.test(text)) {
    throw invalidField(field, "must be text, and not empty or only full stops");
  }
  return encodeURIComponent(text).replaceAll("%3A", ":");
}

/** Converts a number that is a person's id, and returns any other recipient as it is. */
export function recipientText(channel: unknown, recipient: Id): Id {
  const isId = (channel === "person" || channel === "inbox") && typeof recipient !== "string";
  return isId ? personId(recipient, "recipient") : recipient;
}

/** A label as a query takes it. A missing value would otherwise become the text "undefined". */
export function labelText(name: string, value: string | number): string {
  const isValue = typeof value === "string" || typeof value === "bigint" || Number.isFinite(value);
  if (typeof name === "string" && !name.includes("=") && isValue) return `${name}=${value}`;
  throw invalidField("label", "must have a name without '=', and text or a number as its value");
}

/** Refuses text as an attachment's content, which the server would read as base64. */
export function checkAttachments(attachments: unknown): void {
  if (Array.isArray(attachments) && attachments.some((each) => !(each?.content instanceof Uint8Array))) {
    throw invalidField("attachments", "each content must be a Uint8Array or a Buffer");
  }
}

/** Gives it an id if it has none. */
export function encode(values: { id?: Id | null; channel?: string; recipient?: Id; attachments?: unknown }): Encoded {
  checkAttachments(values.attachments);
  const given = values.id ?? crypto.randomUUID().replaceAll("-", "");
  if (typeof given !== "string" && !isInteger(given)) throw invalidField("id", "must be text or an integer");
  const id = `${given}`;
  const recipient = values.recipient == null ? undefined : recipientText(values.channel, values.recipient);
  return { id, json: toJson({ ...values, id, recipient }, id) };
}

export function toJson(value: unknown, id?: string): string {
  try {
    return JSON.stringify(value, convert);
  } catch (error) {
    throw new InvalidRequest(`The request is not JSON: ${(error as Error).message}`, { id });
  }
}

// JSON.stringify alone would turn an invalid send_at into null, and so send at once.
function convert(this: Record<string, unknown>, key: string, value: unknown): unknown {
  const original = this[key];
  if (original instanceof Uint8Array) return base64(original);
  if (original instanceof Date && value === null) throw new TypeError(`${key} is an invalid date`);
  if (typeof value === "number" && !Number.isFinite(value)) throw new TypeError(`${key} is ${value}`);
  if (typeof value === "bigint") return `${value}`;
  const type = Object.prototype.toString.call(value).slice(8, -1);
  if (/^(Map|Set|(Async)?Function|Symbol|Promise|Blob|File|ArrayBuffer)$/.test(type)) {
    throw new TypeError(`${key} is of the type ${type}`);
  }
  return value;
}

function base64(bytes: Uint8Array): string {
  let text = "";
  for (let start = 0; start < bytes.length; start += BASE64_CHUNK) {
    text += String.fromCharCode(...bytes.subarray(start, start + BASE64_CHUNK));
  }
  return btoa(text);
}

/** Splits one value, or any number of them, into the lists that one request can take. */
export function inParts<T>(values: string | Iterable<T>, size: number): (T | string)[][] {
  const all = typeof values === "string" ? [values] : [...values];
  return Array.from({ length: Math.ceil(all.length / size) }, (_, n) => all.slice(n * size, (n + 1) * size));
}
