// The entry point that defines <notify-inbox>, and tells TypeScript about the tag and its events.

import type { InboxItem, InboxState } from "./browser/inbox-client.js";
import type { NotifyInbox } from "./browser/inbox.js";

export { type InboxTexts, NotifyInbox } from "./browser/inbox.js";

declare global {
  interface HTMLElementTagNameMap {
    "notify-inbox": NotifyInbox;
  }
  interface GlobalEventHandlersEventMap {
    "notify-change": CustomEvent<InboxState>;
    "notify-open": CustomEvent<InboxItem>;
  }
}
