// @ts-check
// Derives the state of a cluster from the reports of its nodes.

/** @import {Alarm, Group, Incident, Member, Status} from "./types.js" */
/** @import {Signals} from "./signals.js" */

import { worded } from "./chart.js";
import { number } from "./page.js";
import { combined } from "./signals.js";

/** A follower lags if it needs this long to acknowledge an entry. */
const LAGGING_MS = 1000;
/** A node is starved of CPU if its threads wait for one longer than this, in percent of one thread. */
const STARVED_PERCENT = 50;
/** The shares of failed commands from which the cluster is degraded, and failing. */
const [ERRING_PERCENT, FAILING_PERCENT] = [5, 50];

/**
 * @typedef {{members: Member[], statuses: Status[], groups: Group[], alarms: Alarm[], incident: ?Incident, signals: Map<string, Signals>}} Cluster
 * @typedef {{kind: "cut" | "lag" | "move", from: string, to: string, label: string, text: string, isOneWay?: boolean}} Finding
 */

/** @type {(signals: Signals | undefined) => boolean} */
export const isStarved = (signals) => (signals?.cpu_wait ?? 0) > STARVED_PERCENT;

/** @type {(from: string, to: string, isOneWay: boolean) => Finding} */
const cut = (from, to, isOneWay) =>
  ({ kind: "cut", from, to, isOneWay, label: "✕", text: `${from} cannot reach ${to}${isOneWay ? `, but ${to} reaches ${from}` : ""}` });

/**
 * The cut links, lagging replicas and moving partitions.
 * @param {Cluster} cluster
 * @returns {Finding[]}
 */
export function findings({ statuses, groups }) {
  /** @type {Finding[]} */
  const found = [];
  const statusOf = (/** @type {string} */ name) => statuses.find((status) => status.name === name);
  /** Whether traffic is known to arrive in this direction. In a one-way cut of the lab, no connection can be completed. */
  const arrives = (/** @type {string} */ from, /** @type {string} */ to) =>
    statusOf(to)?.heard?.includes(from) === true || statusOf(from)?.cut_inbound?.includes(to) === true;
  for (const { name: from, unreachable, replication } of statuses) {
    for (const to of unreachable ?? []) {
      const other = statusOf(to);
      // This direction works, and the replies are lost.
      if (arrives(from, to) && !arrives(to, from)) {
        if (!other) found.push(cut(to, from, true));
        continue;
      }
      // Without a report from the other node, the opposite direction is unknown.
      const isOneWay = other?.unreachable?.includes(from) === false || (other !== undefined && arrives(to, from) && !arrives(from, to));
      found.push(cut(from, to, isOneWay));
    }
    for (const { node: to, entries, ms } of replication?.lags ?? []) {
      if (ms < LAGGING_MS || unreachable?.includes(to)) continue;
      const label = worded(Math.round(ms / 100) / 10, "seconds");
      found.push({ kind: "lag", from, to, label, text: `${to} lags ${label} behind ${from} (${number(entries)} entries)` });
    }
  }
  /** @type {Map<string, number>} */
  const moves = new Map();
  for (const { nodes, moving = {} } of groups) {
    for (const targets of Object.values(moving)) {
      const ends = [nodes.find((node) => !targets.includes(node)) ?? nodes[0], targets.find((node) => !nodes.includes(node))];
      if (ends.every(Boolean)) moves.set(ends.join("\n"), (moves.get(ends.join("\n")) ?? 0) + 1);
    }
  }
  for (const [ends, count] of moves) {
    const [from, to] = ends.split("\n");
    found.push({ kind: "move", from, to, label: `${count} to ${to}`, text: `Partitions moving from ${from} to ${to}: ${count}` });
  }
  return found;
}

/**
 * The worst condition of a cluster.
 * @param {Cluster} cluster
 * @returns {[colour: string, text: string]}
 */
export function headline(cluster) {
  const { members, statuses, groups, alarms, incident, signals } = cluster;
  const voters = members.filter((member) => member.role !== "follower");
  if (members.length && 2 * voters.filter((voter) => voter.state === "up").length <= voters.length) return ["bad", "Unavailable: no quorum"];
  if (groups.some((group) => group.up.length < group.needed)) return ["bad", "Partly unavailable: some tables have too few copies"];
  const named = (/** @type {Alarm} */ alarm) => `${alarm.name.replaceAll(/[_-]/g, " ")} on ${alarm.node}`;
  if (incident?.severity === "critical") return ["bad", `Critical: ${incident.text}`];
  const critical = alarms.find((alarm) => alarm.severity === "critical");
  if (critical) return ["bad", `Critical: ${named(critical)}`];
  const { commands, errors } = combined([...signals.values()]);
  // A command that is refused before it runs is counted only as an error.
  const failedPercent = errors ? (100 * errors) / Math.max(commands ?? 0, errors) : 0;
  const failures = `${number(failedPercent)} % of commands fail`;
  if (failedPercent >= FAILING_PERCENT) return ["bad", `Failing: ${failures}`];
  const loss = alarms.find((alarm) => alarm.name === "data_lost");
  if (loss) return ["warn", `Data lost: ${loss.text}`];
  const problems = [
    ...members.filter((member) => member.state !== "up").map(({ name, state }) => `${name} is ${state === "down" ? state : "unreachable"}`),
    ...findings(cluster).filter((found) => found.kind !== "move").map((found) => found.text),
    ...statuses.filter((status) => !status.ready).map((status) => `${status.name} is not ready`),
    ...members.filter(({ name }) => !statuses.some((status) => status.name === name)).map(({ name }) => `${name} does not reply`),
    ...failedPercent >= ERRING_PERCENT ? [failures] : [],
  ];
  if (problems.length) return ["warn", `Degraded: ${problems[0]}`];
  const [warning, starved] = [alarms.find((alarm) => alarm.name !== "cpu"), [...signals].find(([, of]) => isStarved(of))];
  if (starved && !warning) return ["warn", `Degraded: ${starved[0]} is starved of CPU`];
  return alarms.length ? ["warn", `Warning: ${named(warning ?? alarms[0])}`] : ["good", "Healthy"];
}
