// @ts-check
// Reads records without rounding their numbers, and describes the plan of a search.

import { command, pairs } from "./page.js";

/**
 * The JSON text of each attribute of a record. `JSON.parse` would round large integers, and turn 1.0 into 1.
 * @param {string} record
 * @returns {Map<string, string>}
 */
export function attributesOf(record) {
  const attributes = new Map();
  let [depth, start, name] = [0, 0, ""];
  for (const { 0: token, index } of record.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]/g)) {
    if (depth === 1 && token === ":") name = JSON.parse(record.slice(start, index));
    if (depth === 1 && ",}".includes(token)) attributes.set(name, record.slice(start, index).trim());
    if (depth === 0 || (depth === 1 && ",:".includes(token))) start = index + 1;
    depth += Number("{[".includes(token)) - Number("}]".includes(token));
  }
  return attributes;
}

/**
 * @param {string} table
 * @param {string} condition
 * @returns {Promise<string>}
 */
export async function plan(table, condition) {
  const { access, index, partitions } = pairs(await command(["T.EXPLAIN", table, condition]));
  /** @type {Record<string, string>} */
  const ways = { keys: "look up the keys", key_range: "read a range of keys", index: `use the index on ${index}`, scan: "scan all records", nothing: "read nothing" };
  return `Plan: ${ways[access]}${partitions > 1 ? `, in ${partitions} partitions` : ""}.`;
}
