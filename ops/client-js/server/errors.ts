// The client's errors, and which one each of the API's problems becomes.

import type { Schemas } from "./types.js";

interface Details {
  id?: string;
  type?: string;
  fields?: Record<string, string>;
  retryAfter?: number;
  cause?: unknown;
}

/** The base class of all errors. */
export class NotifyError extends Error {
  override name = "NotifyError";
  /** Whether the same call can succeed later. It is safe to repeat with this `id`. */
  readonly retryable: boolean = false;
  /** The id of what was being sent. */
  id: string | undefined;
  /** The API's name for the problem, such as "queue-full". */
  readonly type: string | undefined;
  /** What is wrong with each invalid field. */
  readonly fields: Record<string, string>;
  /** The seconds for which the server has asked to wait. */
  readonly retryAfter: number;

  constructor(message: string, { id, type, fields = {}, retryAfter = 0, cause }: Details = {}) {
    super(message, cause === undefined ? {} : { cause });
    this.id = id;
    this.type = type;
    this.fields = fields;
    this.retryAfter = retryAfter;
  }
}

/** The request is invalid or too large. Nothing was sent. */
export class InvalidRequest extends NotifyError {
  override name = "InvalidRequest";
}

/** The id belongs to a notification with other content. This one was not sent. */
export class IdReused extends InvalidRequest {
  override name = "IdReused";
}

/** The API key is wrong or lacks a permission. */
export class NotAllowed extends NotifyError {
  override name = "NotAllowed";
}

/** Nothing that the application may see has this id. */
export class NotFound extends NotifyError {
  override name = "NotFound";
}

/** The notification can no longer be cancelled, or the sequence can no longer be acknowledged. */
export class TooLate extends NotifyError {
  override name = "TooLate";
}

/** The API key's rate limit is exceeded. */
export class RateLimited extends NotifyError {
  override name = "RateLimited";
  override readonly retryable = true;
}

/** Notify did not respond, or has an outage. The notification may or may not be queued. */
export class Unavailable extends NotifyError {
  override name = "Unavailable";
  override readonly retryable = true;
}

/** A callback is forged, too old or malformed. */
export class InvalidCallback extends NotifyError {
  override name = "InvalidCallback";
}

const BY_STATUS: Record<number, typeof NotifyError> = {
  401: NotAllowed,
  403: NotAllowed,
  404: NotFound,
  409: TooLate,
  429: RateLimited,
};

export function fromProblem(problem: Schemas["Problem"], retryAfter: number): NotifyError {
  const type = problem.type.split("/").at(-1);
  const usual = BY_STATUS[problem.status] ?? (problem.status >= 500 ? Unavailable : InvalidRequest);
  const fields = Object.fromEntries(
    (problem.errors ?? []).map((each) => [each.parameter ?? (each.pointer ?? "").replace(/^#\//, ""), each.detail]),
  );
  const Kind = type === "id-reused" ? IdReused : usual;
  return new Kind(problem.detail, { id: problem.id ?? undefined, type, fields, retryAfter });
}

export function invalidField(field: string, problem: string): InvalidRequest {
  return new InvalidRequest(`${field}: ${problem}`, { type: "invalid", fields: { [field]: problem } });
}

/** Returns a copy of the error that has this id. */
export function withId(error: NotifyError, id: string): NotifyError {
  const { type, fields, retryAfter, cause } = error;
  return new (error.constructor as typeof NotifyError)(error.message, { id, type, fields, retryAfter, cause });
}
