// The editor on a template's page. The draft lives only here, and every request carries all of it.

const HINT = "Your changes are a draft, which exists only on this page.";
const PAUSE_MS = 200;
// The API follows an edit of the files within a second.
const FOLLOWED_MS = 1200;
const root = document.getElementById("draft");
const [status, fields, previews] = ["status", "values", "previews"].map((id) => document.getElementById(`draft-${id}`));
const originals = JSON.parse(root.dataset.originals);
const files = new Map([...root.querySelectorAll("[data-file]")].map((box) => [box.dataset.file, box]));
// Only what somebody has typed; the other variables follow their samples.
const values = new Map();
let language = root.dataset.language;

function element(tag, properties = {}, ...children) {
  const made = Object.assign(document.createElement(tag), properties);
  made.append(...children);
  return made;
}
const area = (box) => box.querySelector("textarea");
const lines = (box) => box.querySelector(".source > div");
const textOf = (content) => content.replace(/^\ufeff/, "").replace(/\r\n?/g, "\n");
const texts = () => Object.fromEntries([...files].map(([name, box]) => [name, area(box).value]));
const isChanged = (box) => area(box).value !== textOf(originals[box.dataset.file]);
const capital = (text) => text.replace(/^[a-z]+ /, (word) => word[0].toUpperCase() + word.slice(1));

// Returns the server's JSON. Any other outcome becomes a problem, and leaves the draft as it is.
async function post(action, more = {}) {
  let text;
  try {
    const response = await fetch(`${root.dataset.path}/${action}`, {
      method: "POST",
      headers: { "Content-Type": "application/json" },
      body: JSON.stringify({ texts: texts(), values: Object.fromEntries(values), language, ...more }),
      redirect: "manual",
      signal: AbortSignal.timeout(120000),
    });
    if (response.status === 413) text = "The draft is too large.";
    else if (response.type === "opaqueredirect") text = "Your session has ended. Log in from another tab, and try again.";
    else if (response.headers.get("Content-Type") === "application/json") return await response.json();
    else text = new DOMParser().parseFromString(await response.text(), "text/html").querySelector("#content p").textContent;
  } catch {
    text = "The console does not respond. Your draft stays on this page.";
  }
  return { problems: [{ text }] };
}

// Files

function mirror(box) {
  const [copy, wanted] = [lines(box), area(box).value.split("\n")];
  while (copy.children.length > wanted.length) copy.lastChild.remove();
  const present = [...copy.children];
  wanted.forEach((text, n) => {
    const line = present[n] ?? copy.appendChild(element("span"));
    if (line.textContent !== text) line.textContent = text;
  });
  area(box).scrollTop = 0;
  box.classList.toggle("changed", isChanged(box));
}

function openFiles() {
  const folder = (name) => name.split("/").slice(0, -1).join().replaceAll("_", "-").toLowerCase();
  for (const [name, box] of files) {
    box.open = isChanged(box) || (folder(name) === language.toLowerCase() && !name.endsWith(".toml"));
  }
}

function goTo(box, line) {
  const before = area(box).value.split("\n").slice(0, Math.max(line - 1, 0));
  const start = before.reduce((length, text) => length + text.length + 1, 0);
  box.open = true;
  area(box).setSelectionRange(start, start);
  area(box).focus({ preventScroll: true });
  (lines(box).children[line - 1] ?? box).scrollIntoView({ block: "nearest" });
}

// Problems and results

function say(...parts) {
  status.className = "";
  status.removeAttribute("tabindex");
  const message = element("p", {}, ...parts);
  // A screen reader announces each change of the status.
  if (!message.isEqualNode(status.firstChild)) status.replaceChildren(message);
}

function showProblems(problems) {
  for (const each of root.querySelectorAll("[aria-invalid]")) each.ariaInvalid = null;
  for (const each of root.querySelectorAll(".wrong")) each.classList.remove("wrong");
  for (const each of root.querySelectorAll(".sources .error")) each.textContent = "";
  const listed = problems.map(({ text, file, line = 0, variable }) => {
    const box = files.get(file);
    const holder = box ?? document.getElementById(`value-${variable}`)?.parentElement;
    if (holder) {
      holder.querySelector("textarea, input").ariaInvalid = "true";
      holder.querySelector(".error").append(line ? `Line ${line}: ${text}\n` : `${capital(text)}\n`);
    }
    if (!file) return element("p", {}, capital(text));
    const place = line ? `${file}, line ${line}` : file;
    if (!box) return element("p", {}, `${place}: ${text}`);
    box.open = true;
    lines(box).children[line - 1]?.classList.add("wrong");
    const onclick = (event) => (event.preventDefault(), goTo(box, line));
    return element("p", {}, element("a", { href: "#draft", onclick }, place), `: ${text}`);
  });
  if (listed.length) {
    Object.assign(status, { className: "bad", tabIndex: 0 }).replaceChildren(...listed);
  } else if (status.className) {
    say(HINT);
  }
}

