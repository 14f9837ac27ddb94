// The audit log of all interfaces, with search and paging.

import { button, el, fill, number, table, watch } from "./page.js";

/** The number of entries that the nodes keep. */
const KEPT = 1000;
const PAGE = 100;

export async function audit(place) {
  let [entries, offset] = [[], 0];
  const turnTo = (first) => { offset = first; draw(); };
  const search = el("input", { type: "search", class: "wide", placeholder: "Find a user, address, table or result", "aria-label": "Search", oninput: () => turnTo(0) });
  const list = el("div");
  const draw = () => {
    const words = search.value.toLowerCase().split(/\s+/);
    const found = entries.filter(({ node, user, address, what, result }) => words.every((word) => [node, user, address, what, result].join(" ").toLowerCase().includes(word)));
    const page = found.slice(offset, offset + PAGE);
    fill(list, table([
      ["Time", (entry) => new Date(entry.time_ms).toLocaleString()],
      ["Node", (entry) => entry.node],
      ["User", (entry) => entry.user],
      ["From", (entry) => entry.address],
      ["Change", (entry) => entry.what + (entry.repeats ? `, ${number(entry.repeats + 1)} times` : "")],
      ["Result", (entry) => el("span", { class: ["ok", "started"].includes(entry.result) ? "" : "warn" }, entry.result)],
    ], page, entries.length ? "No entries match." : "No changes have been recorded."),
    el("p", { class: "row" }, offset > 0 && button("Newer", () => turnTo(offset - PAGE)), offset + PAGE < found.length && button("Older", () => turnTo(offset + PAGE)),
      page.length > 0 && el("span", { class: "dim" }, `Entries ${number(offset + 1)} to ${number(offset + page.length)} of ${number(found.length)}.`,
        entries.length === KEPT && ` Only the latest ${number(KEPT)} are kept.`)));
  };
  const refresh = async () => {
    entries = (await watch(`audit?limit=${KEPT}`)).entries.toReversed();
    draw();
  };
  await refresh();
  fill(place, el("h1", {}, "Audit"), el("section", { class: "audit stacked" }, el("div", { class: "row" }, search), list));
  return refresh;
}
