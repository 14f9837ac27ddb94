// Backups: taking, verifying and restoring them.

import { fileButton, uploadBackup } from "./files.js";
import { confirmed } from "./dialog.js";
import { ask, button, bytes, el, fill, may, number, table, watch } from "./page.js";

/** Waits for a long-running job and shows its progress. */
async function follow(job, told) {
  while (job.state === "running") {
    told.textContent = `${job.what}…`;
    job = await ask(`jobs/${job.id}?wait`);
  }
  told.textContent = `${job.error ? "Failed" : "Done"}: ${job.what}.`;
  if (job.error) throw new Error(job.message);
  return job.result;
}

/** How long a listing of the other nodes and the object store is reused. */
const LISTING_MS = 30_000;
const RESTORE_ALL = { plan: { default: "clear", tables: {} } };

/**
 * Describes a restore for its confirmation. Empty databases are left out.
 * @param {{name: string, rows: number, mode: string, creates: boolean, is_missing: boolean, layout: string, note: ?string}[]} plan
 * @returns {string}
 */
const planText = (plan) => plan
  .filter(({ name, rows, is_missing }) => rows > 0 || is_missing || !/(^|\/)db\d+$/.test(name))
  .map(({ name, rows, mode, creates, layout, note }) =>
    `${name}: ${[creates ? "create" : mode, `${number(rows)} rows`, layout, note].filter(Boolean).join("; ")}`)
  .join("\n");

export async function backups(place) {
  const told = el("p", { class: "dim", role: "status" });
  const list = el("div");
  let listing, listedAt = 0, listedHere = "";
  const refresh = async () => {
    const here = JSON.stringify(await watch("backups"));
    if (here !== listedHere || Date.now() - listedAt > LISTING_MS) {
      [listing, listedAt, listedHere] = [await ask("backups?everywhere"), Date.now(), here];
    }
    const path = (backup, what) => `backups/${encodeURIComponent(backup.name)}/${what}`;
    const act = (backup, what, body, question) => async () => {
      if (!await confirmed(question, what === "verify" ? "Verify" : "Restore")) return;
      await follow(await ask(path(backup, what), body), told);
      await refresh();
    };
    const restore = (backup) => async () => {
      const plan = await follow(await ask(path(backup, "plan"), RESTORE_ALL), told);
      told.textContent = "";
      await act(backup, "restore", RESTORE_ALL,
        `Restore ${backup.name}? Its tables are reset to the records in the backup, and later writes to them are lost.\n\n${planText(plan)}`)();
    };
    fill(list, listing.offsite_failure && el("p", { class: "bad" }, listing.offsite_failure), table([
      ["Backup", (backup) => backup.name],
      ["Taken", (backup) => (backup.failure ? el("span", { class: "bad" }, backup.failure) : new Date(backup.created_ms).toLocaleString())],
      ["Scope", (backup) => el("span", {}, backup.scope ?? "–", " ",
        backup.partial && el("span", { class: "bad" }, backup.missing.length ? `partial: lacks ${backup.missing.join(", ")}` : "partial"))],
      ["Stored on", (backup) => backup.location ?? "this node"],
      ["Tables", (backup) => number(backup.scope && backup.tables.length), true],
      ["Size", (backup) => bytes(backup.bytes), true],
      ["", (backup) => el("span", {}, may("operator") && button("Verify", act(backup, "verify", {},
        `Verify ${backup.name}? The node reads all ${bytes(backup.bytes)} of it to check for damage. Nothing is changed.`)), " ",
        may("admin") && button("Restore", restore(backup), { class: "risky" }), " ",
        may("admin") && !backup.location && el("a", { href: `/api/v1/${path(backup, "file")}` }, "Download"))],
    ], listing.backups, "There are no backups yet."));
  };
  const take = may("operator") && button("Take a backup", async () => {
    if (!await confirmed("Take a backup? This node writes the tables of all nodes to its backup directory, which must have enough free space. Clients are still served during the backup.", "Take a backup")) return;
    await follow(await ask("backups", { scope: "cluster" }), told);
    await refresh();
  }, { class: "main" });
  const upload = may("admin") && fileButton("Upload a backup", async (file, report) => {
    await follow(await uploadBackup(file, report), told);
    await refresh();
  });
  await refresh();
  fill(place, el("h1", {}, "Backups"), el("section", {}, el("div", { class: "row" }, take, upload), told, list));
  return refresh;
}
