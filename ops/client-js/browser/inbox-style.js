// The look of <notify-inbox>. Text has a contrast of at least 4.5 to 1 in both color schemes.

export const STYLE = `
:host { display: inline-block; vertical-align: middle; }
:host([inline]) { display: block; }
:host([hidden]), [hidden] { display: none !important; }
* { box-sizing: border-box; }
.bell, .panel {
  --accent: var(--notify-accent, light-dark(#3049bd, #9fb2ff));
  --background: var(--notify-background, light-dark(#fff, #191d27));
  --text: var(--notify-text, light-dark(#1a2130, #e6e9f0));
  --muted: var(--notify-muted, light-dark(#586274, #a0a9ba));
  --line: var(--notify-border, light-dark(#dfe3ea, #2d3443));
  font-family: var(--notify-font, system-ui, sans-serif);
}
button {
  margin: 0; padding: 0; border: 0; border-radius: .5em; background: none;
  color: inherit; font: inherit; cursor: pointer;
}
button:hover { background: color-mix(in srgb, currentColor 10%, transparent); }
:focus-visible { outline: 2px solid var(--accent); outline-offset: -2px; }
svg {
  display: block; width: 1.25em; height: 1.25em; margin: auto; fill: none;
  stroke: currentColor; stroke-width: 1.8; stroke-linecap: round; stroke-linejoin: round;
}
.unseen { position: absolute; width: 1px; height: 1px; overflow: hidden; clip-path: inset(50%); }

.bell {
  position: relative; display: block; width: 2.2em; height: 2.2em; border-radius: 50%;
  font-size: var(--notify-bell-size, 20px);
}
.bell:focus-visible { outline-color: currentColor; }
.badge {
  position: absolute; top: .15em; inset-inline-end: 0; min-width: 1.6em; padding: 0 .4em;
  border-radius: 1em; background: var(--notify-badge, #cf2338); color: var(--notify-badge-text, #fff);
  font-size: .575em; font-weight: 700; line-height: 1.6;
}

.panel {
  flex-direction: column; margin: 0; padding: 0; overflow: hidden;
  border: 1px solid var(--line); border-radius: var(--notify-radius, 12px);
  background: var(--background); color: var(--text); outline: 0;
  font-size: var(--notify-font-size, 14px); font-weight: 400; font-style: normal; line-height: 1.45;
  text-align: start; text-transform: none; letter-spacing: normal; white-space: normal;
  max-height: var(--notify-height, 38em);
}
.system { color-scheme: light dark; }
.panel:not([popover]), .panel:popover-open { display: flex; }
.panel[popover] {
  inset: var(--top, auto) auto var(--bottom, auto) var(--left, 0);
  width: min(var(--notify-width, 28em), 100% - 16px);
  max-height: min(var(--notify-height, 38em), var(--room, 100vh));
  box-shadow: 0 12px 32px #0000002b, 0 2px 6px #00000014;
}
.header {
  display: flex; flex-wrap: wrap; align-items: center; justify-content: space-between; gap: 0 1em;
  padding: .85em .65em .15em;
}
h2 { margin: 0; padding: 0 .45em; font-size: 1.15em; font-weight: 650; }
.action { padding: .4em .55em; color: var(--accent); font-weight: 550; }
.action[aria-disabled=true] { background: none; color: var(--muted); cursor: default; }
.tabs { display: flex; flex-wrap: wrap; padding: 0 .5em; border-bottom: 1px solid var(--line); }
.tab { position: relative; padding: .65em; border-radius: .5em .5em 0 0; color: var(--muted); font-weight: 550; }
.tab[aria-pressed=true] { color: var(--text); }
.tab[aria-pressed=true]::after {
  content: ""; position: absolute; inset: auto .65em -1px; border-bottom: 2px solid var(--accent);
}
.content { position: relative; overflow-y: auto; overscroll-behavior: contain; scrollbar-width: thin; }
ul { margin: 0; padding: 0; list-style: none; }
li {
  position: relative; display: flex; align-items: start; gap: .5em;
  padding-block: .85em; padding-inline: 2.1em .65em;
}
li + li, .more { border-top: 1px solid var(--line); }
.unread { background: var(--notify-unread, color-mix(in srgb, var(--accent) 6%, transparent)); }
li:has(a:hover) { background: color-mix(in srgb, var(--accent) 11%, transparent); }
.dot {
  position: absolute; top: 1.33em; inset-inline-start: .95em;
  border: .25em solid var(--accent); border-radius: 50%;
}
.text { flex: 1; min-width: 0; overflow: clip; overflow-wrap: anywhere; text-align: left; }
.text:dir(rtl) { text-align: right; }
.title, .body { display: block; margin: 0; color: inherit; text-decoration: none; text-align: inherit; }
.title { font-weight: 500; }
.unread .title { font-weight: 650; }
.body { white-space: pre-line; }
.title + .body { margin-top: .1em; color: var(--muted); }
.short :is(.title, .body) {
  display: -webkit-box; -webkit-box-orient: vertical; -webkit-line-clamp: 3; overflow: hidden;
}
.expand { position: relative; min-height: 24px; padding: .15em 0; }
li a::after { content: ""; position: absolute; inset: 0; }
li a:focus-visible { outline: 0; }
li a:focus-visible::after { outline: 2px solid var(--accent); outline-offset: -2px; }
time { display: block; margin-top: .3em; color: var(--muted); font-size: .86em; }
.buttons { position: relative; display: flex; margin-top: -.35em; color: var(--muted); }
.buttons button { width: 2.2em; height: 2.2em; }
.buttons button:hover { color: var(--text); }
.more { width: 100%; padding: .8em; border-radius: 0; }
.preferences { margin-top: auto; padding: .7em; border-top: 1px solid var(--line); text-align: center; text-decoration: none; }
.preferences:hover { text-decoration: underline; }
.empty { padding: 3em 1.5em; color: var(--muted); text-align: center; }
.empty svg { margin-bottom: .35em; font-size: 2em; stroke-width: 1.2; }
.error {
  display: flex; align-items: center; justify-content: space-between; gap: 1em;
  padding-block: .5em; padding-inline: 1.15em .65em; background: color-mix(in srgb, #cf2338 10%, transparent);
}
.error button { flex: none; }
@media (max-width: 480px) {
  .panel { font-size: var(--notify-font-size, 15px); }
  .panel[popover] { width: calc(100% - 16px); max-height: var(--room); }
}
@media (pointer: coarse) {
  .buttons button { width: 2.7em; height: 2.9em; }
  .buttons { margin-top: -.7em; }
}
@media (forced-colors: active) {
  .badge { outline: 1px solid; }
}
`;
