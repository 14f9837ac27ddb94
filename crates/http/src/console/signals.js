// @ts-check
// The latency, errors, hit rate and CPU wait of the nodes, from their metric histories.

import { ask } from "./page.js";

/** The nodes take a sample this often while their history is read. */
const SAMPLE_MS = 5000;
/** The CPU wait and the lookups are means over this time, because the nodes take their samples at different moments. */
const WINDOW_MS = 3 * SAMPLE_MS;
/** How long the first drawing of a page waits for the nodes. */
const FIRST_WAIT_MS = 1000;
const MEANS = ["hits", "misses", "cpu_wait"];
const SERIES = ["commands", "latency_p99", "errors", ...MEANS];

/**
 * @typedef {{commands?: ?number, latency_p99?: ?number, hits?: ?number, misses?: ?number, errors?: ?number, cpu_wait?: ?number}} Signals
 */

/** @type {(values: number[]) => number} */
const sum = (values) => values.reduce((total, value) => total + value, 0);

/** @type {(values: (?number | undefined)[]) => number[]} */
const known = (values) => values.filter((value) => value != null);

/**
 * @param {string} node
 * @returns {Promise<Signals>}
 */
async function read(node) {
  /** @type {{series: {name: string, values: (?number)[]}[]}} */
  const { series } = await ask(`metrics/history?node=${encodeURIComponent(node)}&from=-${WINDOW_MS}&series=${SERIES.join("&series=")}`);
  return Object.fromEntries(series.map(({ name, values }) => {
    const samples = known(values);
    return [name, MEANS.includes(name) && samples.length ? sum(samples) / samples.length : values.at(-1)];
  }));
}

/**
 * Returns a function that gives the latest signals of the named nodes. It renews them in the background, so a
 * silent node does not delay the page.
 * @returns {(nodes: string[]) => Promise<Map<string, Signals>>}
 */
export function signalReader() {
  /** @type {Map<string, Signals>} */
  const latest = new Map();
  /** @type {Map<string, number>} */
  const due = new Map();
  const renew = async (/** @type {string} */ node) => {
    due.set(node, Infinity);
    latest.set(node, await read(node).catch(() => ({})));
    due.set(node, Date.now() + SAMPLE_MS / 2);
  };
  return async (nodes) => {
    const isFirst = !due.size;
    const renewed = Promise.all(nodes.filter((node) => (due.get(node) ?? 0) <= Date.now()).map(renew));
    if (isFirst) await Promise.race([renewed, new Promise((go) => setTimeout(go, FIRST_WAIT_MS))]);
    return new Map(nodes.map((node) => [node, latest.get(node) ?? {}]));
  };
}

/**
 * The signals of a cluster. Percentiles cannot be added, so the latency is that of the slowest node.
 * @param {Signals[]} nodes
 * @returns {Signals & {hit_rate: ?number}}
 */
export function combined(nodes) {
  const total = (/** @type {number[]} */ values) => (values.length ? sum(values) : null);
  const latencies = known(nodes.map((node) => node.latency_p99));
  const [hits, misses] = [sum(known(nodes.map((node) => node.hits))), sum(known(nodes.map((node) => node.misses)))];
  return {
    commands: total(known(nodes.map((node) => node.commands))),
    latency_p99: latencies.length ? Math.max(...latencies) : null,
    errors: total(known(nodes.map((node) => node.errors))),
    hit_rate: hits + misses > 0 ? (100 * hits) / (hits + misses) : null,
  };
}
