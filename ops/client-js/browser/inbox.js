// <notify-inbox>: a person's inbox behind a bell. It runs under a strict Content Security Policy.

import { InboxClient } from "./inbox-client.js";
import { STYLE } from "./inbox-style.js";

/** @import { GetUrl, InboxItem, InboxState, InboxView } from "./inbox-client.js" */

const TEXTS = {
  title: "Notifications",
  /** @type {string | ((count: number) => string)} */
  unreadCount: "{count} unread",
  all: "All",
  unread: "Unread",
  archived: "Archived",
  markAllRead: "Mark all as read",
  markRead: "Mark as read",
  archive: "Archive",
  unarchive: "Move back to the inbox",
  more: "Show more",
  loading: "Loading…",
  empty: "No notifications yet",
  emptyUnread: "You have read everything",
  emptyArchived: "Nothing is archived",
  loadFailed: "Notifications could not be loaded.",
  changeFailed: "The change could not be saved.",
  retry: "Try again",
  preferences: "Notification settings",
};
/** @typedef {Omit<typeof TEXTS, "preferences" | "unarchive"> & {preferences?: string, unarchive?: string}} InboxTexts */
/** @typedef {{element: HTMLElement, sizes: ResizeObserver, update: (item: InboxItem, language?: string) => void}} Row */

const ICONS = {
  bell: "M6 9a6 6 0 0 1 12 0c0 5 1 6.5 2.5 8h-17C5 15.5 6 14 6 9M10 20.5a2.6 2.6 0 0 0 4 0",
  check: "m5 12.5 4.5 4.5L19 7.5",
  archive: "M3.5 4.5h17v4h-17zM5 8.5v11h14v-11M10 12.5h4",
  unarchive: "M3.5 4.5h17v4h-17zM5 8.5v11h14v-11M12 17v-5l-2 2m2-2 2 2",
};
/** @type {InboxView[]} */
const VIEWS = ["all", "unread", "archived"];
/** @type {[Intl.RelativeTimeFormatUnit, number][]} */
const UNITS = [["day", 86_400], ["hour", 3600], ["minute", 60]];
const GAP = 8;
const MIN_ROOM = 280;
/** @type {CSSStyleSheet | undefined} */
let sheet;
let rowCount = 0;

/**
 * The first of the names is also the element's part.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {string} names
 * @param {(Node | string)[]} children
 */
function make(tag, names, ...children) {
  const element = document.createElement(tag);
  element.className = names;
  element.part.value = names.split(" ")[0];
  element.append(...children);
  return element;
}

/** @param {keyof typeof ICONS} name */
function icon(name) {
  const [svg, path] = ["svg", "path"].map((tag) => document.createElementNS("http://www.w3.org/2000/svg", tag));
  svg.setAttribute("viewBox", "0 0 24 24");
  svg.ariaHidden = "true";
  svg.part.value = "icon";
  path.setAttribute("d", ICONS[name]);
  svg.append(path);
  return svg;
}

/**
 * A screen reader may announce each change.
 * @param {Node} node
 * @param {string} text
 */
function write(node, text) {
  if (node.textContent !== text) node.textContent = text;
}

/** @param {string | null} link */
function isSafe(link) {
  try {
    return !!link && !/^(javascript|vbscript|data|blob|file):$/.test(new URL(link, location.href).protocol);
  } catch {
    return false;
  }
}

/**
 * @param {Date} at
 * @param {string | undefined} language
 */
function ago(at, language) {
  const seconds = (Date.now() - at.getTime()) / 1000;
  if (seconds > 7 * 86_400) return at.toLocaleDateString(language, { dateStyle: "medium" });
  const [unit, size] = UNITS.find(([, size]) => seconds >= size) ?? ["second", Infinity];
  const format = new Intl.RelativeTimeFormat(language, { numeric: unit === "second" ? "auto" : "always" });
  return format.format(-Math.floor(Math.max(seconds, 0) / size), unit);
}

// A server that renders pages may import this module.
const Base = globalThis.HTMLElement ?? /** @type {typeof HTMLElement} */ (class {});

export class NotifyInbox extends Base {
  static observedAttributes = ["url-from", "preferences-url", "inline", "lang"];

