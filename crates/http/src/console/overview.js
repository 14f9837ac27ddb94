// The status of the node and its cluster, and the active alarms.

import { current } from "./alarms.js";
import { ask, bytes, button, el, fill, facts, may, number, seconds, table, watch } from "./page.js";
import { jobs, jobsOf, moves, outcome } from "./placement.js";

const SAMPLES = 150;
const NAMED = 3;
const history = { commands: [], memory: [], rows: [] };
let last;

function curve(samples) {
  const svg = document.createElementNS("http://www.w3.org/2000/svg", "svg");
  svg.setAttribute("viewBox", `0 0 ${samples.length - 1} 100`);
  svg.setAttribute("preserveAspectRatio", "none");
  svg.setAttribute("aria-hidden", "true");
  const [least, most] = [Math.min(...samples), Math.max(...samples)];
  const height = (sample) => (most > least ? 95 - (90 * (sample - least)) / (most - least) : 50);
  const points = samples.map((sample, place) => `${place},${height(sample).toFixed(1)}`);
  const path = document.createElementNS(svg.namespaceURI, "path");
  path.setAttribute("d", `M${points.join("L")}`);
  svg.append(path);
  return svg;
}

function card(title, value, samples) {
  return el("div", {}, el("small", {}, title), el("strong", {}, value), samples && samples.length > 1 && curve(samples));
}

function note(name, sample) {
  history[name].push(sample);
  if (history[name].length > SAMPLES) history[name].shift();
}

/** How many more node failures the cluster can tolerate. */
function survival(nodes, groups) {
  const voters = nodes.filter((node) => node.role !== "follower");
  const up = voters.filter((node) => node.state === "up").length;
  const spareVoters = up - (Math.floor(voters.length / 2) + 1);
  if (spareVoters < 0) return el("p", { class: "bad" }, "The cluster has no quorum: writes to replicated tables are refused. ", el("a", { href: "#/recovery" }, "What to do"));
  const spareOf = (group) => {
    const spare = group.up.length - group.needed;
    return spare < 0 ? spare : Math.max(0, spare - group.catching_up.length);
  };
  const fewest = Math.min(...groups.map(spareOf));
  if (fewest <= 0) {
    const tight = groups.filter((group) => (fewest < 0 ? spareOf(group) < 0 : spareOf(group) === 0));
    const tables = tight.flatMap((group) => group.tables);
    const named = tables.slice(0, NAMED).join(", ") + (tables.length > NAMED ? ` and ${tables.length - NAMED} more` : "");
    const have = `${named} ${tables.length > 1 ? "have" : "has"}`;
    if (fewest < 0) return el("p", { class: "bad" }, `${have} ${tight.some((group) => group.up.length) ? "too few copies that are" : "no copy that is"} up.`);
    return el("p", { class: "warn" }, `The cluster cannot tolerate another node failure: ${have} ${tight.every((group) => group.up.length === 1) ? "one copy that is up" : "no copy to spare"}.`);
  }
  const spare = Math.min(spareVoters, fewest);
  if (spare === 0) return el("p", { class: "warn" }, "The cluster cannot tolerate another node failure.");
  return el("p", { class: "good" }, spare === 1 ? "The cluster can tolerate one node failure." : `The cluster can tolerate ${spare} node failures.`);
}

const states = { up: "good", down: "bad", silent: "bad" };

/** The nodes that a node can reach, according to its own report. */
function links(report) {
  if (!report?.unreachable) return el("span", { class: "dim" }, "unknown");
  return report.unreachable.length ? el("span", { class: "bad" }, `cannot reach ${report.unreachable.join(", ")}`) : el("span", { class: "good" }, "reaches all");
}

