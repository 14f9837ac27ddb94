// The audit log of all interfaces.

import { el, fill, number, table, watch } from "./page.js";

export async function audit(place) {
  const refresh = async () => {
    const { entries } = await watch("audit?limit=200");
    fill(place, el("h1", {}, "Audit"), el("section", { class: "audit stacked" }, table([
      ["Time", (entry) => new Date(entry.time_ms).toLocaleString()],
      ["Node", (entry) => entry.node],
      ["User", (entry) => entry.user],
      ["From", (entry) => entry.address],
      ["Change", (entry) => entry.what + (entry.repeats ? `, ${number(entry.repeats + 1)} times` : "")],
      ["Result", (entry) => el("span", { class: ["ok", "started"].includes(entry.result) ? "" : "warn" }, entry.result)],
    ], entries.toReversed(), "No changes have been recorded.")));
  };
  await refresh();
  return refresh;
}
