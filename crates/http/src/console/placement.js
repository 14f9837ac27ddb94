// Table placement: copies, moves in progress, and the actions that start or cancel a move.

import { confirmed } from "./dialog.js";
import { ask, button, el, fill, may, number, seconds, table } from "./page.js";

/** The status message for an action that may outlast its request. */
export const outcome = ({ ended }) => (ended ? "Done." : "Still running. The Audit page will show the result.");

/** The long-running table changes on all nodes, each with its node. */
export const jobsOf = (reports) => reports
  .flatMap((report) => report.changes.map((change) => ({ node: report.name, ...change, listedBy: report.name })))
  // Every node lists the cluster's jobs.
  .filter((change, index, all) => !change.job || all.findIndex((other) => other.job === change.job) === index);

export function jobs(all, refresh) {
  const cancel = (job) => async () => {
    if (!await confirmed(`Cancel "${job.what}" of ${job.table}? The work done so far is undone. Its other jobs on ${job.listedBy} are cancelled too.`, "Cancel the job")) return;
    const { cancelled } = await ask(`tables/${encodeURIComponent(job.table)}/cancel-change?node=${encodeURIComponent(job.listedBy)}`, {});
    if (!cancelled) throw new Error("The change has already completed and cannot be cancelled.");
    await refresh();
  };
  return all.length > 0 && el("section", {}, el("h2", {}, "Jobs"), table([
    ["Table", (job) => job.table], ["Node", (job) => job.node], ["Change", (job) => job.what],
    ["Progress", (job) => job.phase + (job.total ? `, ${number(job.done)} of ${number(job.total)}` : "")],
    ["Running for", (job) => seconds(job.age_s), true],
    ["", (job) => (job.cancelled ? "rolling back" : may("operator") && button("Cancel the job", cancel(job), { class: "risky" }))],
  ], all, ""));
}

export function moves(groups) {
  const all = groups.flatMap((group) => Object.entries(group.moving ?? {}).map(([name, to]) => ({ name, from: group.nodes, to })));
  return all.length > 0 && el("section", {}, el("h2", {}, "Moves in progress"), table([
    ["Partition", (move) => move.name], ["Current nodes", (move) => move.from.join(", ")], ["Target nodes", (move) => move.to.join(", ")],
  ], all, ""));
}

/** Replaces the options of a list only when they differ, so that it stays open while the page is updated. */
function offer(select, names) {
  if ([...select.options].map((option) => option.value).join("\n") !== names.join("\n")) fill(select, names.map((value) => el("option", { value }, value)));
}

const replica = ({ node, rows }) => [el("span", { class: rows == null ? "chip bad" : "chip" }, `${node}: ${rows == null ? "unavailable" : number(rows)}`), " "];

/** The section on a table's copies, and the function that updates it. */
export function placement(name, refresh) {
  const [list, told] = [el("div", { class: "output" }), el("p", { class: "dim", role: "status" })];
  const [from, to] = ["From", "To"].map((label) => el("select", { "aria-label": label }));
  const copy = (isMove) => async () => {
    const question = isMove
      ? `Move the copy of ${name} from ${from.value} to ${to.value}? ${to.value} receives all records, then ${from.value} deletes its copy.`
      : `Add a copy of ${name} on ${to.value}? It receives all records and must have enough space for them.`;
    if (!await confirmed(`${question} The table is then pinned to its nodes by name.`, isMove ? "Move" : "Add")) return;
    told.textContent = "";
    told.textContent = outcome(await ask(`tables/${encodeURIComponent(name)}/copies`, { to: to.value, from: isMove ? from.value : null }));
    await refresh();
  };
  const actions = el("div", { class: "row" }, "To", to, button("Add a copy", copy(false)), "or from", from, button("Move the copy", copy(true)));
  const node = el("section", {}, el("h2", {}, "Placement"), list, actions, told);
  const draw = (of, nodes) => {
    const [isWhole, isLed] = [of.placement[0].name === name, of.copies !== "local" && !of.eventual];
    fill(list, table([
      [isWhole ? "Table" : "Partition", (part) => part.name],
      ["Leader", (part) => part.leader ?? (isLed ? el("span", { class: "bad" }, "none") : "not needed")],
      ["Replicas and their records", (part) => part.replicas.flatMap(replica)],
    ], of.placement, ""));
    const holders = of.placement[0].replicas.map((each) => each.node);
    offer(from, holders);
    offer(to, nodes.filter((each) => each.state === "up" && !holders.includes(each.name)).map((each) => each.name));
    actions.hidden = !(of.writable && isWhole && isLed && to.options.length);
    node.hidden = !nodes.length;
  };
  return { node, draw };
}
