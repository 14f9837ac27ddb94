// Shared by all pages: API access, element builders and number formatting.

import { showError } from "./dialog.js";

/** Creates an element. Attributes that start with "on" are listeners. Strings become text, never markup. */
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

/** Identifies a control by its text and the start of its row. Its position is not used, because another row's
 * button may move there. */
const identity = (control) => [control.tagName, control.firstChild?.textContent, control.getAttribute("href"),
  control.closest("tr, li, .row")?.firstChild.textContent, control.closest("details")?.dataset.pid].join("\n");

/** Replaces an element's children. Preserves the focus, the sections' scroll positions and the buttons' error
 * messages. */
export function fill(place, ...children) {
  const focused = place.contains(document.activeElement) && document.activeElement;
  const wanted = focused && identity(focused);
  const alerts = () => [...place.querySelectorAll("span > button + [role=alert]")];
  const failures = new Map(alerts().filter((told) => told.textContent).map((told) => [identity(told.previousSibling), told.textContent]));
  const scrolled = [...place.querySelectorAll("section, .cluster > *")].map((section) => section.scrollLeft);
  place.replaceChildren(...children.flat().filter((child) => child != null && child !== false));
  place.querySelectorAll("section, .cluster > *").forEach((section, at) => { if (scrolled[at]) section.scrollLeft = scrolled[at]; });
  if (failures.size) for (const told of alerts()) told.textContent = failures.get(identity(told.previousSibling)) ?? "";
  if (!focused) return;
  const same = focused.isConnected ? focused : [...place.querySelectorAll("a, button, summary")].find((control) => identity(control) === wanted);
  same?.focus({ preventScroll: true });
}

/** Leaves the advice for Rust programs out of a node's message. */
export const withoutRust = (message) => message.replaceAll(/ \(in Rust, [^)]*\)/g, "").replaceAll(/`\w+::\w+` \((?:command|flag): ([^)]*)\)/g, "$1")
  .replaceAll("`Node::place_table`", "T.PLACE");

export class Refused extends Error {
  constructor(status, failure) {
    super(withoutRust(failure.message ?? `the node returned status ${status}`));
    this.status = status;
    this.word = failure.error ?? "";
  }
}

/** Calls the node's API: a POST if `body` is given, otherwise a GET. */
export async function ask(path, body) {
  const headers = { "x-mnemon-console": "1" };
  const options = { headers, credentials: "same-origin" };
  // The node starts every response within ten seconds, so a longer silence means that it is down.
  if (body === undefined) options.signal = AbortSignal.timeout(15_000);
  if (body !== undefined) {
    headers["content-type"] = body instanceof Blob ? body.type : "application/json";
    Object.assign(options, { method: "POST", body: body instanceof Blob ? body : JSON.stringify(body) });
  }
  const unanswered = () => { throw new Error(`This node does not reply.${body === undefined ? "" : " The action may or may not have been performed."}`); };
  const response = await fetch(`/api/v1/${path}`, options).catch(unanswered);
  const answer = await response.json().catch(response.ok ? unanswered : () => ({}));
  if (body !== undefined) {
    // The page is waiting on the stream that is closed here. Wake it so that it opens a new one.
    if (answers.size) waiter?.wake();
    forget();
  }
  session.lab = response.headers.has("x-mnemon-lab");
  if (!response.ok) throw new Refused(response.status, answer);
  return answer;
}

/** The latest response that the node has pushed for each followed path. */
const answers = new Map();
const followed = new Set();
let source, opened = "", waiter;

/** This response changes whenever the node checks the followed paths, so it proves that the others are current. */
const PULSE = "status";
/** A stream that is silent for this long is replaced. */
const SILENCE_MS = 2500;

/** Like `ask`, for live data: the node pushes updates when the response changes. */
export async function watch(path) {
  followed.add(path);
  if (answers.has(path)) return answers.get(path);
  return ask(path);
}