function cluster({ nodes, groups, reports }, told, refresh) {
  if (!nodes.length) return el("section", {}, el("h2", {}, "Cluster"), el("p", { class: "dim" }, "This node is not in a cluster."));
  const forget = async (node) => {
    const what = `Remove ${node.name} from the cluster? It loses its vote and its copies, and can join again only as a new node. Do this only if it is permanently lost.`;
    if (!confirm(what)) return;
    await ask(`nodes/${encodeURIComponent(node.name)}/forget`, {});
    await refresh();
  };
  const drain = async (node) => {
    const what = `Drain ${node.name}? It moves its copies and partitions to the other nodes, leaves the cluster permanently, and stops. Its clients are disconnected, and its local tables are not moved.`;
    if (!confirm(what + (node.is_this ? " It serves this page, so you will need to open the console of another node." : ""))) return;
    told.textContent = `Draining ${node.name}: ${outcome(await ask(`nodes/${encodeURIComponent(node.name)}/drain`, {}))}`;
  };
  const action = (node) => (node.state === "up" ? button("Drain", () => drain(node), { class: "risky" }) : button("Forget", () => forget(node), { class: "risky" }));
  const report = (node) => reports.find(({ name }) => name === node.name);
  const copies = (node) => groups.filter((group) => group.nodes.includes(node.name)).reduce((sum, group) => sum + group.tables.length, 0);
  return el("section", {}, el("h2", {}, "Cluster"), survival(nodes, groups), table([
    ["Node", (node) => (node.is_this ? el("strong", {}, node.name) : node.name)],
    ["State", (node) => el("span", { class: states[node.state] }, node.state)],
    ["Role", (node) => node.role],
    ["Links", (node) => links(report(node))],
    ["Version", (node) => report(node)?.version],
    ["Address", (node) => el("code", {}, node.address)],
    ["Placed tables and partitions", copies, true],
    ["", (node) => may("admin") && nodes.length > 1 && action(node)],
  ], nodes, ""), told, el("p", {}, el("a", { href: "#/restart" }, "Rolling restart")));
}

export async function overview(place) {
  const told = el("p", { class: "dim", role: "status" });
  const refresh = async () => {
    const [status, { alarms }, { nodes }, { groups }, { splits }, { nodes: reports }] =
      await Promise.all(["status", "alarms", "nodes", "placement", "splits", "cluster"].map(watch));
    const now = performance.now();
    if (last) note("commands", Math.max(0, ((status.commands - last.commands) * 1000) / (now - last.now)));
    last = { now, commands: status.commands };
    // In a lab, a different node may be responding by now.
    document.getElementById("node").textContent = status.name;
    note("memory", status.resident_bytes ?? status.bytes);
    note("rows", status.rows);
    const disc = status.disc;
    fill(place, 
      el("h1", {}, status.ready ? "Ready" : "Not ready"),
      el("div", { class: "cards" },
        card("Commands per second", number(history.commands.at(-1)), history.commands),
        card("Memory", bytes(status.resident_bytes ?? status.bytes), history.memory),
        card("Rows", number(status.rows), history.rows),
        card("Clients", number(status.clients)),
        card("Uptime", seconds(status.uptime_s))),
      el("section", {}, el("h2", {}, "Alarms"), current(alarms, refresh), el("p", {}, el("a", { href: "#/alarms" }, "Alarm history"))),
      cluster({ nodes, groups, reports }, told, refresh), moves(groups), jobs(jobsOf(reports), refresh),
      splits.length > 0 && el("section", {}, el("h2", {}, "Network splits"), table([
        ["Started", (split) => new Date(split.began_ms).toLocaleString()],
        ["Unreachable nodes", (split) => split.nodes.join(", ")],
        ["Duration", (split) => seconds(split.lasted_ms / 1000) + (split.is_over ? "" : " so far")],
        ["Refused writes", (split) => number(split.refused_writes), true],
      ], splits.toReversed(), "")),
      el("section", {}, el("h2", {}, "This node"), facts([
        ["Version", status.version], ["Redis clients connect to", status.resp],
        ["Commits", number(status.commits)], ["Transaction conflicts", number(status.conflicts)],
        ["Data directory", disc?.directory], ["Log", disc && bytes(disc.log_bytes)],
        ["Mean sync latency", disc && `${disc.sync_mean_us} µs, longest ${disc.sync_longest_us} µs`],
        ["Last checkpoint", disc?.checkpoint_age_s != null && `${seconds(disc.checkpoint_age_s)} ago`],
        ["Last backup", status.backups?.age_s != null ? `${seconds(status.backups.age_s)} ago` : "none"],
      ])));
  };
  await refresh();
  return refresh;
}