// Variables

function field({ name, type, required, sample }) {
  const id = `value-${name}`;
  const isLong = type === "text" || type === "list";
  const input = element(isLong ? "textarea" : "input", { id, name, value: values.get(name) ?? sample, dir: "auto", autocomplete: "off" });
  if (isLong) input.rows = 3;
  input.setAttribute("aria-describedby", `${id}-problem`);
  const kind = `${type === "list" ? "list, as JSON" : type}${required ? "" : ", optional"}`;
  const label = element("label", { htmlFor: id }, `${name} `, element("small", {}, `(${kind})`));
  return element("div", { className: "field" }, label, input, element("p", { className: "error", id: `${id}-problem` }));
}

let shownVariables;
function showVariables(variables) {
  if (JSON.stringify(variables) === shownVariables) return;
  shownVariables = JSON.stringify(variables);
  fields.replaceChildren(...variables.map(field));
  fields.parentElement.hidden = !variables.length;
}

// Previews

// Changes only what differs, so that the frame stays loaded and an open part stays open.
function update(old, fresh) {
  if (old.className === "frame" && fresh.className === "frame") return;
  const same = ["nodeName", "className", "ariaLabel"].every((key) => old[key] === fresh[key]);
  if (same && old.childNodes.length && old.childNodes.length === fresh.childNodes.length) {
    [...fresh.childNodes].forEach((child, n) => update(old.childNodes[n], child));
  } else if (!old.isEqualNode(fresh)) {
    old.replaceWith(fresh);
  }
}

// Each version gets a new frame, because navigating the old one would flicker and fill the history.
let frames = 0;
function showHtml(html) {
  const holder = previews.querySelector(".frame");
  if (!holder || holder.html === html) return;
  holder.html = html;
  holder.querySelector(".loading")?.remove();
  const frame = element("iframe", { className: "preview loading", name: `draft-${++frames}`, title: "The HTML part of the email" });
  frame.setAttribute("sandbox", "");
  holder.append(frame);
  frame.addEventListener("load", () => {
    while (frame.previousSibling) frame.previousSibling.remove();
    frame.classList.remove("loading");
  });
  const target = { method: "post", action: `${root.dataset.path}/frame`, target: frame.name, enctype: "text/plain", hidden: true };
  holder.form?.remove();
  holder.form = element("form", target, element("input", { type: "hidden", name: "html", value: html }));
  document.body.appendChild(holder.form).submit();
}

// One request at a time: what is typed meanwhile goes into the next one.
let timer, isRendering, isOutdated;
async function preview() {
  timer = clearTimeout(timer);
  isOutdated = true;
  if (isRendering) return;
  isRendering = true;
  while (isOutdated) {
    isOutdated = false;
    const answer = await post("preview");
    if (answer.variables) showVariables(answer.variables);
    showProblems(answer.problems);
    previews.classList.toggle("stale", !answer.previews);
    if (!answer.previews) continue;
    const fresh = [...new DOMParser().parseFromString(answer.previews, "text/html").body.children];
    if (fresh.length === previews.children.length) fresh.forEach((each, n) => update(previews.children[n], each));
    else previews.replaceChildren(...fresh);
    showHtml(answer.html);
  }
  isRendering = false;
}

// Keeps the preview of the file that somebody edits in view. On a narrow screen, a button leads there.
const jump = document.getElementById("draft-jump");
let channels = [];
let editedAt = null;
const currentPreview = () => [...previews.children].find((each) => channels.includes(each.dataset.channel));

root.querySelector(".sources").addEventListener("focusin", ({ target }) => {
  [editedAt, jump.textContent] = [null, "Preview"];
  channels = target.closest("[data-file]")?.dataset.channels.split(" ") ?? channels;
  const section = currentPreview();
  if (section) previews.scrollTop = section.offsetTop;
});

jump.addEventListener("click", () => {
  const back = editedAt;
  [editedAt, jump.textContent] = back === null ? [scrollY, "Edit"] : [null, "Preview"];
  if (back === null) (currentPreview() ?? previews.firstElementChild)?.scrollIntoView();
  else scrollTo(0, back);
});

// Actions

