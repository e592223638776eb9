// The package's entry point for servers.

export { type CallbackHeaders, verifyCallback } from "./callbacks.js";
export { Client, type NotificationFilter } from "./client.js";
export {
  IdReused,
  InvalidCallback,
  InvalidRequest,
  NotAllowed,
  NotFound,
  NotifyError,
  RateLimited,
  TooLate,
  Unavailable,
} from "./errors.js";
export type { ClientOptions } from "./transport.js";
export type * from "./types.js";
