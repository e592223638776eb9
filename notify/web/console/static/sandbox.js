// The sandbox viewer: shows messages as they arrive, and links an inbox's items to their status.

const viewer = document.getElementById("viewer");
const get = async (url) => {
  const response = await fetch(url, { signal: AbortSignal.timeout(30000) });
  if (!response.ok || response.redirected) throw new Error(response.statusText);
  return response.text();
};

async function update() {
  if ((await get("/sandbox/newest")) === viewer.dataset.newest) return;
  // The open message stays as it is, so it need not be one that the server still has.
  const chosen = new URL(location).searchParams.get("show");
  const address = new URL(location);
  address.searchParams.delete("show");
  const page = new DOMParser().parseFromString(await get(address), "text/html");
  viewer.dataset.newest = page.getElementById("viewer").dataset.newest;

  const [open, newest] = [document, page].map((each) => each.getElementById("message"));
  const inUse = open?.contains(document.activeElement) || open?.querySelector("details[open]");
  if (newest && !chosen && !inUse && newest.dataset.number !== open?.dataset.number) {
    open?.remove();
    viewer.append(newest);
  }
  const focused = document.activeElement.closest("#arrivals a")?.href;
  document.getElementById("arrivals").replaceWith(page.getElementById("arrivals"));
  const number = document.getElementById("message")?.dataset.number;
  for (const link of viewer.querySelectorAll("#arrivals a")) {
    link.ariaCurrent = new URL(link.href).searchParams.get("show") === number ? "true" : null;
    if (link.href === focused) link.focus({ preventScroll: true });
  }
}

async function tick() {
  if (!document.hidden) {
    document.getElementById("offline").hidden = await update().then(() => true, () => false);
  }
  setTimeout(tick, 700);
}

if (viewer) tick();

const statusOf = (item) => `/notifications/${encodeURIComponent(item.id)}`;

document.addEventListener("notify-change", ({ detail }) => {
  const rows = detail.items.map((item) => {
    const row = document.createElement("li");
    const link = Object.assign(document.createElement("a"), { href: statusOf(item), textContent: item.id });
    const about = Object.assign(document.createElement("small"), { textContent: item.title || item.body });
    row.append(link, about);
    return row;
  });
  document.getElementById("statuses").replaceChildren(...rows);
});

// A link that is only a path is for the application's site, and not for the console.
document.addEventListener("notify-open", (event) => {
  if (!URL.canParse(event.detail.link)) event.preventDefault();
});
