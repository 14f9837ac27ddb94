// Backups: taking, verifying and restoring them.

import { ask, button, bytes, el, fill, may, number, table, watch } from "./page.js";

/** Waits for a long-running job and shows its progress. */
async function follow(job, told) {
  while (job.state === "running") {
    told.textContent = `${job.what}…`;
    job = await ask(`jobs/${job.id}?wait`);
  }
  told.textContent = `${job.error ? "Failed" : "Done"}: ${job.what}.`;
  if (job.error) throw new Error(job.message);
}

export async function backups(place) {
  const told = el("p", { class: "dim", role: "status" });
  const list = el("div");
  const refresh = async () => {
    const { backups: all } = await watch("backups");
    const act = (backup, what, body, question) => async () => {
      if (!confirm(question)) return;
      await follow(await ask(`backups/${encodeURIComponent(backup.name)}/${what}`, body), told);
      await refresh();
    };
    fill(list, table([
      ["Backup", (backup) => backup.name],
      ["Taken", (backup) => (backup.failure ? el("span", { class: "bad" }, backup.failure) : new Date(backup.created_ms).toLocaleString())],
      ["Tables", (backup) => number(backup.tables.length), true],
      ["Size", (backup) => bytes(backup.bytes), true],
      ["", (backup) => el("span", {}, may("operator") && button("Verify", act(backup, "verify", {},
        `Verify ${backup.name}? The node reads all ${bytes(backup.bytes)} of it to check for damage. Nothing is changed.`)), " ",
        may("admin") && button("Restore", act(backup, "restore", { plan: { default: "clear", tables: {} }, at_next_start: false },
          `Restore ${backup.name}? Its tables are reset to the records in the backup, and later writes to them are lost.`), { class: "risky" }))],
    ], all, "There are no backups yet."));
  };
  const take = may("operator") && button("Take a backup", async () => {
    if (!confirm("Take a backup? This node writes its tables to its backup directory, which must have enough free space. Clients are still served during the backup.")) return;
    await follow(await ask("backups", {}), told);
    await refresh();
  }, { class: "main" });
  await refresh();
  fill(place, el("h1", {}, "Backups"), el("section", {}, el("div", { class: "row" }, take), told, list));
  return refresh;
}
