// @ts-check
// The dialogs that choose what to restore from a backup.

/** @import {Columns} from "./types.js" */

import { confirmed } from "./dialog.js";
import { ask, bytes, el, number, table } from "./page.js";

/**
 * @typedef {{name: string, rows: number, bytes?: number, current_rows?: ?number, mode: string, creates?: boolean, is_missing?: boolean,
 *   layout?: string, note?: ?string, warning?: ?string}} PlannedTable
 * @typedef {{default: string, tables: Record<string, string>}} Plan
 * @typedef {{name: string, tables: string[]}} Backup
 */

/** @type {(label: string) => boolean} */
const isDatabase = (label) => /(^|\/)db\d+$/.test(label);

/** @type {(of: PlannedTable) => boolean} */
const isEmptyDatabase = (of) => isDatabase(of.name) && of.rows === 0 && of.current_rows === 0;

/** @type {(tables: string[], mode: string) => Record<string, string>} */
const withMode = (tables, mode) => Object.fromEntries(tables.map((name) => [name, mode]));

/**
 * The tables of a backup that are protected now.
 * @param {Backup} backup
 * @returns {Promise<string[]>}
 */
async function protectedTables(backup) {
  const found = [];
  for (const label of backup.tables.filter((name) => !isDatabase(name))) {
    const live = await ask(`cluster/tables/${encodeURIComponent(label.slice(label.indexOf("/") + 1))}`).catch(() => null);
    if (live?.protected) found.push(label);
  }
  return found;
}

/**
 * What a restore would do with each table of a backup. The node refuses a plan that includes a protected table,
 * so those are skipped.
 * @param {Backup} backup
 * @param {(plan: Plan) => Promise<PlannedTable[]>} preview
 * @returns {Promise<PlannedTable[]>}
 */
export async function plannedTables(backup, preview) {
  try {
    return await preview({ default: "clear", tables: {} });
  } catch (failed) {
    const skipped = await protectedTables(backup);
    if (!skipped.length) throw failed;
    return [...await preview({ default: "clear", tables: withMode(skipped, "skip") }),
      ...skipped.map((name) => ({ name, rows: 0, mode: "skip", note: "the table is protected" }))];
  }
}

/**
 * @param {PlannedTable[]} chosen
 * @returns {string}
 */
function loss(chosen) {
  const erased = chosen.filter((of) => of.current_rows !== 0);
  if (!erased.length) return "No current rows are erased.";
  const rows = erased.reduce((total, of) => total + (of.current_rows ?? 0), 0);
  const amount = `${erased.some((of) => of.current_rows == null) ? "at least " : ""}${number(rows)} current ${rows === 1 ? "row" : "rows"}`;
  return `This erases ${amount} in ${erased.length === 1 ? erased[0].name : `${erased.length} tables`}.`;
}

/**
 * Asks which tables to restore. Resolves to null if the dialog is cancelled.
 * @param {Backup} backup
 * @param {PlannedTable[]} planned
 * @returns {Promise<?{plan: Plan, backsUpFirst: boolean}>}
 */
export async function chooseTables(backup, planned) {
  const restorable = planned.filter((of) => of.mode !== "skip");
  const listed = restorable.some((of) => !isEmptyDatabase(of)) ? restorable.filter((of) => !isEmptyDatabase(of)) : restorable;
  const boxes = new Map(listed.map((of) => [of, el("input", { type: "checkbox", checked: true, onchange: () => update() })]));
  const all = el("input", { type: "checkbox", checked: true, onchange: () => {
    for (const box of boxes.values()) box.checked = all.checked;
    update();
  } });
  const [summary, backsUp] = [el("p", { class: "bad", role: "status" }), el("input", { type: "checkbox", checked: true })];
  const chosen = () => listed.filter((of) => boxes.get(of).checked);
  const update = () => {
    const count = chosen().length;
    [all.checked, all.indeterminate] = [count === listed.length, count > 0 && count < listed.length];
    backsUp.setCustomValidity(count ? "" : "Select a table to restore.");
    summary.textContent = loss(chosen());
    summary.className = chosen().some((of) => of.current_rows !== 0) ? "bad" : "dim";
  };
  update();
  /** @type {Columns<PlannedTable>} */
  const columns = [
    [el("label", {}, all, " All tables"), (of) => [el("label", {}, boxes.get(of), ` ${of.name}`),
      el("p", { class: "dim" }, [of.creates && "will be created", of.layout, of.note].filter(Boolean).join("; "))]],
    ["Rows now", (of) => el("span", { class: of.current_rows !== 0 && "bad" }, of.current_rows == null ? "unknown" : number(of.current_rows)), true],
    ["In backup", (of) => [number(of.rows), of.rows > 0 && el("p", { class: "dim" }, bytes(of.bytes))], true],
  ];
  const fields = el("div", { class: "fields" }, el("div", { class: "plan" }, table(columns, listed, "No table can be restored.")),
    planned.filter((of) => of.mode === "skip").map((of) => el("p", { class: "warn" }, `${of.name} is not restored: ${of.note}.`)),
    planned.filter((of) => of.warning).map((of) => el("p", { class: "warn" }, `If all tables are restored, ${of.warning}.`)),
    summary, el("label", {}, backsUp, " Take a backup first"));
  const question = `Restore ${backup.name}? The rows of the selected tables are erased and replaced by those in the backup. Other tables are not changed.`;
  if (!await confirmed(question, "Restore", fields)) return null;
  // A full restore includes the unlisted empty databases, to restore their layout.
  const names = (/** @type {PlannedTable[]} */ tables) => tables.map((of) => of.name);
  const tables = { ...withMode(names(restorable), "skip"), ...withMode(names(all.checked ? restorable : chosen()), "clear") };
  return { plan: { default: "skip", tables }, backsUpFirst: backsUp.checked };
}

/**
 * Asks for a table of a backup and its new name. Resolves to null if the dialog is cancelled.
 * @param {Backup} backup
 * @returns {Promise<?{table: string, name: string}>}
 */
export async function chooseRenaming(backup) {
  const labels = backup.tables.toSorted((one, other) => Number(isDatabase(one)) - Number(isDatabase(other)) || one.localeCompare(other, "en", { numeric: true }));
  // The tables of a backup in the object store are not listed.
  const source = el(labels.length ? "select" : "input", { required: true, autofocus: true }, labels.map((label) => el("option", { value: label }, label)));
  const name = el("input", { required: true, spellcheck: "false", autocapitalize: "none" });
  const fields = el("div", { class: "fields" }, el("label", { class: "field" }, "Table", source), el("label", { class: "field" }, "New name", name));
  const question = `Restore one table of ${backup.name} under another name? Nothing is erased. The new table must not exist. A database needs another, empty database, such as db1.`;
  return await confirmed(question, "Restore", fields) ? { table: source.value, name: name.value.trim() } : null;
}
