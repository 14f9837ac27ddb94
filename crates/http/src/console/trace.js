// @ts-check
// A live trace of the commands and transactions on all nodes.

/** @import {Columns, Refresh} from "./types.js" */

import { worded } from "./chart.js";
import { ask, el, fill, may, number, table } from "./page.js";
import { omissions } from "./performance.js";

/** @typedef {{node: string, time_ms: number, took_us: number, client: string, tables: string[], text: string, outcome: string}} Operation */

const SHOWN_MAX = 500;

/** @type {Columns<Operation>} */
const COLUMNS = [
  ["Time", (of) => new Date(of.time_ms).toLocaleTimeString()], ["Node", (of) => of.node], ["Client", (of) => of.client],
  ["Tables", (of) => of.tables.join(", ")], ["Operation", (of) => el("code", {}, of.text)],
  ["Duration", (of) => worded(of.took_us / 1e6, "seconds"), true], ["Result", (of) => el("span", { class: of.outcome === "ok" ? "dim" : "warn" }, of.outcome)],
];

/**
 * @param {HTMLElement} place
 * @returns {Refresh}
 */
export function trace(place) {
  const [text, name, node] = ["Text or client", "Table", "Node"].map((label) => el("input", { class: "wide", placeholder: label, "aria-label": label }));
  const slower = el("input", { type: "number", min: 0, step: "any", placeholder: "Slower than (ms)", "aria-label": "Slower than (ms)" });
  const [toggle, list, state] = [el("button", { class: "main" }, "Start"), el("div"), el("p", { class: "dim", role: "status" }, "Tracing slows the nodes down while it runs.")];
  /** @type {?{id: string, shown: Operation[], dropped: number}} */
  let running = null;

  const refresh = async () => {
    const own = running;
    if (!own) return;
    const filter = { text: text.value, table: name.value.trim(), node: node.value.trim(), slower_than_us: Math.max(0, Math.round(slower.value * 1000)) };
    const { events, dropped, missing } = await ask("trace", { id: own.id, ...filter });
    if (own !== running) return;
    [own.shown, own.dropped] = [[...events.reverse(), ...own.shown].slice(0, SHOWN_MAX), own.dropped + dropped];
    state.textContent = own.dropped ? `Running. ${number(own.dropped)} operations are omitted; narrow the filter.` : "Running.";
    fill(list, omissions(missing), table(COLUMNS, own.shown, "No operation has matched yet."));
  };
  const startOrStop = (/** @type {Event} */ event) => {
    event.preventDefault();
    running = running ? null : { id: String(Math.random()), shown: [], dropped: 0 };
    [toggle.textContent, state.textContent] = running ? ["Stop", ""] : ["Start", "Stopped."];
    refresh().catch((failed) => fill(state, failed.message));
  };
  fill(place, el("h1", {}, "Trace"), el("section", {},
    may("admin") ? [el("form", { onsubmit: startOrStop }, text, name, node, slower, toggle), state, list] : "Tracing requires the role admin."));
  return refresh;
}
