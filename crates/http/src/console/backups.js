// Backups: taking, verifying and restoring them.

import { fileButton, uploadBackup } from "./files.js";
import { confirmed } from "./dialog.js";
import { ask, button, bytes, el, fill, may, number, table, watch, withoutRust } from "./page.js";
import { chooseRenaming, chooseTables, plannedTables } from "./restore.js";

/** Waits for a long-running job and shows its progress. */
async function follow(job, told) {
  while (job.state === "running") {
    told.textContent = `${job.what}…`;
    job = await ask(`jobs/${job.id}?wait`);
  }
  told.textContent = `${job.error ? "Failed" : "Done"}: ${job.what}.`;
  if (job.error) throw new Error(withoutRust(job.message));
  return job.result;
}

/** How long a listing of the other nodes and the object store is reused. */
const LISTING_MS = 30_000;

/** Backs up the cluster before a restore. */
async function backUpFirst(told) {
  const name = `before-restore-${new Date().toISOString().replaceAll(/[-:.]/g, "")}`;
  try {
    await follow(await ask("backups", { name }), told);
  } catch (failed) {
    throw new Error(`Nothing was restored, because the backup before it failed: ${failed.message}`);
  }
}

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
    const run = async (backup, what, body) => follow(await ask(path(backup, what), body), told);
    const verify = (backup) => async () => {
      if (!await confirmed(`Verify ${backup.name}? The node reads all ${bytes(backup.bytes)} of it to check for damage. Nothing is changed.`, "Verify")) return;
      await run(backup, "verify", {});
      await refresh();
    };
    const restore = (backup) => async () => {
      const planned = await plannedTables((plan) => run(backup, "plan", { plan }));
      told.textContent = "";
      const choice = await chooseTables(backup, planned);
      if (!choice) return;
      if (choice.backsUpFirst) await backUpFirst(told);
      await run(backup, "restore", { plan: choice.plan });
      await refresh();
    };
    const restoreAs = (backup) => async () => {
      const renaming = await chooseRenaming(backup);
      if (renaming) await run(backup, "restore-as", renaming);
    };
    fill(list, listing.offsite_failure && el("p", { class: "bad" }, listing.offsite_failure), table([
      ["Backup", (backup) => backup.name],
      ["Taken", (backup) => (backup.failure ? el("span", { class: "bad" }, backup.failure) : new Date(backup.created_ms).toLocaleString())],
      ["Scope", (backup) => el("span", {}, backup.scope ?? "–", " ",
        backup.partial && el("span", { class: "bad" }, backup.missing.length ? `partial: lacks ${backup.missing.join(", ")}` : "partial"))],
      ["Stored on", (backup) => backup.location ?? "this node"],
      ["Tables", (backup) => number(backup.scope && backup.tables.length), true],
      ["Size", (backup) => bytes(backup.bytes), true],
      ["", (backup) => el("span", { class: "actions" }, may("operator") && button("Verify", verify(backup)),
        may("admin") && [button("Restore", restore(backup), { class: "risky" }), button("Restore as…", restoreAs(backup))],
        may("admin") && !backup.location && el("a", { href: `/api/v1/${path(backup, "file")}` }, "Download"))],
    ], listing.backups, "There are no backups yet."));
  };
  const take = may("operator") && button("Take a backup", async () => {
    const [partial, thisNode] = [el("input", { type: "checkbox" }), el("input", { type: "checkbox" })];
    const choices = el("div", { class: "fields" }, el("p", {}, el("label", {}, partial, " Leave out unavailable tables instead of failing")),
      el("p", {}, el("label", {}, thisNode, " Only what this node can reach; the tables may show different instants")));
    if (!await confirmed("Take a backup? This node writes the tables of all nodes to its backup directory, which must have enough free space. Clients are still served during the backup.", "Take a backup", choices)) return;
    await follow(await ask("backups", { scope: thisNode.checked ? "node" : "cluster", allow_partial: partial.checked }), told);
    await refresh();
  }, { class: "main" });
  const upload = may("admin") && fileButton("Upload a backup", async (file, report) => {
    await follow(await uploadBackup(file, report), told);
    await refresh();
  });
  await refresh();
  fill(place, el("h1", {}, "Backups"), el("section", { class: "backups stacked" }, el("div", { class: "row" }, take, upload), told, list));
  return refresh;
}