function hear({ data }) {
  const { path, status, body } = JSON.parse(data);
  if (path === PULSE && status < 400) return waiter?.confirm();
  // After an error, the next `watch` requests the path directly and gets the reason.
  if (status < 400) answers.set(path, body); else answers.delete(path);
  waiter?.wake();
}

/** Discards the pushed responses, after navigation or a change. */
export function forget() {
  answers.clear();
  source?.close();
  opened = "";
}

/** Waits until a followed path changes. If the node pushes nothing or no path is followed, waits `longest`
 * milliseconds. Meanwhile it calls `onUnchanged` whenever the node confirms the responses. */
export function news(longest, onUnchanged) {
  if (document.hidden) {
    // Close the stream while the page is hidden, to spare the node the work.
    forget();
    return new Promise((go) => document.addEventListener("visibilitychange", go, { once: true }));
  }
  const wanted = (followed.size ? [...followed, PULSE] : []).map((path) => `path=${encodeURIComponent(path)}`).join("&");
  followed.clear();
  if (wanted !== opened || source?.readyState === EventSource.CLOSED) {
    forget();
    opened = wanted;
    source = wanted ? new EventSource(`/api/v1/live?${wanted}`) : undefined;
    // The stream reconnects automatically, and the page polls until then. If it never delivered anything,
    // keep the normal polling interval.
    source?.addEventListener("error", () => { if (answers.size) waiter?.wake(); answers.clear(); });
    source?.addEventListener("message", hear);
  }
  waiter?.end();
  return new Promise((go) => {
    let silence;
    const listen = () => {
      clearTimeout(silence);
      if (answers.size) silence = setTimeout(() => { forget(); end(); }, SILENCE_MS);
    };
    const end = () => {
      for (const timer of [silence, deadline]) clearTimeout(timer);
      if (waiter?.end === end) waiter = undefined;
      go();
    };
    const deadline = setTimeout(end, answers.size ? 15_000 : longest);
    // The delay batches updates that arrive together.
    waiter = { end, wake: () => setTimeout(end, 50), confirm: () => { listen(); onUnchanged(); } };
    listen();
  });
}

const ROLES = ["viewer", "operator", "admin"];

/** The current session. `user` is empty until the node reports it. The node enforces roles regardless of what
 * is shown here. */
export const session = { user: "", role: "viewer", protected: false, lab: false };

/** Whether the user has at least this role. */
export const may = (role) => ROLES.indexOf(session.role) >= ROLES.indexOf(role);

/** Runs a Redis command. */
export async function command(words, database = 0) {
  if (words.some((word) => typeof word === "object")) throw new Error("This value is binary; use mnemon shell.");
  return (await ask("command", { database, words: words.map(String) })).answer;
}

/** Converts a command's map reply to an object. */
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

/** A table. Each column is [title, cell renderer, whether it is numeric]. */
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

/** A button that is disabled while its action runs, and shows any error next to itself. */
export function button(text, work, attributes = {}) {
  const told = el("span", { class: "bad", role: "alert" });
  const made = el("button", {
    type: "button", ...attributes,
    onclick: async () => {
      made.disabled = true;
      told.textContent = "";
      try { await work(); } catch (failed) {
        told.textContent = ` ${failed.message}`;
        // The page may have been redrawn during the action.
        if (!made.isConnected) showError(failed.message);
      }
      made.disabled = false;
    },
  }, text);
  return el("span", {}, made, told);
}

/** Shows in `place` for how long a promise has been pending, and returns its result. */
export async function progress(place, what, pending) {
  const [began, note] = [Date.now(), el("span", { class: "dim", role: "status" })];
  const timer = setInterval(() => fill(note, el("progress"), ` ${what}, ${seconds((Date.now() - began) / 1000)}`), 500);
  fill(place, note);
  try {
    return await pending;
  } finally {
    clearInterval(timer);
    note.remove();
  }
}

/** A value as text that can be written back. */
export const text = (value) => (typeof value === "string" ? value : JSON.stringify(value));