  #root = this.attachShadow({ mode: "open" });
  #badge = make("span", "badge");
  #bell = make("button", "bell", icon("bell"), this.#badge);
  #announcement = make("span", "unseen");
  #heading = make("h2", "heading");
  #markAll = make("button", "mark-all action");
  #tabs = VIEWS.map(() => make("button", "tab"));
  #problem = make("span", "error-text");
  #retry = make("button", "retry action");
  #error = make("div", "error", this.#problem, this.#retry);
  #list = make("ul", "list");
  #emptyText = make("span", "empty-text");
  #empty = make("div", "empty", icon("bell"), this.#emptyText);
  #more = make("button", "more action");
  #content = make("div", "content", this.#list, this.#empty, this.#more);
  #preferences = make("a", "preferences action");
  #panel = make(
    "div",
    "panel",
    make("div", "header", this.#heading, this.#markAll),
    make("div", "tabs", ...this.#tabs),
    this.#error,
    this.#content,
    this.#preferences,
  );
  #texts = TEXTS;
  #reported = "";
  #reloading = false;
  /** @type {Map<string, Row>} */ #rows = new Map();
  /** @type {GetUrl | undefined} */ #getUrl;
  /** @type {InboxClient | undefined} */ #client;
  /** @type {(() => void) | undefined} */ #unsubscribe;
  /** @type {(() => Promise<void>) | undefined} */ #failedChange;
  /** @type {AbortController | undefined} */ #connected;

  constructor() {
    super();
    if (!sheet) (sheet = new CSSStyleSheet()).replaceSync(STYLE);
    this.#root.adoptedStyleSheets = [sheet];
    this.#root.append(this.#bell, this.#panel, this.#announcement);
    this.#announcement.role = "status";
    this.#problem.role = "alert";
    this.#badge.ariaHidden = "true";
    this.#panel.tabIndex = -1;
    this.#content.tabIndex = 0;
    this.#content.role = "group";
    this.#bell.ariaHasPopup = "dialog";
    this.#bell.ariaExpanded = "false";
    this.#bell.popoverTargetElement = this.#panel;
    this.#panel.addEventListener("beforetoggle", () => {
      if (!this.open) {
        this.#render();
        requestAnimationFrame(() => this.#place());
      } else if (this.#panel.contains(this.#root.activeElement)) {
        this.#bell.focus({ preventScroll: true });
      }
    });
    this.#panel.addEventListener("toggle", () => this.#toggled());
    this.#panel.addEventListener("keydown", (event) => this.#step(event));
    this.#root.addEventListener("focusout", (event) => {
      const next = /** @type {Node | null} */ (/** @type {FocusEvent} */ (event).relatedTarget);
      if (next && !this.#root.contains(next)) this.open = false;
    });
    // The second click of a double click may hit the next item.
    let last = { timeStamp: 0, x: 0, y: 0 };
    this.#list.addEventListener("click", (event) => {
      const isNew = event.timeStamp - last.timeStamp > 600 || Math.hypot(event.x - last.x, event.y - last.y) > 12;
      if (isNew || !event.detail) return void (last = event);
      event.preventDefault();
      event.stopPropagation();
    }, true);
    this.#markAll.onclick = () => this.#client?.state.unread && this.#change((client) => client.markAllRead());
    this.#preferences.onclick = () => void (this.open = false);
    this.#more.onclick = () => this.#client?.loadMore();
    this.#retry.onclick = () => (this.#failedChange ? this.#failedChange() : this.#client?.refresh());
    VIEWS.forEach((view, index) => (this.#tabs[index].onclick = () => this.#client?.show(view)));
    // The page may have set these before this module was loaded.
    for (const name of /** @type {const} */ (["getUrl", "texts"])) {
      if (!Object.hasOwn(this, name)) continue;
      const value = this[name];
      delete this[name];
      Object.assign(this, { [name]: value });
    }
  }

  /** Returns the signed-in person's inbox URL. It is called again when that URL expires. */
  get getUrl() {
    return this.#getUrl;
  }

  set getUrl(getUrl) {
    if (getUrl != null && typeof getUrl !== "function") throw new TypeError("getUrl must be a function");
    if (getUrl === this.#getUrl) return;
    this.#getUrl = getUrl;
    this.#connect();
  }

  /** @returns {Partial<InboxTexts>} Replaces some or all of the English texts. */
  get texts() {
    return this.#texts;
  }

  set texts(texts) {
    const given = Object.entries(texts ?? {}).filter(([, text]) => text != null);
    this.#texts = { ...TEXTS, ...Object.fromEntries(given) };
    this.#render();
  }

  /** The inbox behind the view, once the element is on a page and has a URL function. */
  get client() {
    return this.#client;
  }

  /** Whether the bell's panel is shown. */
  get open() {
    return this.#panel.matches(":popover-open");
  }

  set open(open) {
    if (this.isConnected && this.#panel.popover) this.#panel.togglePopover(!!open);
  }

  connectedCallback() {
    const { signal } = (this.#connected = new AbortController());
    const clock = setInterval(() => this.#render(), 60_000);
    signal.onabort = () => clearInterval(clock);
    addEventListener("resize", () => this.#place(), { signal });
    addEventListener("scroll", () => this.#place(), { signal, capture: true, passive: true });
    this.#connect();
  }

  disconnectedCallback() {
    this.#connected?.abort();
    this.#connected = undefined;
    this.#disconnect();
  }

  /** @param {string} name */
  attributeChangedCallback(name) {
    if (name === "url-from") this.#connect();
    else this.#render();
  }

  #disconnect() {
    this.#unsubscribe?.();
    this.#client = this.#unsubscribe = this.#failedChange = undefined;
    this.#reported = "";
  }

  #connect() {
    if (!this.#connected) return;
    const path = this.getAttribute("url-from");
    const getUrl = this.#getUrl ?? (path ? () => fetchUrl(path) : undefined);
    if (!getUrl) {
      this.#disconnect();
    } else if (this.#client) {
      this.#failedChange = undefined;
      this.#reloading = true;
      this.#client.reload(getUrl);
      this.#reloading = false;
    } else {
      this.#client = this.#newClient(getUrl);
      this.#unsubscribe = this.#client.subscribe((state) => {
        this.#render();
        if (state.error) console.warn(`<notify-inbox>: ${state.error.message}`);
        // A page that sets a new function on each event must not loop.
        const text = JSON.stringify([state, state.error?.message]);
        if (this.#reloading || text === this.#reported) return;
        this.#reported = text;
        this.#emit("notify-change", state);
      });
    }
    this.#render();
  }

  /** @param {GetUrl} getUrl */
  #newClient(getUrl) {
    try {
      return new InboxClient({ getUrl, pageSize: Number(this.getAttribute("page-size") ?? 20) });
    } catch (error) {
      if (!(error instanceof RangeError)) throw error;
      console.warn("<notify-inbox>: page-size must be a whole number from 1 to 100");
      return new InboxClient({ getUrl });
    }
  }

  /**
   * @param {string} type
   * @param {InboxState | InboxItem} detail
   */
  #emit(type, detail) {
    return this.dispatchEvent(new CustomEvent(type, { detail, bubbles: true, composed: true, cancelable: true }));
  }

  /** @param {(client: InboxClient) => Promise<void>} action */
  async #change(action) {
    if (!this.#client) return;
    try {
      await action(this.#client);
      this.#failedChange = undefined;
    } catch {
      this.#failedChange = () => this.#change(action);
    }
    this.#render();
  }

  #toggled() {
    this.#bell.ariaExpanded = `${this.open}`;
    this.#place();
    if (!this.open) this.#failedChange = undefined;
    else if (!this.#panel.contains(this.#root.activeElement)) this.#panel.focus({ preventScroll: true });
  }

  // Puts the panel below the bell, or above or beside it if there is no room.
  #place() {
    if (!this.open) return;
    const bell = this.#bell.getBoundingClientRect();
    const { clientWidth } = document.documentElement;
    const width = this.#panel.offsetWidth;
    const below = innerHeight - bell.bottom;
    const beside = Math.max(bell.top, below) < MIN_ROOM;
    const up = !beside && (bell.top > 2 * below || below < MIN_ROOM);
    const shift = beside ? bell.width + GAP : 0;
    const left = bell.left + bell.right > clientWidth ? bell.right - width - shift : bell.left + shift;
    const place = {
      left: Math.max(GAP, Math.min(left, clientWidth - width - GAP)),
      top: up ? null : (beside ? 0 : bell.bottom) + GAP,
      bottom: up ? innerHeight - bell.top + GAP : null,
      room: (beside ? innerHeight : up ? bell.top : below) - 2 * GAP,
    };
    for (const [name, value] of Object.entries(place)) {
      this.#panel.style.setProperty(`--${name}`, value === null ? "auto" : `${value}px`);
    }
  }

  /**
   * The arrow keys move from item to item.
   * @param {KeyboardEvent} event
   */
  #step(event) {
    const direction = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (!direction) return;
    const rows = [...this.#list.children];
    const next = rows[rows.findIndex((row) => row.contains(this.#root.activeElement)) + direction];
    if (focusWithin(next)) event.preventDefault();
  }

  #language() {
    /** @type {Element | undefined} */
    let from = this;
    while (from && !from.closest("[lang]")) from = /** @type {ShadowRoot} */ (from.getRootNode()).host;
    try {
      return Intl.getCanonicalLocales(from?.closest("[lang]")?.getAttribute("lang")?.replace("_", "-"))[0];
    } catch {
      return undefined;
    }
  }

  #render() {
    if (!this.#connected) return;
    const texts = this.#texts;
    const language = this.#language();
    const { items = [], unread = 0, view = "all", loading = this.#getUrl !== null, hasMore, error } = this.#client?.state ?? {};
    const focused = this.#root.activeElement;
    const position = [...this.#list.children].findIndex((row) => row.contains(focused));

    const inline = this.hasAttribute("inline");
    this.#bell.hidden = inline;
    if (inline === !!this.#panel.popover) this.#panel.popover = inline ? null : "auto";
    this.#panel.role = inline ? "group" : "dialog";
    // A page that declares no color scheme gets the system's.
    const declared = getComputedStyle(this).colorScheme !== "normal" || document.querySelector("meta[name=color-scheme]");
    this.#panel.classList.toggle("system", !declared);

    const number = (/** @type {number} */ count) => count.toLocaleString(language);
    const { unreadCount } = texts;
    const counted = typeof unreadCount === "function" ? unreadCount(unread) : unreadCount.replace("{count}", number(unread));
    this.#bell.ariaLabel = unread ? `${texts.title}, ${counted}` : texts.title;
    write(this.#announcement, unread ? this.#bell.ariaLabel : "");
    write(this.#badge, unread > 99 ? `${number(99)}+` : number(unread));
    this.#badge.hidden = !unread;
    write(this.#heading, (this.#panel.ariaLabel = texts.title));
    write(this.#markAll, texts.markAllRead);
    this.#markAll.ariaDisabled = `${!unread}`;
    this.#tabs.forEach((tab, index) => {
      write(tab, texts[VIEWS[index]]);
      tab.ariaPressed = `${VIEWS[index] === view}`;
      tab.part.toggle("selected", VIEWS[index] === view);
    });
    this.#content.ariaLabel = texts[view];
    this.#error.hidden = !error && !this.#failedChange;
    write(this.#problem, this.#failedChange ? texts.changeFailed : error ? texts.loadFailed : "");
    write(this.#retry, texts.retry);
    const none = { all: texts.empty, unread: texts.emptyUnread, archived: texts.emptyArchived }[view];
    write(this.#emptyText, loading ? texts.loading : none);
    this.#empty.hidden = !!(items.length || error);
    this.#content.hidden = !!error && !items.length;
    write(this.#more, texts.more);
    this.#more.hidden = !hasMore;
    const preferences = this.getAttribute("preferences-url");
    write(this.#preferences, texts.preferences);
    this.#preferences.hidden = !isSafe(preferences);
    if (this.#preferences.hidden) this.#preferences.removeAttribute("href");
    else this.#preferences.href = `${preferences}`;

    // Rows are kept and never moved, so that focus, selection and scroll position survive an update.
    const before = this.#rows;
    const shown = this.#list.children.length;
    this.#rows = new Map();
    for (const item of items) {
      const key = `${item.at} ${item.id}`;
      this.#rows.set(key, before.get(key) ?? this.#row(item));
      this.#rows.get(key)?.update(item, language);
    }
    for (const [key, { element, sizes }] of before) {
      if (this.#rows.has(key)) continue;
      sizes.disconnect();
      element.remove();
    }
    [...this.#rows.values()].forEach(({ element }, index) => {
      const there = this.#list.children[index];
      if (there !== element) this.#list.insertBefore(element, there ?? null);
    });

    if (focused && (!focused.isConnected || focused.closest("[hidden]"))) {
      const rows = this.#list.children;
      const near = focused === this.#more ? rows[shown] : rows[Math.min(position, rows.length - 1)];
      if (!focusWithin(near)) this.#panel.focus();
    }
  }

  /**
   * @param {InboxItem} item
   * @returns {Row}
   */
  #row(item) {
    const linked = isSafe(item.link);
    const first = make(linked ? "a" : "p", item.title ? "title" : "body", item.title || item.body);
    const lines = item.title ? [first, make("p", "body", item.body)] : [first];
    for (const line of lines) line.dir = "auto";
    first.id = `item-${++rowCount}`;
    const at = new Date(item.at);
    const time = make("time", "time");
    time.dateTime = at.toISOString();
    const dot = make("span", "dot");
    dot.role = "img";
    const read = make("button", "mark-read", icon("check"));
    const archive = make("button", "archive", icon("archive"));
    const unarchive = make("button", "unarchive", icon("unarchive"));
    const expand = make("button", "expand action");
    expand.hidden = true;
    // Only the layout knows whether a text is cut off.
    const sizes = new ResizeObserver(() => requestAnimationFrame(() => {
      expand.hidden = !lines.some((line) => line.scrollHeight > line.clientHeight + 4);
    }));
    for (const line of lines) sizes.observe(line);
    expand.onclick = () => {
      element.classList.remove("short");
      expand.hidden = true;
      if (!focusWithin(element)) this.#content.focus();
    };
    for (const button of [expand, read, archive, unarchive]) button.setAttribute("aria-describedby", first.id);
    const markRead = () => item.read_at || this.#change((client) => client.markRead(item.id));
    read.onclick = markRead;
    archive.onclick = () => this.#change((client) => client.archive(item.id));
    unarchive.onclick = () => this.#change((client) => client.unarchive(item.id));
    if (linked) {
      first.setAttribute("href", `${item.link}`);
      first.onauxclick = (event) => void (event.button === 1 && markRead());
      first.onclick = (event) => {
        markRead();
        // With a modifier key, the browser opens the link elsewhere.
        if (event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
        if (!this.#emit("notify-open", item)) event.preventDefault();
        this.open = false;
      };
    }
    const element = make("li", "item short", dot, make("div", "text", ...lines, expand, time), make("div", "buttons", read, archive, unarchive));
    return {
      element,
      sizes,
      update: (current, language) => {
        item = current;
        element.classList.toggle("unread", !item.read_at);
        element.part.toggle("unread", !item.read_at);
        write(expand, this.#texts.more);
        dot.hidden = read.hidden = !!item.read_at;
        archive.hidden = !!item.archived_at;
        unarchive.hidden = !item.archived_at;
        unarchive.title = unarchive.ariaLabel = this.#texts.unarchive;
        dot.ariaLabel = this.#texts.unread;
        read.title = read.ariaLabel = this.#texts.markRead;
        archive.title = archive.ariaLabel = this.#texts.archive;
        write(time, ago(at, language));
        time.title = at.toLocaleString(language);
      },
    };
  }
}

/** @param {Element | undefined} row */
function focusWithin(row) {
  const target = /** @type {HTMLElement | null | undefined} */ (row?.querySelector("a, button:not([hidden])"));
  target?.focus();
  return !!target;
}

/** @param {string} path A route of the application that responds with the inbox URL as text. */
async function fetchUrl(path) {
  const response = await fetch(path, { cache: "no-store" });
  if (!response.ok) throw new Error(`${path} responded with HTTP ${response.status}`);
  return response.text();
}

if (globalThis.customElements && !customElements.get("notify-inbox")) {
  customElements.define("notify-inbox", NotifyInbox);
}
