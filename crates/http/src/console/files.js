// @ts-check
// Exports and imports a table, and uploads a backup.

/** @import {Refresh} from "./types.js" */

import { choice, confirmed, field } from "./dialog.js";
import { ask, el, fill, number, progress } from "./page.js";

/** The size of a request that uploads a part of a backup. The node accepts 4 MiB. */
const CHUNK = 1 << 20;

/**
 * A button that asks for a file, and shows the progress and the result of `send`.
 * @param {string} label
 * @param {(file: File, report: (text: string | HTMLElement) => void) => Promise<void>} send
 * @returns {HTMLElement}
 */
export function fileButton(label, send) {
  const state = el("span", { class: "dim", role: "status" });
  const choose = el("button", { type: "button", onclick: () => input.click() }, label);
  const input = el("input", { type: "file", hidden: true, onchange: async () => {
    choose.disabled = true;
    fill(state);
    await send(input.files[0], (text) => fill(state, " ", text)).catch((failed) => state.append(el("span", { class: "bad" }, ` ${failed.message}`)));
    [choose.disabled, input.value] = [false, ""];
  } });
  return el("span", {}, choose, input, state);
}

/**
 * Asks how to read a file, and imports it.
 * @param {string} table
 * @param {File} file
 * @param {(text: string | HTMLElement) => void} report
 * @returns {Promise<void>}
 */
async function importFile(table, file, report) {
  const format = choice({ jsonl: "JSON Lines, or a JSON array", csv: "CSV" });
  format.value = /\.(csv|tsv|txt)$/i.test(file.name) ? "csv" : "jsonl";
  /** @type {Record<string, [label: string, control: HTMLInputElement | HTMLSelectElement]>} */
  const options = {
    encoding: ["Encoding", el("input", { placeholder: "UTF-8 or UTF-16; or a name such as windows-1252" })],
    delimiter: ["Delimiter", el("input", { maxlength: 1, placeholder: "comma, semicolon or tab" })],
    decimal: ["Decimal mark", choice({ "": "detect", ".": "point", ",": "comma" })],
    quotes: ["Values in quotes", choice({ "": "detect", keep: "keep: text with its quotes", json: "json: as in an export" })],
    ignore_columns: ["Columns to ignore", el("input")],
  };
  const fields = el("div", { class: "fields" }, field("Format", format),
    el("details", {}, el("summary", {}, "Options"), Object.values(options).map(([label, control]) => field(label, control))));
  if (!await confirmed(`Import ${file.name} into ${table}? Records with the same keys are overwritten. After an error, the earlier records remain.`, "Import", fields)) return;
  const query = new URLSearchParams([["format", format.value], ...Object.entries(options).map(([name, [, { value }]]) => [name, value]).filter(([, value]) => value)]);
  const state = el("span");
  report(state);
  const sent = ask(`tables/${encodeURIComponent(table)}/import?${query}`, file.slice(0, file.size, "application/octet-stream"));
  const { records, replaced, warnings = [] } = await progress(state, "Importing", sent).catch((failed) => {
    // The importer's advice names the flags of `mnemon ctl import`.
    throw new Error(Object.entries(options).reduce((text, [name, [label]]) => text.replaceAll(`--${name.replace("_", "-")}`, `the option "${label}":`), failed.message));
  });
  report([`Imported ${number(records)} ${records === 1 ? "record" : "records"}.`, replaced > 0 && `Replaced: ${number(replaced)}.`, ...warnings].filter(Boolean).join(" "));
}

/**
 * @param {string} table
 * @param {boolean} isWritable
 * @param {Refresh} refresh
 * @returns {HTMLElement}
 */
export function tableFiles(table, isWritable, refresh) {
  const path = `tables/${encodeURIComponent(table)}`;
  const formats = [["JSON Lines", "jsonl"], ["CSV", "csv"]];
  const importing = fileButton("Import a file", (file, report) => importFile(table, file, report).finally(refresh));
  return el("div", { class: "row" }, "Export as",
    formats.map(([title, format]) => el("a", { href: `/api/v1/${path}/export?format=${format}`, download: `${table}.${format}` }, title)),
    isWritable && importing);
}

/**
 * Uploads a backup, and returns the job that verifies it.
 * @param {File} file
 * @param {(text: string) => void} report
 * @returns {Promise<object>}
 */
export async function uploadBackup(file, report) {
  // A browser appends " (1)" to the name of a repeated download.
  const path = `backups/${file.name.replace(/\.[^.]*$/, "").replaceAll(/[^\w.-]+/g, "-")}`;
  for (let offset = 0; offset < file.size; offset += CHUNK) {
    report(`${number((100 * offset) / file.size)} %`);
    await ask(`${path}/upload?offset=${offset}`, file.slice(offset, offset + CHUNK, "application/octet-stream"));
  }
  report("");
  return ask(`${path}/finish-upload`, {});
}
