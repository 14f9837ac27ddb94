// @ts-check
// The forms that write a record and create a table.

import { choice, confirmed, field } from "./dialog.js";
import { command, el } from "./page.js";
import { attributesOf } from "./records.js";

/** @typedef {{name: string, key: string, kind: string, eventual: boolean}} Target A table, with the name of its key. */

/**
 * @param {Target} target
 * @param {string} record
 * @returns {string} The key as JSON.
 */
function keyOf({ key }, record) {
  try {
    JSON.parse(record);
  } catch {
    throw new Error("The record is not valid JSON. Check its quotes, commas and brackets.");
  }
  const found = record.trimStart().startsWith("{") && attributesOf(record).get(key);
  if (!found) throw new Error(`The record must be an object with its key, "${key}".`);
  return found;
}

/**
 * Writes a record without replacing any other than `before`. Resolves to false if the user cancels.
 * @param {Target} target
 * @param {string} record
 * @param {string} [before] The record that was edited, as the node returned it.
 * @returns {Promise<boolean>}
 */
export async function writeRecord(target, record, before) {
  const { name, kind, eventual } = target;
  /** @type {(of: string) => Promise<string[]>} */
  const read = (of) => command(["T.READ", name, keyOf(target, of)]);
  const taken = new Error("Another record has this key. To change that record, search for it and edit it.");
  const present = await read(record);
  if (before !== undefined && present.includes(before)) return Boolean(await command(["T.WRITE", name, record, "KEEPTTL"]));
  if (before !== undefined && !(await read(before)).includes(before)) throw new Error("The record has changed since it was loaded; search again.");
  if (kind !== "bag" && present.length) throw taken;
  if (before !== undefined && !await confirmed("Add this as a new record? Its key has changed. The record with the old key stays.", "Add")) return false;
  // In an eventual table no node knows all keys, so NX is unsupported.
  if (await command(["T.WRITE", name, record, ...(eventual || kind === "bag" ? [] : ["NX"])]) === null) throw taken;
  return true;
}

/**
 * Asks for a table's definition until the node accepts it, and then shows the table.
 * @returns {Promise<void>}
 */
export async function createTable() {
  const input = (/** @type {object} */ attributes) => el("input", { spellcheck: "false", autocapitalize: "none", ...attributes });
  const [name, told] = [input({ required: true, autofocus: true }), el("p", { class: "bad", role: "alert" })];
  /** @type {[option: string, label: string, control: HTMLInputElement | HTMLSelectElement][]} */
  const options = [
    ["ATTRS", "Attributes, the key first", input({ required: true, placeholder: "id:int, name:string, note" })],
    ["INDEX", "Indexed attributes", input({})],
    ["KIND", "Kind", choice({ set: "set: one record per key", ordered_set: "ordered set: sorted by key", bag: "bag: several records per key" })],
    ["STORAGE", "Storage", choice({ "": "the node's default", disc: "memory and disk", ram: "memory only", disc_only: "disk only" })],
    ["COPIES", "Copies", input({ placeholder: "the cluster's default; or all, a number, or nodes" })],
    ["PARTITIONS", "Partitions", input({ type: "number", min: 1, placeholder: "none" })],
  ];
  const fields = el("div", { class: "fields" }, field("Name", name), options.map(([, label, control]) => field(label, control)), told);
  while (await confirmed("Create a table?", "Create", fields)) {
    const words = options.flatMap(([option, , { value }]) => (value.trim() ? [option, value.trim().replaceAll(/\s*([,:])\s*/g, "$1")] : []));
    try {
      await command(["T.CREATE", name.value.trim(), ...words]);
      location.hash = `#/tables/${encodeURIComponent(name.value.trim())}`;
      return;
    } catch (failed) {
      told.textContent = /** @type {Error} */ (failed).message;
    }
  }
}
