// Live and historical metrics. The URL holds the selected series, nodes and time range, so it can be
// bookmarked.

import { ask, button, el, fill, seconds } from "./page.js";
import { named } from "./alarms.js";
import { chart } from "./chart.js";

const [MINUTE, HOUR] = [60_000, 3_600_000];
const RANGES = { "2m": ["2 minutes", 2 * MINUTE], "10m": ["10 minutes", 10 * MINUTE], "1h": ["1 hour", HOUR], "6h": ["6 hours", 6 * HOUR], "1d": ["1 day", 24 * HOUR], "7d": ["7 days", 168 * HOUR] };
/** The series of the default dashboard, with their titles. */
const DASHBOARD = {
  commands: "Commands per second", latency_p99: "Command latency, 99th percentile", sync_p99: "Disk sync latency, 99th percentile",
  replication_lag: "Replication lag in log entries", cpu: "CPU usage, in percent of one core", memory: "Resident memory",
  machine_disc_free: "Free disk space", conflicts: "Transaction conflicts per second",
};
/** The most series that a node returns at once. */
const SERIES_MAX = 32;
const DEFAULT_NODES_MAX = 8;
/** The series whose increases are marked on all charts. */
const EVENTS = { elections: ["election", (node) => `${node} won an election`], jobs: ["job", () => "a job was submitted"] };
/** The minimum refresh interval. The values of long ranges change less often than the page refreshes. */
const rest = (range) => (range <= HOUR ? 1_000 : 20_000);

const bounded = (length) => Math.min(Math.max(length, MINUTE), RANGES["7d"][1]);
/** A range is one of `RANGES` or, after a zoom, a number of seconds like "90s". */
const lengthOf = (range) => RANGES[range]?.[1] ?? bounded(parseInt(range, 10) * 1000);

/** Parses the URL: a range, then series, nodes prefixed with "@", and the end time prefixed with "=". */
function read(words) {
  const known = words.filter(Boolean);
  const [range, ...others] = known;
  const series = others.filter((word) => !/^[@=]/.test(word));
  return {
    range: Object.hasOwn(RANGES, range ?? "") || /^\d+s$/.test(range) ? range : "10m",
    series: new Set(known.length ? series : Object.keys(DASHBOARD)),
    nodes: new Set(others.filter((word) => word.startsWith("@")).map((word) => word.slice(1))),
    until: Number(others.find((word) => word.startsWith("="))?.slice(1)) || null,
  };
}

function keep(state) {
  const words = [state.range, ...state.series, ...[...state.nodes].map((node) => `@${node}`), state.until && `=${state.until}`];
  history.replaceState(null, "", `#/metrics/${words.filter(Boolean).map(encodeURIComponent).join("/")}`);
}

const absent = (node, failed) => `${node} is not shown: ${failed.message.replace(/\.?$/, ".")}`;

/** A checkbox that toggles a member of a set. */
function box(set, value, shown, help, change) {
  const input = el("input", { type: "checkbox", value, checked: set.has(value), onchange: () => {
    if (input.checked) set.add(value); else set.delete(value);
    change();
  } });
  return el("label", { title: help }, input, ` ${shown}`);
}

function picker(series, state, change) {
  const groups = Map.groupBy(series, (of) => of.group);
  return [...groups].map(([group, members]) => el("fieldset", {}, el("legend", {}, group),
    members.map((of) => box(state.series, of.name, of.name.replace(/^table_(\w+):(.*)$/s, "$2, $1"), of.help, change))));
}

/** The time range controls, and the zoom callback for the charts. */
function timeControls(state, now, change) {
  const range = el("select", { "aria-label": "Time", onchange: () => { state.range = range.value; change(); } });
  const length = () => lengthOf(state.range);
  const offer = () => fill(range, Object.entries({ [state.range]: [seconds(length() / 1000), length()], ...RANGES })
    .sort(([, [, one]], [, [, other]]) => one - other).map(([value, [shown]]) => el("option", { value, selected: value === state.range }, shown)));
  const show = (wanted, until) => {
    const whole = Math.round(bounded(wanted) / 1000);
    state.range = Object.keys(RANGES).find((name) => lengthOf(name) === whole * 1000) ?? `${whole}s`;
    state.until = until >= now() ? null : Math.round(until);
    offer();
    return change();
  };
  const around = (middle, wanted) => show(wanted, middle + bounded(wanted) / 2);
  const go = (by) => () => show(length(), (state.until ?? now()) + by * length() / 2);
  // A live chart stays live.
  const scale = (by) => () => around(state.until ? state.until - length() / 2 : Infinity, length() * by);
  offer();
  return {
    controls: [range, button("Earlier", go(-1)), button("Later", go(1)), button("Now", go(Infinity)), button("Zoom in", scale(1 / 2)), button("Zoom out", scale(2))],
    zoom: (from, to) => around((from + to) / 2, to - from),
  };
}