// Renews what the page says about the version in use.
async function showSaved() {
  const page = new DOMParser().parseFromString(await (await fetch(location.href)).text(), "text/html");
  if (!page.getElementById("draft")) return;
  if (!page.querySelector("[data-invalid]")) document.querySelector("[data-invalid]")?.remove();
  const inUse = page.querySelector(".in-use");
  if (inUse) document.querySelector(".in-use:not(:focus-within)")?.replaceWith(inUse);
}

let downloaded;
const actions = {
  async save() {
    const { saved, others, problems } = await post("save", { originals });
    if (problems) return problems;
    const theirs = Object.keys(others).filter((name) => others[name] !== originals[name] && !isChanged(files.get(name)));
    for (const name of theirs) area(files.get(name)).value = textOf((originals[name] = others[name]));
    Object.assign(originals, saved);
    files.forEach(mirror);
    if (theirs.length) preview();
    setTimeout(() => showSaved().catch(() => {}), FOLLOWED_MS);
    say(
      `Saved ${Object.keys(saved).join(", ")}.`,
      [...files.values()].some(isChanged) ? " What you have typed since is not saved yet." : "",
      theirs.length ? ` Somebody else has changed ${theirs.join(", ")}, which you now see.` : "",
    );
  },
  async patch() {
    const draft = JSON.stringify(texts());
    const { patch, problems } = await post("patch", { originals });
    if (problems) return problems;
    const download = `${root.dataset.name}.patch`;
    const href = URL.createObjectURL(new Blob([patch], { type: "text/x-diff" }));
    element("a", { href, download }).click();
    downloaded = draft;
    say("In the directory that has notify.toml, run ", element("code", {}, `git apply ${download}`));
  },
  async test() {
    const { status: href, problems } = await post("test", { channel: document.getElementById("draft-channel").value });
    if (problems) return problems;
    const link = (href, text) => element("a", { href, target: "_blank" }, text);
    say("The test was queued. See it in the ", link("/sandbox", "sandbox"), ", or see ", link(href, "its status"), ".");
  },
};

root.addEventListener("click", async ({ target }) => {
  if (!target.dataset.action || target.ariaDisabled) return;
  target.ariaDisabled = "true";
  // A preview that came later would take a refusal off the page.
  if (timer) preview();
  while (isRendering) await new Promise((resolve) => setTimeout(resolve, 20));
  showProblems((await actions[target.dataset.action]()) ?? []);
  target.ariaDisabled = null;
});

root.querySelector(".sources").addEventListener("input", ({ target }) => {
  const box = target.closest("[data-file]");
  if (box) mirror(box);
  else values.set(target.name, target.value);
  if (!status.className) say(HINT);
  clearTimeout(timer);
  timer = setTimeout(preview, PAUSE_MS);
});

// The test of the version in use would leave the page, and lose the draft.
document.addEventListener("submit", async (event) => {
  const form = event.target;
  if (!form.closest(".in-use")) return;
  event.preventDefault();
  let page;
  try {
    const response = await fetch(form.getAttribute("action"), { method: "POST", body: new URLSearchParams(new FormData(form)) });
    page = new DOMParser().parseFromString(await response.text(), "text/html");
  } catch {}
  const fresh = page?.querySelector(".in-use form");
  const failure = page?.querySelector("[role=alert] p, #content p")?.textContent ?? "The console does not respond.";
  const result = page?.querySelector("#content > .notice.info") ?? element("p", { className: "notice bad", role: "alert" }, failure);
  for (const link of result.querySelectorAll("a")) link.target = "_blank";
  form.querySelector(".notice")?.remove();
  (fresh ?? form).append(result);
  if (!fresh) return;
  form.replaceWith(fresh);
  (fresh.querySelector("[aria-invalid]") ?? fresh.querySelector("button")).focus();
});

// The languages' links would leave the page, and lose the draft.
const tabs = document.querySelectorAll("a[data-language]");
for (const tab of tabs) {
  tab.addEventListener("click", (event) => {
    event.preventDefault();
    language = tab.dataset.language;
    for (const each of tabs) each.ariaCurrent = each === tab ? "true" : null;
    for (const each of document.querySelectorAll("input[type=hidden][name=language]")) each.value = language;
    history.replaceState(null, "", tab.href);
    openFiles();
    preview();
  });
}

addEventListener("beforeunload", (event) => {
  if ([...files.values()].some(isChanged) && JSON.stringify(texts()) !== downloaded) event.preventDefault();
});

for (const [name, box] of files) {
  area(box).value = textOf(originals[name]);
  mirror(box);
}
say(HINT);
openFiles();
preview();
