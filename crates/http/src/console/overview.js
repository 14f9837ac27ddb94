// The state and the totals of the cluster, and the active alarms.

import { counted, current } from "./alarms.js";
import { worded } from "./chart.js";
import { headline, isStarved } from "./health.js";
import { RESOURCES, rates } from "./nodes.js";
import { bytes, el, fill, number, seconds, table, watch } from "./page.js";
import { jobs, jobsOf, moves } from "./placement.js";
import { combined, signalReader } from "./signals.js";
import { topology } from "./topology.js";

const SAMPLES = 150;
const NAMED = 3;
const history = { commands: [], latency_p99: [], errors: [], hit_rate: [] };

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
  if (sample == null) return;
  history[name].push(sample);
  if (history[name].length > SAMPLES) history[name].shift();
}

/** How many more node failures the cluster can tolerate. */
function survival({ members: nodes, groups, statuses }) {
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
  const isRunning = (name) => statuses.some((status) => status.name === name);
  if (statuses.some((status) => status.unreachable?.some(isRunning))) return el("p", { class: "warn" }, "A link is cut, so a node failure may cause an outage.");
  return el("p", { class: "good" }, spare === 1 ? "The cluster can tolerate one node failure." : `The cluster can tolerate ${spare} node failures.`);
}

const states = { up: "good", down: "bad", silent: "bad" };

const CPU_WAIT = "Time that the node's threads waited for a CPU; 100 % is one thread that always waits.";

function cpuWait(signals) {
  return el("span", { class: isStarved(signals) && "warn", title: CPU_WAIT }, signals?.cpu_wait == null ? "–" : `${number(signals.cpu_wait)} %`);
}

function nodeList(cluster) {
  const { members, statuses, signals } = cluster;
  const rows = (members.length ? members : statuses).map(({ name, state = "up" }) => ({ name, state, status: statuses.find((of) => of.name === name) }));
  const [cpu, ...others] = RESOURCES.map(([title, show, isNumber]) => [title, ({ status }) => status && show(status), isNumber]);
  const list = table([
    ["Node", ({ name }) => el("a", { href: `#/nodes/${encodeURIComponent(name)}` }, name)],
    ["State", ({ state }) => el("span", { class: states[state] }, state)],
    cpu, ["CPU wait", ({ name, status }) => status && cpuWait(signals.get(name))], ...others,
    ["Version", ({ status }) => status?.version],
  ], rows, "");
  if (!members.length) return el("section", {}, list, el("p", { class: "dim" }, "This node is not in a cluster."));
  return el("section", { class: "cluster" }, topology(cluster),
    el("div", {}, survival(cluster), list, el("p", {}, el("a", { href: "#/restart" }, "Rolling restart"))));
}

export async function overview(place) {
  const readSignals = signalReader();
  const refresh = async () => {
    const [active, { nodes }, { groups }, { splits }, { nodes: reports }, { tables }] =
      await Promise.all(["alarms", "nodes", "placement", "splits", "cluster", "cluster/tables?limit=10000"].map(watch));
    const statuses = reports.map((report) => report.status).filter(Boolean);
    // A node whose status has come through another node is up, although the link to it is cut.
    const members = nodes.map((node) => (statuses.some(({ name }) => name === node.name) ? { ...node, state: "up" } : node));
    const signals = await readSignals(statuses.map((status) => status.name));
    const cluster = { members, statuses, groups, signals, ...active };
    const sum = (all, read) => all.reduce((total, of) => total + read(of), 0);
    // In a lab, a different node may be responding by now.
    if (members.length) document.getElementById("node").textContent = members.find((member) => member.is_this)?.name;
    const now = combined([...signals.values()]);
    // The status gives a more recent rate, from its second report on.
    const commands = sum(statuses, (status) => rates(status).commands);
    if (!Number.isNaN(commands)) now.commands = commands;
    for (const name of Object.keys(history)) note(name, now[name]);
    const alarms = el("section", {}, counted("Alarms", active), current(active, refresh), el("p", {}, el("a", { href: "#/alarms" }, "Alarm history")));
    const [colour, state] = headline(cluster);
    fill(place,
      el("h1", { class: `headline ${colour}` }, state),
      el("div", { class: "cards" },
        card("Commands per second", number(now.commands), history.commands),
        card(members.length > 1 ? "Highest p99 latency" : "p99 latency", worded(now.latency_p99, "seconds"), history.latency_p99),
        card("Errors per second", worded(now.errors, "count"), history.errors),
        card("Hit rate", worded(now.hit_rate, "percent"), history.hit_rate)),
      el("p", { class: "totals" }, [
        ["Memory", bytes(sum(statuses, (status) => status.resident_bytes ?? status.bytes))], ["Records and keys", number(sum(tables, (of) => of.rows))],
        ["Clients", number(sum(statuses, (status) => status.clients))],
      ].map(([title, value]) => el("span", {}, el("span", { class: "dim" }, title), ` ${value}`))),
      active.incident ? [alarms, nodeList(cluster)] : [nodeList(cluster), alarms],
      moves(groups), jobs(jobsOf(reports), refresh),
      splits.length > 0 && el("section", {}, el("h2", {}, "Network splits"), table([
        ["Started", (split) => new Date(split.began_ms).toLocaleString()],
        ["Unreachable nodes", (split) => split.nodes.join(", ")],
        ["Duration", (split) => seconds(split.lasted_ms / 1000) + (split.is_over ? "" : " so far")],
        ["Refused writes", (split) => number(split.refused_writes), true],
      ], splits.toReversed(), "")));
  };
  await refresh();
  return refresh;
}
