// @ts-check
// The slow operations and queries, hot keys, conflicts and big keys of all nodes.

/** @import {Columns, MissingNode, Refresh} from "./types.js" */

import { drawn, worded } from "./chart.js";
import { ask, button, bytes, el, fill, may, number, table, watch } from "./page.js";

/**
 * @typedef {{table: string, key: string, amount: number, nodes: string[]}} Key
 * @typedef {{node: string, time_ms: number, command: string, table: ?string, key: ?string, client: string, took_us: number,
 *   lock_us: number, leader_us: number, network_us: number, disk_us: number}} Slow
 * @typedef {{table: string, shape: string, plan: string, count: number, total_us: number, longest_us: number}} SlowQuery
 */

const CAUSES = ["execution", "lock", "leader", "network", "disk"];

/** @type {(us: number) => string} */
const duration = (us) => worded(us / 1e6, "seconds");

/** @type {(name: string) => HTMLElement} */
const tableLink = (name) => el("a", { href: `#/tables/${encodeURIComponent(name)}` }, name);

/** @type {(missing: MissingNode[]) => HTMLElement[]} */
export const omissions = (missing) => missing.map(({ node, cause }) => el("p", { class: "warn" }, `${node} is not included: ${cause}.`));

/**
 * An operation's time by cause, as a bar and in words.
 * @param {Slow} slow
 * @returns {(Element | string)[]}
 */
function breakdown({ took_us, lock_us, leader_us, network_us, disk_us }) {
  const times = [Math.max(0, took_us - lock_us - leader_us - network_us - disk_us), lock_us, leader_us, network_us, disk_us];
  const parts = times.map((us, cause) => ({ us, cause, share: us / (took_us || 1) })).filter(({ share }) => share >= 0.02).sort((a, b) => b.us - a.us);
  let end = 0;
  const bars = parts.map(({ share, cause }) => drawn("path", { class: `color-${cause}`, d: `M${end} 4H${(end += 100 * share)}` }));
  return [drawn("svg", { class: "bar", viewBox: "0 0 100 8", "aria-hidden": "true" }, ...bars),
    parts.map(({ us, cause }) => `${CAUSES[cause]} ${duration(us)}`).join(", ")];
}

/** @type {Columns<Slow>} */
const SLOW = [
  ["Time", (slow) => new Date(slow.time_ms).toLocaleTimeString()], ["Node", (slow) => slow.node],
  ["Command", (slow) => el("code", { title: `from ${slow.client}` }, `${slow.command} ${slow.key ?? ""}`)],
  ["Table", (slow) => slow.table && tableLink(slow.table)], ["Duration", (slow) => duration(slow.took_us), true], ["Spent on", breakdown],
];

/** @type {Columns<SlowQuery>} */
const QUERIES = [
  ["Table", (query) => tableLink(query.table)], ["Shape", (query) => el("code", {}, query.shape)],
  ["Plan", (query) => el("span", { class: query.plan.startsWith("full scan") && "warn" }, query.plan)], ["Count", (query) => number(query.count), true],
  ["Total", (query) => duration(query.total_us), true], ["Longest", (query) => duration(query.longest_us), true],
];

/** @type {(title: string, show: (amount: number) => string) => Columns<Key>} */
const keyColumns = (title, show) => [
  ["Key", (of) => el("code", {}, of.key)], ["Table", (of) => tableLink(of.table)], [title, (of) => show(of.amount), true], ["Nodes", (of) => of.nodes.join(", ")],
];

/** @returns {HTMLElement} */
function bigKeys() {
  const found = el("div");
  const scan = button("Find big keys", async () => {
    const { keys, scanned, skipped, missing } = await ask("big-keys");
    fill(found, omissions(missing), table(keyColumns("Size", bytes), keys, "There are no keys."),
      el("p", { class: skipped ? "warn" : "dim" }, `${number(scanned)} of ${number(scanned + skipped)} rows were examined, counting each copy.`));
  });
  return el("section", {}, el("h2", {}, "Big keys"), el("div", { class: "row" }, scan, el("span", { class: "dim" }, "Each node scans its rows for up to a second.")), found);
}

/**
 * @param {HTMLElement} place
 * @returns {Promise<Refresh>}
 */
export async function performance(place) {
  const [warnings, slow, queries, hot, contended] = [el("div"), ...[0, 1, 2, 3].map(() => el("div", { class: "output short" }))];
  const order = el("select", { "aria-label": "Order", onchange: () => refresh() },
    el("option", { value: "time_ms" }, "newest first"), el("option", { value: "took_us" }, "slowest first"));
  const refresh = async () => {
    const [report, by] = [await watch("performance"), /** @type {"time_ms" | "took_us"} */ (order.value)];
    fill(warnings, omissions(report.missing));
    fill(slow, table(SLOW, /** @type {Slow[]} */ (report.slow).toSorted((a, b) => b[by] - a[by]), "No command has exceeded slowlog_slower_than."));
    fill(queries, table(QUERIES, report.slow_queries ?? [], "No query has been slow."));
    fill(hot, table(keyColumns("Commands", (count) => `~${number(count)}`), report.hot_keys, "No key stands out."));
    fill(contended, table(keyColumns("Conflicts", number), report.conflicts, "No transaction has conflicted."));
  };
  await refresh();
  fill(place, el("h1", {}, "Performance"), warnings,
    el("section", { class: "slow" }, el("div", { class: "row" }, el("h2", { class: "wide" }, "Slow operations"), order), slow),
    el("section", { class: "queries stacked" }, el("h2", {}, "Slow queries by shape"), queries),
    el("div", { class: "columns" }, el("section", {}, el("h2", {}, "Hot keys in the last minute"), hot), el("section", {}, el("h2", {}, "Conflicts in the last minute"), contended)),
    may("operator") && bigKeys());
  return refresh;
}
