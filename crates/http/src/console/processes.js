// The processes of any node: the busiest ones, the supervision tree, and the details of one process, which
// can be stopped.

import { confirmed } from "./dialog.js";
import { ask, button, bytes, el, facts, fill, may, number, seconds, table, watch } from "./page.js";

const SORTS = [["busy", "busy time"], ["handled", "messages"], ["mailbox", "queued messages"], ["memory", "memory"]];
const ACTIONS = { restart: "restarted it", no_restart: "left it stopped", escalate: "exceeded its restart limit and stopped" };
const CRASHES_SHOWN = 20;
const nameOf = (process) => process.name ?? process.child ?? process.module ?? process.pid;
/** Mailboxes above the alarm threshold are red. */
const waiting = (count) => el("span", { class: count > 5000 ? "bad" : count > 0 ? "warn" : "" }, number(count));

/** The result of stopping a process, for the page that shows its replacement. */
let news;

export async function processes(place, [node = "", chosen = "", sort = "busy"]) {
  const { nodes } = await ask("nodes");
  const of = node && `node=${encodeURIComponent(node)}`;
  const to = (pid, by = sort) => `#/processes/${[node, pid, by].map(encodeURIComponent).join("/")}`;
  const link = (process) => el("a", { href: to(process.pid) }, nameOf(process) || process.pid);
  const told = el("p", { role: "status", class: news?.className }, news?.text);
  news = undefined;
  let before = new Map(), asked, last, drawn;

  /** A process's rate per second since the last refresh. */
  const rate = (process, field) => {
    const last = before.get(process.pid);
    return last && (process[field] - last[field]) / ((performance.now() - asked) / 1000);
  };
  const busiest = (found) => {
    if (found === last) return drawn;
    drawn = table([
      ["Process", link], ["Kind", (process) => process.kind],
      ["Busy time", (process) => (process.busy_us < 1e6 ? `${number(process.busy_us / 1000)} ms` : seconds(process.busy_us / 1e6)), true],
      ["% of a core now", (process) => { const share = rate(process, "busy_us"); return share == null ? "–" : (share / 1e4).toFixed(1); }, true],
      ["Messages", (process) => number(process.handled), true],
      ["Messages per second", (process) => number(rate(process, "handled")), true],
      ["Queued", (process) => waiting(process.mailbox), true], ["Memory", (process) => bytes(process.memory), true],
    ], found.processes, "");
    before = new Map(found.processes.map((process) => [process.pid, process]));
    [asked, last] = [performance.now(), found];
    return drawn;
  };
  const branch = (process) => {
    const about = [link(process), ` ${process.kind} `, el("span", { class: "dim" },
      `${process.pid}, ${number(process.handled)} messages, ${number(process.links)} links, ${number(process.monitors)} monitors, ${seconds(process.uptime_ms / 1000)}`),
    process.mailbox > 0 && [" ", waiting(process.mailbox), " queued"],
    process.last_exit && el("span", { class: "warn" }, ` restarted after: ${process.last_exit}`)].flat();
    const attributes = process.pid === chosen ? { "aria-current": "true" } : {};
    if (!process.children.length && !process.hidden) return el("div", { class: "leaf", ...attributes }, about);
    return el("details", { open: true, "data-pid": process.pid, ...attributes }, el("summary", {}, about), process.children.map(branch),
      process.hidden > 0 && el("div", { class: "leaf dim" }, `and ${number(process.hidden)} more`));
  };
  const names = (list) => list.length > 0 && list.flatMap((other) => [el("a", { href: to(other.pid) }, other.name || other.pid), " "]);
  const details = ({ process, ...more }) => {
    const end = async () => {
      const name = nameOf(process);
      if (!await confirmed(`Kill ${name}? Its work in progress is lost, and all linked processes exit with it. Its supervisor restarts it.`, "Kill")) return;
      const ended = await ask(`processes/${encodeURIComponent(process.pid)}/end`, { node });
      news = ended.successor
        ? { className: "good", text: `${name} was killed and restarted as ${ended.successor}.` }
        : { className: process.child ? "warn" : "", text: `${name} was killed and has not been restarted.` };
      location.hash = to(ended.successor ?? "");
    };
    return el("section", {}, el("h2", {}, nameOf(process)), facts([
      ["PID", process.pid], ["Kind", process.kind], ["Module", process.module], ["Started by", more.parent && names([more.parent])],
      ["Uptime", seconds(process.uptime_ms / 1000)], ["Last exit", process.last_exit],
      ["Queued messages", `${number(process.mailbox)} of at most ${number(more.mailbox_limit)}`], ["Messages handled", number(process.handled)],
      ["Links", names(more.links)], ["Monitors", names(more.monitors)], ["Monitored by", names(more.monitored_by)],
      ["Traps exits", more.traps_exits ? "yes" : "no"], ["State", more.state && el("pre", {}, more.state)],
    ]), may("operator") && el("p", {}, button("Kill process", end, { class: "risky" })));
  };

  const refresh = async () => {
    const one = chosen && watch(`processes/${encodeURIComponent(chosen)}?${of}`).catch((failed) => {
      if (failed.word === "NOPROCESS") return null;
      throw failed;
    });
    const [top, tree, about, { crashes }] = await Promise.all([watch(`processes?limit=12&sort=${sort}&${of}`), watch(`tree?limit=50&${of}`), one,
      watch(`crashes?${of}`)]);
    const closed = new Set([...place.querySelectorAll("details:not([open])")].map((branch) => branch.dataset.pid));
    const choice = nodes.length > 1 && el("nav", { "aria-label": "Nodes" }, nodes.map(({ name, is_this: isThis }) =>
      el("a", { href: `#/processes/${encodeURIComponent(name)}`, "aria-current": (node ? name === node : isThis) && "page" }, name)));
    const sorts = el("p", {}, "Sort by: ", SORTS.flatMap(([by, text]) => [by === sort ? el("strong", {}, text) : el("a", { href: to(chosen, by) }, text), " · "]).slice(0, -1));
    fill(place, el("h1", {}, "Processes"), choice, told,
      chosen && (about ? details(about) : el("section", {}, el("p", { class: "warn" }, `The process ${chosen} has exited.`))),
      crashes.length > 0 && el("section", {}, el("h2", {}, "Crash reports"), table([
        ["Time", (crash) => new Date(crash.time_ms).toLocaleString()], ["Process", (crash) => `${crash.name} ${crash.pid}`], ["Reason", (crash) => el("code", {}, crash.reason)],
        ["Supervisor", (crash) => (crash.action ? [el("a", { href: to(crash.supervisor) }, crash.supervisor), ` ${ACTIONS[crash.action]}`] : "no action")],
      ], crashes.slice(0, CRASHES_SHOWN), "")),
      el("section", {}, sorts, busiest(top)),
      el("section", {}, el("h2", {}, `${number(tree.count)} processes`), tree.processes.map(branch)),
      tree.global_names.length > 0 && el("section", {}, el("h2", {}, "Global names"), table([["Name", (name) => name.name], ["Node", (name) => name.node]], tree.global_names, "")),
      tree.groups.length > 0 && el("section", {}, el("h2", {}, "Groups"), table([["Group", (group) => group.group], ["Node", (group) => group.node], ["Members", (group) => number(group.members), true]], tree.groups, "")));
    for (const branch of place.querySelectorAll("details")) branch.open = !closed.has(branch.dataset.pid);
  };
  await refresh();
  return refresh;
}
