// @ts-check
// Exports and imports a table, and uploads a backup.

/** @import {Refresh} from "./types.js" */

import { confirmed } from "./dialog.js";
import { ask, el, fill, number } from "./page.js";

/** The size of a request. The node accepts 4 MiB. */
const CHUNK = 1 << 20;

/**
 * A button that asks for a file, and shows the progress and the result of `send`.
 * @param {string} label
 * @param {(file: File, report: (text: string) => void) => Promise<void>} send
 * @returns {HTMLElement}
 */
export function fileButton(label, send) {
  const state = el("span", { class: "dim", role: "status" });
  const choose = el("button", { type: "button", onclick: () => input.click() }, label);
  const input = el("input", { type: "file", hidden: true, onchange: async () => {
    choose.disabled = true;
    fill(state);
    await send(input.files[0], (text) => fill(state, ` ${text}`)).catch((failed) => state.append(el("span", { class: "bad" }, ` ${failed.message}`)));
    [choose.disabled, input.value] = [false, ""];
  } });
  return el("span", {}, choose, input, state);
}

/**
 * The text of a file in UTF-8 or UTF-16, in pieces that end with a line.
 * @param {File} file
 * @returns {AsyncGenerator<string>}
 */
async function* pieces(file) {
  const [first] = new Uint8Array(await file.slice(0, 1).arrayBuffer());
  const decoder = new TextDecoder({ 0xff: "utf-16le", 0xfe: "utf-16be" }[first] ?? "utf-8", { fatal: true });
  let rest = "";
  for (let offset = 0; offset < file.size; offset += CHUNK) {
    const stream = offset + CHUNK < file.size;
    rest += decoder.decode(await file.slice(offset, offset + CHUNK).arrayBuffer(), { stream });
    const end = stream ? Math.max(rest.lastIndexOf("\n"), rest.lastIndexOf("\r")) + 1 : rest.length;
    if (end) yield rest.slice(0, end).replaceAll(/\r\n?/g, "\n");
    rest = rest.slice(end);
  }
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
  const importing = fileButton("Import JSON Lines", async (file, report) => {
    if (!await confirmed(`Import ${file.name} into ${table}? Records with the same keys are overwritten. After an error, the earlier records remain.`, "Import")) return;
    let count = 0;
    for await (const text of pieces(file)) {
      count += (await ask(`${path}/import`, new Blob([text], { type: "application/json" }))).records;
      report(`${number(count)} records so far…`);
    }
    report(`Imported ${number(count)} records.`);
    await refresh();
  });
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
