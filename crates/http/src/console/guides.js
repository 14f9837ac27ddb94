// Two guides: a rolling restart, and recovery from a lost quorum. Each step explains its effect before it
// runs.

import { ask, button, el, fill, may, number, seconds, session, table, watch } from "./page.js";

const shell = (how, command) => el("div", {}, el("p", {}, how), command && el("pre", {}, command));

/** A node's progress in a rolling restart. */
function progress(node, plan, begun) {
  if (node.is_restarted && !node.problem) return el("span", { class: "good" }, `was restarted ${seconds(node.uptime_s)} ago`);
  if (node.problem) return el("span", { class: "warn" }, node.problem);
  if (node.name === begun) return "has to be restarted now";
  return node.name === plan.next ? "is next" : "";
}

const order = (plan, begun) => table([
  ["Node", (node) => el("strong", {}, node.name)], ["Role", (node) => node.role], ["Version", (node) => node.version],
  ["Running for", (node) => seconds(node.uptime_s), true], ["", (node) => progress(node, plan, begun)],
], plan.nodes, "");

/** A rolling restart. The URL holds its start time and the node in progress. */
export async function restart(place, [since, begun]) {
  const refresh = async () => {
    const plan = await watch(`rolling-restart${since ? `?since=${since}` : ""}`);
    const node = plan.nodes.find(({ name }) => name === plan.next);
    const go = (anyway) => async () => {
      const question = `${node.name} is restarted: its clients are disconnected and connect again, to it or to another node.`;
      if (!confirm([question, ...(anyway ? plan.risks : [])].join("\n\n"))) return;
      await ask(`rolling-restart/${encodeURIComponent(node.name)}`, { anyway });
      begun = node.name;
      history.replaceState(null, "", `#/restart/${since}/${encodeURIComponent(begun)}`);
      if (session.lab) await ask(`lab/nodes/${node.name}/restart`, {});
      await refresh();
    };
    const isSafe = !plan.risks.length;
    const risks = !isSafe && el("ul", { class: "warn" }, plan.risks.map((risk) => el("li", {}, risk)));
    let step;
    if (!since) {
      step = [el("p", {}, "The nodes are restarted one after another, the leader last, so that clients always find one. The guide tells which is next, whether the others suffice meanwhile, and when it is back."),
        risks, el("button", { class: "main", onclick: () => { location.hash = `#/restart/${plan.now_ms}`; } }, "Begin")];
    } else if (!node) {
      step = el("p", { class: "good" }, "All nodes were restarted, and are back.");
    } else if (!node.version || node.name === begun) {
      step = [el("h2", {}, node.version ? `Restart ${node.name}` : `Waiting for ${node.name}`),
        session.lab ? el("p", {}, "The lab starts it again.") : shell(node.how, node.command), el("p", { class: "dim" }, "The guide goes on when the node is back.")];
    } else {
      step = [el("h2", {}, `Next: ${node.name}`), isSafe ? el("p", { class: "good" }, "It is safe now: the other nodes suffice.") : risks,
        !may("operator") ? el("p", {}, "This needs the role operator.")
          : isSafe ? button(`Restart ${node.name}`, go(false), { class: "main" }) : button("Restart it all the same", go(true), { class: "risky" })];
    }
    fill(place, el("h1", {}, "Rolling restart"), el("section", {}, step), el("section", {}, order(plan, begun)));
  };
  await refresh();
  return refresh;
}

const later = (one, other) => (one[0] - other[0]) || (one[1] - other[1]);

/** Shows the remaining nodes of a cluster that has lost its quorum, and guides the recovery. */
export async function recovery(place) {
  const typed = el("input", { "aria-label": "The node's name", autocomplete: "off" });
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
      ["Last entry of its log", (member) => (member.last_entry ? `${number(member.last_entry[1])} of term ${number(member.last_entry[0])}` : el("span", { class: "bad" }, "cannot be reached"))],
      ["", (member) => member === best && lost.length > 0 && "has the most"],
    ], found.members, "");
    const parts = [el("section", {}, el("h2", {}, "What is there"), state)];
    if (kept) {
      parts.push(el("section", {}, el("h2", {}, "What is left to do"),
        el("p", { class: "good" }, `${kept} goes on alone, and takes writes.`),
        el("p", {}, "Let new nodes join it. The former ones can join as new ones only, each with an empty data directory:"),
        el("pre", {}, `mnemon serve --name NAME --cluster ADDRESS --join ${nodes.find((node) => node.is_this)?.address} --data EMPTY_DIRECTORY`)));
    } else if (reached > voters.length / 2) {
      parts.push(el("section", {}, el("p", { class: "good" }, "Most nodes can be reached, and nothing needs recovery."),
        lost.length > 0 && el("p", {}, "Start the others again; the overview shows how. Have the cluster forget those that are gone for good.")));
    } else {
      parts.push(el("section", {}, el("h2", {}, "1. Bring nodes back"),
        el("p", {}, "Nothing is lost as long as enough nodes come back. Try this first, with each that cannot be reached:"),
        lost.map((member) => shell(`${member.name}:`, nodes.find((node) => node.name === member.name)?.start || "start it on its machine, with its settings"))));
      const goOn = async () => {
        if (typed.value !== best.name) throw new Error(`Type ${best.name} to confirm.`);
        await ask("recover", { keep: best.name });
        kept = best.name;
        await refresh();
      };
      parts.push(el("section", {}, el("h2", {}, "2. Or go on with one that is left"),
        el("p", {}, `Only when the others are gone for good, and none of them can start again. ${best.name} then goes on alone. What only the lost nodes had agreed on is gone, and they can join again as new ones only.`),
        found.without_copy.length > 0 && best.is_this && el("p", { class: "bad" }, `${best.name} has no copy of these tables, whose rows are lost: ${found.without_copy.join(", ")}`),
        !best.is_this ? shell(`${best.name} has more than this node. On its machine:`, `mnemon ctl recover --keep ${best.name}`)
          : may("admin") ? el("div", { class: "row" }, el("label", {}, `Type ${best.name} to confirm: `, typed), button(`Go on with ${best.name} alone`, goOn, { class: "risky" }))
            : el("p", {}, "This needs the role admin.")));
    }
    const hadFocus = document.activeElement === typed;
    fill(place, el("h1", {}, "Recovery of a lost majority"), parts);
    if (hadFocus) typed.focus();
  };
  await refresh();
  return refresh;
}
