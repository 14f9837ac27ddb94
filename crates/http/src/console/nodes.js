// @ts-check
// The resources of a node, and its page.

/** @import {Alarm, Columns, Lag, Member, Refresh, Status} from "./types.js" */

import { current } from "./alarms.js";
import { worded } from "./chart.js";
import { confirmed } from "./dialog.js";
import { Refused, ask, button, bytes, el, facts, fill, may, number, seconds, table, watch } from "./page.js";
import { outcome } from "./placement.js";

/** @type {Map<string, {status: Status, commands?: number, cpu?: number}>} */
const previous = new Map();

/**
 * A node's commands per second and its busy cores since its previous report.
 * @param {Status} status
 * @returns {{commands?: number, cpu?: number}}
 */
export function rates(status) {
  const last = previous.get(status.name);
  const ms = status.uptime_ms - (last?.status.uptime_ms ?? Infinity);
  if (last && ms >= 0 && ms < 500) return last;
  const now = !last || ms < 0 ? { status } : {
    status,
    commands: Math.max(0, (1000 * (status.commands - last.status.commands)) / ms),
    cpu: status.resources.cpu_ms == null ? undefined : (status.resources.cpu_ms - Number(last.status.resources.cpu_ms)) / ms,
  };
  previous.set(status.name, now);
  return now;
}

/**
 * @param {string} label
 * @param {?number | undefined} used
 * @param {?number | undefined} total
 * @param {string} [text] The default is a percentage.
 * @returns {HTMLElement | string}
 */
function gauge(label, used, total, text) {
  if (used == null || !total) return text ?? "–";
  return el("span", { class: "gauge" }, text ?? `${number((100 * used) / total)} %`,
    el("meter", { value: used / total, low: 0.85, high: 0.95, optimum: 0, "aria-label": label }));
}

/** @type {Columns<Status>} */
export const RESOURCES = [
  ["CPU", (status) => gauge("CPU", rates(status).cpu, status.resources.cores)],
  ["Memory", (status) => gauge("Memory", status.resident_bytes, status.resources.memory_limit_bytes, bytes(status.resident_bytes))],
  ["Disk", ({ resources }) => gauge("Disk", resources.disc_used_bytes, resources.disc_total_bytes)],
  ["Commands", (status) => worded(rates(status).commands, "per second"), true],
];

/**
 * The button that removes a member.
 * @param {Member} member
 * @param {HTMLElement} result
 * @returns {HTMLElement}
 */
function removal({ name, state, is_this: isThis }, result) {
  const [label, verb, effects] = state === "up"
    ? ["Remove from the cluster", "remove", "It moves its copies and partitions to the other nodes, and stops. Its clients are disconnected."]
    : ["Forget", "forget", "It loses its vote and its copies, and can join again only as a new node. Do this only if it is permanently lost."];
  return button(label, async () => {
    const hint = isThis ? " It serves this page, so you will need the console of another node." : "";
    if (!await confirmed(`Remove ${name} from the cluster permanently? ${effects}${hint}`, label)) return;
    result.textContent = `Removing ${name}…`;
    const path = `nodes/${encodeURIComponent(name)}/${verb}`;
    const reply = await ask(path, {}).catch(async (/** @type {unknown} */ refusal) => {
      if (!(refusal instanceof Refused) || refusal.word !== "LOCALDATA") throw refusal;
      const isAccepted = await confirmed(`${name} ${refusal.message}.`, "Remove and lose these rows");
      return isAccepted ? ask(path, { accept_data_loss: true }) : null;
    }).finally(() => fill(result));
    if (reply) result.textContent = outcome({ ended: true, ...reply });
  }, { class: "risky" });
}

/**
 * @param {Status} status
 * @returns {(HTMLElement | null)[]}
 */
function details(status) {
  const { disc, resources, replication, backups } = status;
  const latency = (/** @type {number} */ us) => worded(us / 1e6, "seconds");
  /** @type {Columns<Lag>} */
  const lag = [["Follower", (of) => of.node], ["Lag", (of) => latency(of.ms * 1000), true], ["Entries", (of) => number(of.entries), true]];
  return [
    el("div", { class: "cards" }, RESOURCES.map(([title, show]) => el("div", {}, el("small", {}, title), el("strong", {}, show(status))))),
    el("section", {}, facts([
      ["State", status.ready ? "ready" : el("span", { class: "bad" }, status.failures.join("; "))],
      ["Version", status.version], ["Uptime", seconds(status.uptime_ms / 1000)], ["Redis clients", status.resp && `${number(status.clients)} on ${status.resp}`],
      ["Rows", `${number(status.rows)} in ${bytes(status.bytes)}`], ["Limit for rows", resources.max_memory_bytes && bytes(resources.max_memory_bytes)],
      ["Commits", number(status.commits)], ["Transaction conflicts", number(status.conflicts)],
      ["Data directory", disc?.directory], ["Free disk space", resources.disc_total_bytes && bytes(resources.disc_total_bytes - Number(resources.disc_used_bytes))],
      ["Log of local tables", disc && bytes(disc.log_bytes)], ["Sync latency", disc && `mean ${latency(disc.sync_mean_us)}, longest ${latency(disc.sync_longest_us)}`],
      ["Last checkpoint", disc?.checkpoint_age_s != null && `${seconds(disc.checkpoint_age_s)} ago`],
      ["Last backup", backups?.age_s == null ? "none" : `${seconds(backups.age_s)} ago`],
    ])),
    replication && el("section", {}, el("h2", {}, "Replication"), facts([
      ["Groups led", `${replication.leaders} of ${replication.replicas}`], ["Elections won", number(replication.elections_won)],
      ["Forwarded requests", `${number(replication.forwarded)} sent, ${number(replication.received)} received`],
      ["Cannot reach", status.unreachable?.join(", ")],
    ]), table(lag, replication.lags, "")),
  ];
}

/**
 * @param {HTMLElement} place
 * @param {string[]} words
 * @returns {Promise<Refresh>}
 */
export async function nodes(place, [name = ""]) {
  const [result, encoded] = [el("p", { class: "dim", role: "status" }), encodeURIComponent(name)];
  const links = [["Processes", `processes/${encoded}`], ["Logs", `logs//${encoded}`]];
  const refresh = async () => {
    /** @type {[{nodes: Member[]}, {nodes: {name: string, status: Status}[]}, {alarms: Alarm[]}]} */
    const [members, reports, { alarms }] = await Promise.all([watch("nodes"), watch("cluster"), watch("alarms")]);
    const [member, status] = [members.nodes.find((of) => of.name === name), reports.nodes.find((of) => of.name === name)?.status];
    fill(place, el("h1", {}, el("a", { href: "#/" }, "Overview"), ` / ${name}`),
      el("div", { class: "row" }, member && el("span", { class: "dim" }, `${member.role} at ${member.address}`),
        status && links.map(([text, page]) => el("a", { href: `#/${page}` }, text))),
      status ? details(status) : el("section", { class: "bad" }, member ? `${name} does not reply.` : `${name} is not a member of the cluster.`),
      el("section", {}, el("h2", {}, "Alarms"), current({ alarms: alarms.filter((alarm) => [alarm.node, alarm.subject].includes(name)) }, refresh)),
      may("admin") && members.nodes.length > 1 && member && removal(member, result), result);
  };
  await refresh();
  return refresh;
}