export async function metrics(place, words) {
  const state = read(words);
  const charts = new Map();
  const [choice, nodeChoice, drawings, told] = [el("div", { class: "picker" }), el("span", { class: "row" }), el("div", { class: "columns" }), el("p", { class: "warn", role: "status" })];
  let asked = -Infinity, listed = -Infinity, turn = 0, now = Date.now(), own, members, names = new Map(), shownNames = "", shownNodes = "";

  const change = () => {
    keep(state);
    asked = -Infinity;
    return refresh().catch((failed) => { told.textContent = failed.message; });
  };
  const length = () => lengthOf(state.range);
  const { controls, zoom } = timeControls(state, () => now, change);

  /** Loads the available series and nodes. */
  async function list() {
    const [address, { nodes }] = [location.hash, await ask("nodes")];
    own = nodes.find((node) => node.is_this)?.name ?? (await ask("status")).name;
    const others = nodes.filter((node) => !node.is_this).map((node) => node.name);
    if (!members && !words.some(Boolean)) state.nodes = new Set(others.slice(0, DEFAULT_NODES_MAX - 1));
    members = nodes.map((node) => node.name);
    // The URL names this node too, because another node may serve it later.
    const chosen = [...new Set([own, ...state.nodes.add(own)])];
    if (nodes.length && location.hash === address && address.startsWith("#/metrics")) keep(state);
    const found = await Promise.all(chosen.map((name) =>
      ask(`metrics/series?node=${encodeURIComponent(name)}`).catch((failed) => ({ series: [], problem: absent(name, failed) }))));
    names = new Map(found.flatMap((of) => of.series).map((of) => [of.name, of]));
    const nowNames = [...names.keys()].join("\n");
    if (nowNames !== shownNames) {
      const focused = choice.contains(document.activeElement) && document.activeElement.value;
      fill(choice, picker([...names.values()], state, change));
      if (focused) [...choice.querySelectorAll("input")].find((input) => input.value === focused)?.focus();
      shownNames = nowNames;
    }
    if (others.join("\n") !== shownNodes) {
      fill(nodeChoice, others.length > 0 && el("span", {}, `${own} and`), others.map((name) => box(state.nodes, name, name, `Show ${name} beside this node`, () => { listed = -Infinity; return change(); })));
      shownNodes = others.join("\n");
    }
    return found.map((of, at) => [chosen[at], new Set(of.series.map((of) => of.name)), of.problem]);
  }
  let known = [];

  async function refresh() {
    // The request shows that the node still replies.
    if (performance.now() - asked < rest(length())) return ask("session");
    const mine = ++turn;
    asked = performance.now();
    if (asked - listed > MINUTE || known.some(([, , problem]) => problem)) [known, listed] = [await list(), asked];
    const to = state.until ?? 0;
    const from = state.until ? state.until - length() : -length();
    const problems = [];
    const answers = await Promise.all(known.map(async ([node, has, problem]) => {
      const series = [...new Set([...state.series, ...Object.keys(EVENTS)])].filter((name) => has.has(name)).slice(0, Math.max(SERIES_MAX, state.series.size)).map((name) => `&series=${encodeURIComponent(name)}`);
      if (!series.length) {
        if (state.series.size) problems.push(problem ?? `${node} has none of these series.`);
        return { node, series: [] };
      }
      const query = `metrics/history?from=${from}&to=${to}${series.join("")}&node=${encodeURIComponent(node)}`;
      return ask(query).catch((failed) => {
        problems.push(absent(node, failed));
        return { node, series: [] };
      });
    }));
    const { entries } = await ask("alarms/history?limit=200");
    if (mine !== turn) return;
    now = answers.find((answer) => answer.now_ms)?.now_ms ?? now;
    told.textContent = problems.join(" ");
    const events = entries.map((alarm) => ({ kind: "alarm", time: alarm.raised_ms, text: named(alarm) }));
    const lines = new Map();
    for (const { node, times_ms: times, series } of answers) {
      for (const { name, unit, values } of series) {
        const [kind, describe] = EVENTS[name] ?? [];
        if (kind) events.push(...times.filter((_, at) => values[at] > 0).map((time) => ({ kind, time, text: describe(node) })));
        if (!state.series.has(name)) continue;
        lines.set(name, [...(lines.get(name) ?? []), { name: node, node: Math.max(0, members.indexOf(node)), times, values }]);
        if (!charts.has(name)) charts.set(name, chart(DASHBOARD[name] ?? `${names.get(name).help.replace(/\.$/, "")} (${name})`, unit, zoom));
      }
    }
    const shown = [...lines.keys()].map((name) => charts.get(name).node);
    if (shown.length !== drawings.children.length || shown.some((node, at) => node !== drawings.children[at])) {
      fill(drawings, shown.length ? shown : el("section", {}, el("p", { class: "dim" }, "No series selected.")));
    }
    const end = state.until ?? now;
    // The container has no width until it is attached to the page.
    const draw = () => { for (const [name, own] of lines) charts.get(name).draw(own, end - length(), end, events); };
    draw();
    if (!place.isConnected) requestAnimationFrame(draw);
  }

  fill(place, el("h1", {}, "Metrics"),
    el("div", { class: "row" }, controls, nodeChoice),
    el("section", {}, el("details", { class: "choice" }, el("summary", {}, "Choose series"), choice)), told,
    el("div", { class: "row" }, ["▲ alarm", "◆ election", "■ job"].map((text) => el("span", { class: `event ${text.slice(2)}` }, text))), drawings);
  await refresh();
  return refresh;
}
