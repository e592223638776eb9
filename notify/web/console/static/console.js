// Ignores double clicks, copies ids, and keeps the pages that ask for it up to date. Every page works without this script.

// The second click of a double click may hit the next page, where Resume has replaced Pause.
addEventListener("click", (event) => {
  if (event.detail < 2 || !event.target.closest("button")) return;
  event.preventDefault();
  event.stopPropagation();
}, { capture: true });

document.addEventListener("click", async ({ target }) => {
  if (!target.matches(".copy")) return;
  const id = target.previousElementSibling;
  try {
    await navigator.clipboard.writeText(id.textContent);
  } catch {
    // Without HTTPS or a permission, the user has to copy it.
    return getSelection().selectAllChildren(id);
  }
  document.getElementById("copied").textContent = `Copied ${id.textContent}`;
  target.classList.add("done");
  setTimeout(() => target.classList.remove("done"), 2000);
});

const control = document.getElementById("refresh");
const content = document.getElementById("content");

if (control) {
  const [status, button] = control.children;
  const interval = control.dataset.seconds * 1000;
  const live = `Updates every ${control.dataset.seconds} s`;
  let paused = false;
  let typed = false;

  // A screen reader announces each change of the status, so an equal text is not set again.
  const say = (text) => {
    if (status.textContent !== text) status.textContent = text;
  };
  const inUse = () =>
    typed ||
    content.contains(document.activeElement) ||
    content.querySelector("details[open], :active") ||
    !getSelection().isCollapsed;

  const update = async () => {
    if (inUse()) return say("Not updated while you are using this page");
    const response = await fetch(location.href, { signal: AbortSignal.timeout(30000) });
    if (!response.ok || response.redirected) throw new Error(response.statusText);
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    if (paused || inUse()) return;
    const scrolled = [...content.querySelectorAll(".table")].map((table) => table.scrollLeft);
    content.replaceChildren(...page.getElementById("content").childNodes);
    content.querySelectorAll(".table").forEach((table, n) => (table.scrollLeft = scrolled[n]));
    document.querySelector("h1").replaceWith(page.querySelector("h1"));
    document.title = page.title;
    control.hidden = !page.getElementById("refresh");
    say(live);
  };

  const tick = async () => {
    if (!paused && !document.hidden) {
      await update().catch(() => say("Out of date: reload the page to see why"));
    }
    if (!control.hidden) setTimeout(tick, interval);
  };

  content.addEventListener("input", () => (typed = true));
  button.addEventListener("click", () => {
    paused = !paused;
    button.textContent = paused ? "Resume updates" : "Pause updates";
    say(paused ? "Updates are paused" : live);
  });
  say(live);
  control.hidden = false;
  setTimeout(tick, interval);
}
