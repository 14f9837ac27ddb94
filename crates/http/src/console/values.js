// @ts-check
// The elements of a hash, list, set, sorted set or stream, page by page.

import { button, el, fill, number, table, text } from "./page.js";

const PAGE = 100;

/**
 * @typedef {(verb: string, ...words: unknown[]) => Promise<any>} Run Runs a command on the key.
 * @typedef {(run: Run, from: any) => Promise<[rows: any[][], next: unknown]>} Reader `from` is undefined for the first page.
 */

/** @type {(flat: unknown[]) => unknown[][]} */
const paired = (flat) => Array.from({ length: flat.length / 2 }, (_, at) => flat.slice(2 * at, 2 * at + 2));

/** @type {(verb: string, toRows: (page: unknown[]) => unknown[][]) => Reader} */
const scanned = (verb, toRows) => async (run, cursor = "0") => {
  const [next, page] = await run(verb, cursor, "COUNT", PAGE);
  return [toRows(page), next !== "0" && next];
};

/** @type {(verb: string, ...options: string[]) => Reader} */
const ranged = (verb, ...options) => async (run, from = 0) => {
  const page = /** @type {unknown[]} */ (await run(verb, from, from + PAGE, ...options));
  return [page.slice(0, PAGE).map((element, at) => [from + at, element].flat()), page.length > PAGE && from + PAGE];
};

/** @type {Reader} */
const entries = async (run, from = "+") => {
  const page = /** @type {[string, unknown[]][]} */ (await run("XREVRANGE", from, "-", "COUNT", PAGE + 1));
  return [page.slice(0, PAGE).map(([id, fields]) => [id, paired(fields).map((field) => field.map(text).join(": ")).join("\n")]), page[PAGE]?.[0]];
};

/** @type {Record<string, [count: string, titles: string[], read: Reader]>} */
const TYPES = {
  hash: ["HLEN", ["Field", "Value"], scanned("HSCAN", paired)],
  set: ["SCARD", ["Member"], scanned("SSCAN", (page) => page.map((member) => [member]))],
  list: ["LLEN", ["Index", "Element"], ranged("LRANGE")],
  zset: ["ZCARD", ["Rank", "Member", "Score"], ranged("ZRANGE", "WITHSCORES")],
  stream: ["XLEN", ["ID, newest first", "Fields"], entries],
};

/**
 * @param {string} type The reply of TYPE.
 * @param {Run} run
 * @param {(row: any[]) => unknown} [action] The controls of a row.
 * @returns {Promise<HTMLElement>}
 */
export async function elements(type, run, action = () => "") {
  const [[countVerb, titles, read], place] = [TYPES[type], el("div")];
  const columns = titles.map((title, at) => [title, (/** @type {unknown[]} */ row) => el("span", { class: "mono" }, text(row[at]))]);
  /** @type {(before: unknown[][], from?: unknown) => Promise<void>} */
  const load = async (before, from) => {
    const [count, [page, next]] = await Promise.all([run(countVerb), read(run, from)]);
    const rows = [...before, ...page];
    fill(place, table([...columns, ["", action]], rows, "There are no elements."),
      el("p", { class: "dim" }, `${number(rows.length)} of ${number(count)} `, next ? button("More elements", () => load(rows, next)) : ""));
  };
  await load([]);
  return place;
}
