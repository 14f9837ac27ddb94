// What all pages use: the API, elements, and numbers for people.

/** An element; attributes that begin with "on" are listeners. Texts become text, never markup. */
export function el(tag, attributes, ...children) {
  const made = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (name.startsWith("on")) made.addEventListener(name.slice(2), value);
    else if (value === true) made.setAttribute(name, "");
    else if (value !== false && value != null) made.setAttribute(name, value);
  }
  made.append(...children.flat().filter((child) => child != null && child !== false));
  return made;
}

/** What tells a control from the others: its text, and the first words of its row. Not its place, which another row's button may take. */
const identity = (control) => [control.tagName, control.firstChild?.textContent, control.getAttribute("href"),
  control.closest("tr, li, .row")?.firstChild.textContent, control.closest("details")?.dataset.pid].join("\n");

/** Puts these in the place of what an element shows. What stays: the focus, how far sections are scrolled, and why a button has failed. */
export function fill(place, ...children) {
  const focused = place.contains(document.activeElement) && document.activeElement;
  const wanted = focused && identity(focused);
  const alerts = () => [...place.querySelectorAll("span > button + [role=alert]")];
  const failures = new Map(alerts().filter((told) => told.textContent).map((told) => [identity(told.previousSibling), told.textContent]));
  const scrolled = [...place.querySelectorAll("section")].map((section) => section.scrollLeft);
  place.replaceChildren(...children.flat().filter((child) => child != null && child !== false));
  place.querySelectorAll("section").forEach((section, at) => { if (scrolled[at]) section.scrollLeft = scrolled[at]; });
  if (failures.size) for (const told of alerts()) told.textContent = failures.get(identity(told.previousSibling)) ?? "";
  if (!focused) return;
  const same = focused.isConnected ? focused : [...place.querySelectorAll("a, button, summary")].find((control) => identity(control) === wanted);
  same?.focus({ preventScroll: true });
}

export class Refused extends Error {
  constructor(status, failure) {
    super(failure.message ?? `the node answers ${status}`);
    this.status = status;
    this.word = failure.error ?? "";
  }
}

/** Asks the node. `body`: what to change; without it something is shown. */
export async function ask(path, body) {
  const headers = { "x-mnemon-console": "1" };
  const options = { headers, credentials: "same-origin" };
  // The node begins every answer within ten seconds. One that is silent is gone.
  if (body === undefined) options.signal = AbortSignal.timeout(15_000);
  if (body !== undefined) {
    headers["content-type"] = "application/json";
    Object.assign(options, { method: "POST", body: JSON.stringify(body) });
  }
  const response = await fetch(`/api/v1/${path}`, options);
  const answer = await response.json().catch(() => ({}));
  if (body !== undefined) {
    // The page waits for news from the stream that is closed here, and has to open another.
    if (answers.size) wake();
    forget();
  }
  session.lab = response.headers.has("x-mnemon-lab");
  if (!response.ok) throw new Refused(response.status, answer);
  return answer;
}

/** What the node sends by itself whenever it changes: an answer for each path that the page follows. */
const answers = new Map();
const followed = new Set();
let source, opened = "", wake = () => {};

/** The same as `ask` for what is shown live: the node tells when it has changed. */
export async function watch(path) {
  followed.add(path);
  if (answers.has(path)) return answers.get(path);
  return ask(path);
}

function hear({ data }) {
  const { path, status, body } = JSON.parse(data);
  // What is refused is asked for, which says why.
  if (status < 400) answers.set(path, body); else answers.delete(path);
  wake();
}

/** Forgets what was sent: another page is shown, or something was changed. */
export function forget() {
  answers.clear();
  source?.close();
  opened = "";
}

