// Two guides: a rolling restart, and recovery from a lost quorum. Each step explains its effect before it
// runs.

import { confirmed } from "./dialog.js";
import { ask, button, el, fill, may, number, seconds, session, table, watch } from "./page.js";

const shell = (how, command) => el("div", {}, el("p", {}, how), command && el("pre", {}, command));

const restartInLab = ({ name }) => ask(`lab/nodes/${name}/restart`, {});

/** A node's progress in a rolling restart. */
function progress(node, plan, begun) {
  if (node.is_restarted && !node.problem) return el("span", { class: "good" }, `was restarted ${seconds(node.uptime_s)} ago`);
  if (node.problem) return el("span", { class: "warn" }, node.problem);
  if (node.name === begun) return "restart it now";
  return node.name === plan.next ? "next" : "";
}

const order = (plan, begun) => table([
  ["Node", (node) => el("strong", {}, node.name)], ["Role", (node) => node.role], ["Version", (node) => node.version],
  ["Uptime", (node) => seconds(node.uptime_s), true],
  ["Erases rows", (node) => el("span", { class: "bad" }, Object.entries(node.erased_rows).map(([name, rows]) => `${number(rows)} of ${name}`).join(", "))],
  ["", (node) => progress(node, plan, begun)],
], plan.nodes, "");

/** A rolling restart. The URL holds its start time and the node in progress. */
export async function restart(place, [since, begun]) {
  const refresh = async () => {
    const plan = await watch(`rolling-restart${since ? `?since=${since}` : ""}`);
    const node = plan.nodes.find(({ name }) => name === plan.next);
    const go = (anyway) => async () => {
      const question = `Restart ${node.name}? Its clients are disconnected and must reconnect to it or to another node.`;
      if (!await confirmed([question, ...(anyway ? plan.risks : [])].join("\n\n"), "Restart")) return;
      await ask(`rolling-restart/${encodeURIComponent(node.name)}`, { anyway });
      begun = node.name;
      history.replaceState(null, "", `#/restart/${since}/${encodeURIComponent(begun)}`);
      if (session.lab) await restartInLab(node);
      await refresh();
    };
    const isSafe = !plan.risks.length;
    const risks = !isSafe && el("ul", { class: "warn" }, plan.risks.map((risk) => el("li", {}, risk)));
    let step;
    if (!since) {
      step = [el("p", {}, "Nodes are restarted one at a time, the leader last, so that the cluster stays available. This guide shows which node is next, whether it is safe to restart, and when it has rejoined."),
        risks, el("button", { class: "main", onclick: () => { location.hash = `#/restart/${plan.now_ms}`; } }, "Begin")];
    } else if (!node) {
      step = el("p", { class: "good" }, "All nodes have restarted and rejoined.");
    } else if (!node.version || node.name === begun) {
      step = [el("h2", {}, node.version ? `Restart ${node.name}` : `Waiting for ${node.name}`),
        session.lab ? el("p", {}, button(`${node.version ? "Restart" : "Start"} ${node.name} in the lab`, () => restartInLab(node))) : shell(node.how, node.command), el("p", { class: "dim" }, "The guide continues when the node has rejoined.")];
    } else {
      step = [el("h2", {}, `Next: ${node.name}`), isSafe ? el("p", { class: "good" }, "It is safe now: the cluster stays available without this node.") : risks,
        !may("operator") ? el("p", {}, "This requires the role operator.")
          : isSafe ? button(`Restart ${node.name}`, go(false), { class: "main" }) : button("Restart anyway", go(true), { class: "risky" })];
    }
    fill(place, el("h1", {}, "Rolling restart"), el("section", {}, step), el("section", {}, order(plan, begun)));
  };
  await refresh();
  return refresh;
}

const later = (one, other) => (one[0] - other[0]) || (one[1] - other[1]);

/** Shows the remaining nodes of a cluster that has lost its quorum, and guides the recovery. */
export async function recovery(place) {
  const typed = el("input", { "aria-label": "Node name", autocomplete: "off" });
  let kept;
  const refresh = async () => {
    const [found, { nodes }] = await Promise.all([watch("recovery"), watch("nodes")]);
    const here = found.members.filter((member) => member.last_entry);
    const lost = found.members.filter((member) => !member.last_entry);
    const voters = nodes.filter((node) => node.role !== "follower");
    const reached = voters.filter((node) => here.some(({ name }) => name === node.name)).length;
    const [best] = [...here].sort((one, other) => later(other.last_entry, one.last_entry) || other.is_this - one.is_this);
    const state = table([
      ["Node", (member) => el("strong", {}, member.name)],
      ["Last log entry", (member) => (member.last_entry ? `${number(member.last_entry[1])} of term ${number(member.last_entry[0])}` : el("span", { class: "bad" }, "cannot be reached"))],
      ["", (member) => member === best && lost.length > 0 && "most up to date"],
    ], found.members, "");
    const parts = [el("section", {}, el("h2", {}, "Nodes"), state)];
    if (kept) {
      parts.push(el("section", {}, el("h2", {}, "Next steps"),
        el("p", { class: "good" }, `The cluster now consists of ${kept}, and accepts writes.`),
        el("p", {}, "Add new nodes. Former members can join only as new nodes, each with an empty data directory:"),
        el("pre", {}, `mnemon serve --name NAME --cluster ADDRESS --join ${nodes.find((node) => node.is_this)?.address} --data EMPTY_DIRECTORY`)));
    } else if (reached > voters.length / 2) {
      parts.push(el("section", {}, el("p", { class: "good" }, "A quorum is reachable, so no recovery is needed."),
        lost.length > 0 && el("p", {}, "Start the nodes that are down; the Overview page shows how. Use Forget for nodes that are permanently lost.")));
    } else {
      parts.push(el("section", {}, el("h2", {}, "1. Restart the unreachable nodes"),
        el("p", {}, "No data is lost if enough nodes rejoin. Try this first for each unreachable node:"),
        lost.map((member) => shell(`${member.name}:`, nodes.find((node) => node.name === member.name)?.start || "start it on its machine with the same settings"))));
      const own = found.members.find((member) => member.is_this).name;
      const remaining = here.map((member) => member.name).join(", ");
      const goOn = async () => {
        if (typed.value !== own) throw new Error(`Type ${own} to confirm.`);
        await ask("recover", { keep: own });
        kept = remaining;
        await refresh();
      };
      parts.push(el("section", {}, el("h2", {}, "2. Or recover from the remaining nodes"),
        el("p", {}, `Do this only if the other nodes are permanently lost and none of them can start again. The cluster continues with ${remaining}. Writes that only the lost nodes had committed are lost, and those nodes can join again only as new nodes.`),
        found.without_copy.length > 0 && el("p", { class: "bad" }, `No remaining node has a copy of these tables, whose rows are lost: ${found.without_copy.join(", ")}`),
        may("admin") ? el("div", { class: "row" }, el("label", {}, `Type ${own} to confirm: `, typed), button("Recover", goOn, { class: "risky" }))
          : el("p", {}, "This requires the role admin.")));
    }
    const hadFocus = document.activeElement === typed;
    fill(place, el("h1", {}, "Recovery from a lost quorum"), parts);
    if (hadFocus) typed.focus();
  };
  await refresh();
  return refresh;
}
