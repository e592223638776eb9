// Follows an inbox's server-sent events, with one connection for all tabs.
//
// Over HTTP/1.1, a browser opens only six connections to a host. So the tab that holds a Web Lock
// reads the stream, and passes each event on through a BroadcastChannel.

// The server writes every 30 s, so a longer silence means that the connection is dead.
const SILENCE_MS = 75_000;
// A stream that ends sooner counts as a failure, and the next attempt waits longer.
const STEADY_MS = 2000;
const LONGEST_WAIT_MS = 30_000;
// For the inboxes of different people. Any further ones are polled.
const STREAMS_PER_BROWSER = 3;

/**
 * @param {number} ms
 * @param {AbortSignal} signal
 * @returns {Promise<void>}
 */
function pause(ms, signal) {
  return new Promise((resolve) => {
    const end = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, signal.aborted ? 0 : ms);
    signal.addEventListener("abort", end);
  });
}

/**
 * Names the server and the person of an inbox URL. It stays the same when the URL is renewed.
 * @param {string} url
 */
export const ownerOf = (url) => url.replace(/\.[^/]*\/inbox$/, "");

export class InboxEvents {
  #channel;
  #ended = new AbortController();
  #heardAt = -Infinity;
  #source;

  /**
   * @param {string} owner
   * @param {object} source
   * @param {(signal: AbortSignal) => Promise<Response>} source.connect
   * @param {() => void} source.onExpired
   * @param {() => void} source.onChanged
   */
  constructor(owner, source) {
    const name = `notify-inbox ${owner}`;
    this.#source = source;
    this.#channel = new BroadcastChannel(name);
    this.#channel.onmessage = ({ data }) => this.#hear(data);
    // Only secure pages have locks. The others poll.
    navigator.locks
      ?.request(name, { signal: this.#ended.signal }, () => this.#lead(new URL(owner).origin))
      .catch(() => {});
  }

  /** Whether a stream is open, in this tab or another. */
  get live() {
    return Date.now() - this.#heardAt < SILENCE_MS;
  }

  /** Tells the other tabs of a change, unless the stream will. */
  share() {
    if (!this.live) this.#channel.postMessage("edited");
  }

  close() {
    if (this.#ended.signal.aborted) return;
    this.#ended.abort();
    this.#channel.close();
  }

  /** @param {string} news "changed", "alive" or "lost" from the stream, or "edited" from a tab */
  #hear(news) {
    if (news !== "edited") this.#heardAt = news === "lost" ? -Infinity : Date.now();
    if (news === "changed" || news === "edited") this.#source.onChanged();
  }

  /** @param {string} news */
  #tell(news) {
    if (this.#ended.signal.aborted) return;
    this.#channel.postMessage(news);
    this.#hear(news);
  }

  /** @param {string} server */
  async #lead(server) {
    const { signal } = this.#ended;
    while (!signal.aborted) {
      for (let slot = 0; slot < STREAMS_PER_BROWSER; slot++) {
        const name = `notify-inbox stream ${slot} ${server}`;
        await navigator.locks.request(name, { ifAvailable: true }, (lock) => lock && this.#follow());
      }
      await pause(LONGEST_WAIT_MS, signal);
    }
  }

  async #follow() {
    const { signal } = this.#ended;
    for (let failures = 0; !signal.aborted; failures++) {
      const began = Date.now();
      const asked = await this.#read().catch(() => 0);
      if (this.live && Date.now() - began > STEADY_MS) failures = 0;
      this.#tell("lost");
      const backoff = Math.min(500 * 2 ** failures, LONGEST_WAIT_MS) * (0.5 + Math.random() / 2);
      await pause(Math.max(asked, backoff), signal);
    }
  }

  /** Reads one stream to its end. Returns the milliseconds that the server asks us to wait. */
  async #read() {
    const connection = new AbortController();
    const abort = () => connection.abort();
    this.#ended.signal.addEventListener("abort", abort);
    let watchdog = setTimeout(abort, SILENCE_MS);
    try {
      const response = await this.#source.connect(connection.signal);
      if (!response.ok || !response.body) return Number(response.headers.get("Retry-After")) * 1000 || 0;
      const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
      let wait = 0;
      let rest = "";
      for (let chunk; !(chunk = await reader.read()).done; ) {
        clearTimeout(watchdog);
        watchdog = setTimeout(abort, SILENCE_MS);
        const lines = (rest + chunk.value).split("\n");
        rest = lines.pop() ?? "";
        for (const line of lines) {
          if (line === "data: changed") this.#tell("changed");
          else if (line === "data: expired") this.#source.onExpired();
          else if (line.startsWith("retry:")) wait = Number(line.slice(6)) || 0;
          else if (line.startsWith(":")) this.#tell("alive");
        }
      }
      return wait;
    } finally {
      clearTimeout(watchdog);
      this.#ended.signal.removeEventListener("abort", abort);
      abort();
    }
  }
}
