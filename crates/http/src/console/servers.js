// @ts-check
// The waiting work and dead letters of the program's durable servers.

/** @import {Columns, Refresh} from "./types.js" */

import { confirmed } from "./dialog.js";
import { ask, button, el, fill, may, number, seconds, table } from "./page.js";

/**
 * @typedef {{messages: number, timers: number, effects: number, age_ms: number, dead_letters: number}} Backlog
 * @typedef {{name: string, backlog: ?Backlog}} ServerType
 * @typedef {{id: string, kind: string, key: string, timer: ?string, payload: string, time_ms: number, failures: number, error: ?string}} Work
 */

/** The node lists at most this many items of each kind. */
const LISTED_MAX = 100;

/** @type {Columns<ServerType>} */
const TYPES = [
  ["Servers", ({ name, backlog }) => [
    el("a", { href: `#/servers/${encodeURIComponent(name)}` }, name), !backlog && el("span", { class: "warn" }, " Its tables cannot be read."),
  ]],
  ["Messages", (of) => number(of.backlog?.messages), true], ["Due timers", (of) => number(of.backlog?.timers), true],
  ["Effects", (of) => number(of.backlog?.effects), true], ["Oldest", (of) => seconds(of.backlog && of.backlog.age_ms / 1000), true],
  ["Dead letters", (of) => el("span", { class: Boolean(of.backlog?.dead_letters) && "bad" }, number(of.backlog?.dead_letters)), true],
];

/** @type {(ms: number) => string} */
const time = (ms) => (Number.isNaN(new Date(ms).getTime()) ? "never" : new Date(ms).toLocaleString());

/**
 * @param {string} path The API's path of the type.
 * @param {boolean} isDead
 * @param {Refresh} refresh
 * @returns {Columns<Work>}
 */
function workColumns(path, isDead, refresh) {
  /** @type {(action: string, work: Work) => Promise<void>} */
  const change = async (action, { id }) => {
    const isChanged = await ask(`${path}/${action}`, { id, is_dead_letter: isDead });
    await refresh();
    if (!isChanged) throw new Error("Nothing was changed, because it is running or is no longer there.");
  };
  /** @type {(work: Work) => Promise<void>} */
  const discard = async (work) => {
    const question = `Discard this ${work.kind} of ${work.key}? It will never run. If it is a waiting schedule, that ends.`;
    if (await confirmed(question, "Discard")) await change("discard", work);
  };
  return [
    ["Key", (work) => el("code", {}, work.key)], ["Kind", (work) => [work.kind, work.timer].join(" ")],
    ["Content", (work) => el("code", {}, work.payload)], [isDead ? "Failed at" : "Next attempt", (work) => time(work.time_ms)],
    ["Error", (work) => (work.failures ? `${work.error} (attempt ${work.failures})` : work.error)],
    ["", (work) => may("operator") && [
      button(isDead ? "Retry" : "Run now", () => change("retry", work)), " ", may("admin") && button("Discard", () => discard(work)),
    ]],
  ];
}

/**
 * @param {HTMLElement} place
 * @param {string} name
 * @returns {Promise<Refresh>}
 */
async function oneType(place, name) {
  const [path, dead, waiting] = [`servers/${encodeURIComponent(name)}`, el("div"), el("div")];
  /** @type {(place: HTMLElement, work: Work[], isDead: boolean, empty: string) => void} */
  const show = (place, work, isDead, empty) => fill(place, table(workColumns(path, isDead, refresh), work, empty),
    work.length === LISTED_MAX && el("p", { class: "dim" }, `Only the first ${LISTED_MAX} are shown.`));
  const refresh = async () => {
    const work = await ask(path);
    show(dead, work.dead_letters, true, "There are no dead letters.");
    show(waiting, work.waiting, false, "Nothing is waiting.");
  };
  await refresh();
  fill(place, el("h1", {}, `Servers ${name}`), el("section", { class: "dead" }, el("h2", {}, "Dead letters"), dead),
    el("section", { class: "waiting" }, el("h2", {}, "Waiting work"), waiting));
  return refresh;
}

/**
 * @param {HTMLElement} place
 * @param {string[]} path
 * @returns {Promise<Refresh>}
 */
export async function servers(place, [name]) {
  if (name) return oneType(place, name);
  const list = el("section");
  const refresh = async () => fill(list, table(TYPES, (await ask("servers")).servers, "The program on this node has opened no durable servers."));
  await refresh();
  fill(place, el("h1", {}, "Durable servers"), list);
  return refresh;
}
