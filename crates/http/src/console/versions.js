// @ts-check
// A table's history: its setting, and the earlier versions of a record.

import { confirmed, field } from "./dialog.js";
import { Refused, button, bytes, command, el, fill, pairs, seconds, table } from "./page.js";
import { attributesOf } from "./records.js";

/**
 * Describes a table's history, with the button that turns it on or off.
 * @param {string} name
 * @param {boolean} writable
 * @returns {HTMLElement}
 */
export function historyOf(name, writable) {
  const place = el("span", { class: "actions" });
  const turnOn = async () => {
    const [keep, size] = [el("input", { value: "24h", required: true }), el("input", { value: "64mb", required: true })];
    const fields = el("div", { class: "fields" }, field("Keep changes for", keep), field("Memory limit", size));
    if (!await confirmed(`Keep the history of ${name}? The limit that is reached first applies.`, "Keep history", fields)) return;
    await command(["T.HISTORY", name, "KEEP", keep.value.trim(), "BYTES", size.value.trim()]);
    await draw();
  };
  const turnOff = async () => {
    if (!await confirmed(`Delete the history of ${name}? Its feeds and consumers then fail.`, "Delete history")) return;
    await command(["T.HISTORY", name, "OFF"]);
    await draw();
  };
  const draw = async () => {
    try {
      const of = pairs(await command(["T.HISTORYINFO", name]));
      fill(place, `on: up to ${seconds(of.keep_ms / 1000)} and ${bytes(of.max_bytes)}`,
        writable && button("Delete history", turnOff));
    } catch (failed) {
      const isOff = failed instanceof Refused && failed.word === "NOHISTORY";
      fill(place, isOff ? "off" : /** @type {Error} */ (failed).message, isOff && writable && button("Keep history", turnOn));
    }
  };
  draw();
  return place;
}

/**
 * Shows the changes of a key, newest first. They include those of a record that was deleted.
 * @param {HTMLElement} place
 * @param {string} name
 * @param {string} key
 * @param {(record: string) => void} [edit] Opens an earlier version in the editor.
 * @returns {Promise<void>}
 */
export async function showVersions(place, name, key, edit) {
  /** @type {string[]} */
  const changes = await command(["T.VERSIONS", name, key]);
  /** @typedef {Map<string, string>} Change */
  const word = (/** @type {string} */ part) => (/** @type {Change} */ change) => JSON.parse(change.get(part) ?? "null");
  const version = (/** @type {string} */ part) => (/** @type {Change} */ change) => {
    const record = change.get(part) ?? "null";
    return record !== "null" && el("span", {}, el("span", { class: "mono" }, record), " ",
      edit && el("button", { type: "button", onclick: () => edit(record) }, "Edit"));
  };
  fill(place, el("h2", {}, `Versions of ${key}`),
    table([["Time", word("time")], ["Cause", word("cause")], ["Before", version("old")], ["After", version("new")]],
      changes.map(attributesOf), "The history has no change of this key."));
}