/** Waits until something has changed that the page follows; where the node does not tell, or nothing is followed, so many milliseconds. */
export function news(longest) {
  if (document.hidden) {
    // Nobody looks, and the node has no work with it.
    forget();
    return new Promise((go) => document.addEventListener("visibilitychange", go, { once: true }));
  }
  const wanted = [...followed].map((path) => `path=${encodeURIComponent(path)}`).join("&");
  followed.clear();
  if (wanted !== opened || source?.readyState === EventSource.CLOSED) {
    forget();
    opened = wanted;
    source = wanted ? new EventSource(`/api/v1/live?${wanted}`) : undefined;
    // It comes back by itself; meanwhile the page asks. Where it never came, the page does so no sooner than without it.
    source?.addEventListener("error", () => { if (answers.size) wake(); answers.clear(); });
    source?.addEventListener("message", hear);
  }
  return new Promise((go) => {
    // Answers that change together are shown together.
    wake = () => setTimeout(go, 50);
    setTimeout(go, answers.size ? 15_000 : longest);
  });
}

const ROLES = ["viewer", "operator", "admin"];

/** Who is logged in; no user until the node has told. The node refuses what a role does not allow, whatever is shown here. */
export const session = { user: "", role: "viewer", protected: false, lab: false };

/** Whether the user has at least this role. */
export const may = (role) => ROLES.indexOf(session.role) >= ROLES.indexOf(role);

/** Runs a command as Redis clients send it. */
export async function command(words, database = 0) {
  if (words.some((word) => typeof word === "object")) throw new Error("This is no text; use mnemon shell.");
  return (await ask("command", { database, words: words.map(String) })).answer;
}

/** The pairs of a map that a command has answered. */
export const pairs = (answer) => Object.fromEntries(answer ?? []);

export function bytes(count) {
  if (count == null) return "–";
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let place = 0;
  while (count >= 1024 && place < units.length - 1) [count, place] = [count / 1024, place + 1];
  return `${place ? count.toFixed(1) : count} ${units[place]}`;
}

export const number = (count) => (count == null ? "–" : Math.round(count).toLocaleString("en"));

export function seconds(time) {
  if (time == null) return "–";
  const parts = [[86400, "d"], [3600, "h"], [60, "m"], [1, "s"]];
  const first = parts.findIndex(([size]) => time >= size);
  if (first < 0) return "0 s";
  const shown = parts.slice(first, first + 2).map(([size, unit], place) => {
    const count = Math.floor(place ? (time % parts[first][0]) / size : time / size);
    return place && !count ? "" : `${count} ${unit}`;
  });
  return shown.join(" ").trim();
}

/** A table; columns are [title, how a row shows it, whether it is a number]. */
export function table(columns, rows, empty) {
  if (!rows.length) return el("p", { class: "dim" }, empty);
  const head = columns.map(([title, , isNumber]) => el("th", { class: isNumber && "number", scope: "col" }, title));
  const row = (of) => el("tr", {}, columns.map(([, show, isNumber]) => {
    const shown = show(of);
    return el("td", { class: isNumber && "number" }, shown || shown === 0 ? shown : "");
  }));
  return el("table", {}, el("thead", {}, el("tr", {}, head)), el("tbody", {}, rows.map(row)));
}

export const facts = (list) =>
  el("dl", {}, list.filter(([, fact]) => fact != null && fact !== "" && fact !== false).flatMap(([name, fact]) => [el("dt", {}, name), el("dd", {}, fact)]));

/** A button that does something once at a time, and says what went wrong beside itself. */
export function button(text, work, attributes = {}) {
  const told = el("span", { class: "bad", role: "alert" });
  const made = el("button", {
    type: "button", ...attributes,
    onclick: async () => {
      made.disabled = true;
      told.textContent = "";
      try { await work(); } catch (failed) {
        told.textContent = ` ${failed.message}`;
        // The page may have been drawn anew meanwhile.
        if (!made.isConnected) alert(failed.message);
      }
      made.disabled = false;
    },
  }, text);
  return el("span", {}, made, told);
}

/** A value as text that can be written back. */
export const text = (value) => (typeof value === "string" ? value : JSON.stringify(value));
