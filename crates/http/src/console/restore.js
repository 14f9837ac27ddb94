// @ts-check
// The dialogs that choose what to restore from a backup.

/** @import {Columns} from "./types.js" */

import { confirmed, field } from "./dialog.js";
import { bytes, el, number, table } from "./page.js";

/**
 * @typedef {{name: string, rows: number, bytes?: number, current_rows?: ?number, mode: string, creates?: boolean, is_missing?: boolean,
 *   layout?: string, note?: ?string, warning?: ?string, obstacle?: "protected" | {misfit: {cause: string}}}} PlannedTable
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
 * What a restore would do with each table of a backup. A table whose records no longer fit is recreated if that is
 * possible. Like a protected one, it is skipped otherwise.
 * @param {(plan: Plan) => Promise<PlannedTable[]>} preview
 * @returns {Promise<PlannedTable[]>}
 */
export async function plannedTables(preview) {
  const planned = await preview({ default: "clear", tables: {} });
  const misfits = planned.filter((of) => of.obstacle && of.obstacle !== "protected").map((of) => of.name);
  const recreated = misfits.length ? await preview({ default: "skip", tables: withMode(misfits, "recreate") }) : [];
  return planned.map((of) => {
    if (!of.obstacle) return of;
    if (of.obstacle === "protected") return { ...of, mode: "skip", note: "the table is protected" };
    const [remedy, cause] = [recreated.find(({ name, obstacle }) => name === of.name && !obstacle), `the backup does not fit the table (${of.obstacle.misfit.cause})`];
    if (remedy) return { ...remedy, note: `${cause}; select it to recreate the table with the backup's definition` };
    return { ...of, mode: "skip", note: `${cause}. Use "Restore as…", or drop the table first` };
  });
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
  const boxes = new Map(listed.map((of) => [of, el("input", { type: "checkbox", checked: of.mode !== "recreate", onchange: () => update() })]));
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
  const selected = all.checked ? restorable : chosen();
  const tables = Object.fromEntries(restorable.map((of) => [of.name, selected.includes(of) ? of.mode : "skip"]));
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
  const fields = el("div", { class: "fields" }, field("Table", source), field("New name", name));
  const question = `Restore one table of ${backup.name} under another name? Nothing is erased. The new table must not exist. A database needs another, empty database, such as db1.`;
  return await confirmed(question, "Restore", fields) ? { table: source.value, name: name.value.trim() } : null;
}
