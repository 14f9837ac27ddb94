// A chart of values over time: lines, axes, the values under the pointer, and all of them as a table.

import { bytes, el, fill, table } from "./page.js";

const HEIGHT = 170;
const [LEFT, RIGHT, TOP, BOTTOM] = [74, 12, 16, 24];
const COLORS = 8;
const ROWS = 120;
/** A drag shorter than this many pixels counts as a click. */
const DRAG_MIN = 8;
const [MINUTE, HOUR, DAY] = [60_000, 3_600_000, 86_400_000];
const STEPS = [MINUTE, 2 * MINUTE, 5 * MINUTE, 10 * MINUTE, 15 * MINUTE, 30 * MINUTE, HOUR, 2 * HOUR, 3 * HOUR, 6 * HOUR, 12 * HOUR, DAY, 2 * DAY];

const SYMBOLS = { alarm: "▲", election: "◆", job: "■" };

/** The class that colours the node at a position in the list of members. */
export const nodeColour = (index) => `color-${index % COLORS}`;

export function drawn(tag, attributes, ...children) {
  const made = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.append(...children);
  return made;
}

const short = (value) => value.toLocaleString("en", { maximumFractionDigits: value < 10 ? 2 : value < 100 ? 1 : 0 });

function duration(value) {
  const [size, unit] = [[1, "s"], [1e-3, "ms"], [1e-6, "µs"], [1e-9, "ns"]].find(([size]) => value >= size) ?? [1, "s"];
  return `${short(value / size)} ${unit}`;
}

/** A value with its unit. */
export function worded(value, unit) {
  if (value == null) return "–";
  if (unit === "seconds") return duration(value);
  if (unit === "percent") return `${short(value)} %`;
  if (unit.startsWith("bytes")) return bytes(Math.round(value)) + (unit === "bytes" ? "" : "/s");
  return short(value) + (unit === "per second" ? "/s" : "");
}

/** The grid spacing: 1, 2 or 5 times a round magnitude of the unit. */
function spacing(most, unit) {
  const size = unit.startsWith("bytes") ? 1024 ** Math.max(0, Math.floor(Math.log(most / 2) / Math.log(1024))) : 1;
  const rough = most / size / 4;
  const power = 10 ** Math.floor(Math.log10(rough));
  return size * power * [1, 2, 5, 10].find((step) => step * power >= rough * 0.999);
}

/** Times on the axis, in the local time of the browser. */
function* marks(from, to, room) {
  const step = STEPS.find((step) => (to - from) / step <= room) ?? STEPS.at(-1);
  const offset = new Date(from).getTimezoneOffset() * MINUTE;
  for (let time = Math.ceil((from - offset) / step) * step + offset; time <= to; time += step) yield [time, step];
}

function marked(time, step) {
  const date = new Date(time);
  const isDay = step >= DAY || (date.getHours() === 0 && date.getMinutes() === 0);
  return isDay ? date.toLocaleDateString([], { month: "short", day: "numeric" }) : date.toLocaleTimeString([], { hour: "2-digit", minute: "2-digit" });
}

/** The index of the nearest time. */
function nearest(times, time) {
  let best = -1;
  for (let at = 0; at < times.length; at++) if (best < 0 || Math.abs(times[at] - time) <= Math.abs(times[best] - time)) best = at;
  return best;
}

/** The path of a line, with gaps for missing values. An isolated value is drawn as a dot. */
function outline(line, x, y) {
  let path = "";
  line.values.forEach((value, at) => {
    if (value == null) return;
    const isFirst = line.values[at - 1] == null;
    path += `${isFirst ? "M" : "L"}${x(line.times[at]).toFixed(1)} ${y(value).toFixed(1)}`;
    if (isFirst && line.values[at + 1] == null) path += "h0";
  });
  return path;
}

/** The latest values as a table. */
function listed(lines, unit) {
  const rows = new Map();
  lines.forEach((line, place) => line.times.forEach((exact, at) => {
    // Nodes sample their live values at different times, so round to 5 seconds.
    const time = exact - (exact % 5_000);
    if (!rows.has(time)) rows.set(time, []);
    rows.get(time)[place] = line.values[at];
  }));
  const latest = [...rows].sort(([a], [b]) => b - a);
  const columns = lines.map((line, place) => [line.name, ([, row]) => worded(row[place], unit), true]);
  return [table([["Time", ([time]) => new Date(time).toLocaleString()], ...columns], latest.slice(0, ROWS), "No data for this time range."),
    latest.length > ROWS && el("p", { class: "dim" }, `The latest ${ROWS} of ${latest.length}. GET /api/v1/metrics/history returns all of them.`)];
}

/** Calls `chosen` with both ends of a drag across the chart, in pixels. Returns the rectangle that shows the drag. */
function selection(svg, chosen) {
  const shade = drawn("rect", { class: "selection", y: TOP, height: HEIGHT - TOP - BOTTOM });
  let start = null;
  const offset = (event) => Math.min(Math.max(event.clientX - svg.getBoundingClientRect().left, LEFT), svg.clientWidth - RIGHT);
  const ends = (event) => [start, offset(event)].sort((a, b) => a - b);
  svg.addEventListener("pointerdown", (event) => {
    if (event.button !== 0) return;
    start = offset(event);
    svg.setPointerCapture(event.pointerId);
  });
  svg.addEventListener("pointermove", (event) => {
    if (start == null) return;
    const [left, right] = ends(event);
    shade.setAttribute("x", left);
    shade.setAttribute("width", right - left);
  });
  svg.addEventListener("pointerup", (event) => { if (start != null && Math.abs(offset(event) - start) >= DRAG_MIN) chosen(...ends(event)); });
  svg.addEventListener("lostpointercapture", () => { start = null; shade.setAttribute("width", 0); });
  return shade;
}

/** A chart of one series. A line is `{ name, node, times, values }`, where `node` is the index of its node. An event
 * is `{ kind, time, text }`. Dragging calls `zoom(from, to)`. */
export function chart(title, unit, zoom) {
  const svg = drawn("svg", { class: "chart", height: HEIGHT, tabindex: 0, role: "slider", "aria-label": `${title}: selected time` });
  const legend = el("ul", { class: "legend" });
  const when = el("span", { class: "dim" });
  const values = el("div", { class: "output" });
  const all = el("details", { ontoggle: () => list() }, el("summary", {}, "Values"), values);
  const node = el("section", {}, el("h2", {}, `${title} `, when), svg, legend, all);
  const cursor = drawn("line", { class: "cursor", y1: TOP, y2: HEIGHT - BOTTOM });
  let lines = [], from = 0, to = 1, width = 0, at = null;

  const x = (time) => LEFT + ((time - from) / (to - from)) * (width - LEFT - RIGHT);
  const timeAt = (offset) => from + ((offset - LEFT) / (width - LEFT - RIGHT)) * (to - from);
  const shade = selection(svg, (left, right) => zoom(timeAt(left), timeAt(right)));

  /** Shows the values under the pointer, or else the latest values. */
  function point() {
    const time = at ?? to;
    cursor.setAttribute("visibility", at == null ? "hidden" : "visible");
    cursor.setAttribute("x1", x(time));
    cursor.setAttribute("x2", x(time));
    const readings = lines.map((line) => worded(line.values[nearest(line.times, time)], unit));
    [...legend.children].forEach((entry, place) => { entry.querySelector("strong").textContent = readings[place]; });
    when.textContent = at == null ? "" : new Date(at).toLocaleString();
    svg.setAttribute("aria-valuemin", from);
    svg.setAttribute("aria-valuemax", to);
    svg.setAttribute("aria-valuenow", time);
    svg.setAttribute("aria-valuetext", `${new Date(time).toLocaleString()}: ${lines.map((line, place) => `${line.name} ${readings[place]}`).join(", ")}`);
  }

  function move(time) {
    const times = lines.find((line) => line.times.length)?.times ?? [];
    at = times[nearest(times, time)] ?? null;
    point();
  }

  svg.addEventListener("pointermove", (event) => move(timeAt(event.clientX - svg.getBoundingClientRect().left)));
  const leave = () => { at = null; point(); };
  svg.addEventListener("pointerleave", leave);
  svg.addEventListener("blur", leave);
  svg.addEventListener("keydown", (event) => {
    const times = lines.find((line) => line.times.length)?.times ?? [];
    const here = nearest(times, at ?? to);
    const next = { ArrowLeft: at == null ? here : here - 1, ArrowRight: here + 1, PageUp: here + 10, PageDown: here - 10, Home: 0, End: times.length - 1 }[event.key];
    if (event.key === "Escape") leave();
    else if (next == null || !times.length) return;
    else move(times[Math.min(Math.max(next, 0), times.length - 1)]);
    event.preventDefault();
  });

  function list() {
    if (!all.open) return;
    fill(values, listed(lines, unit));
  }

  function draw(newLines, newFrom, newTo, events) {
    [lines, from, to] = [newLines, newFrom, newTo];
    width = Math.max(svg.getBoundingClientRect().width || 700, 240);
    svg.setAttribute("viewBox", `0 0 ${width} ${HEIGHT}`);
    const most = Math.max(...lines.flatMap((line) => line.values.filter((value) => value != null)), 0) || 1;
    const step = spacing(most, unit);
    const top = Math.ceil((most / step) * 0.999) * step;
    const y = (value) => HEIGHT - BOTTOM - (value / top) * (HEIGHT - TOP - BOTTOM);
    const parts = [];
    for (let value = 0; value <= top * 1.001; value += step) {
      parts.push(drawn("line", { class: "grid", x1: LEFT, x2: width - RIGHT, y1: y(value), y2: y(value) }),
        drawn("text", { x: LEFT - 8, y: y(value) + 4, "text-anchor": "end" }, value ? worded(value, unit) : "0"));
    }
    for (const [time, step] of marks(from, to, Math.max(2, (width - LEFT) / 80))) {
      parts.push(drawn("line", { class: "grid", x1: x(time), x2: x(time), y1: TOP, y2: HEIGHT - BOTTOM }),
        drawn("text", { x: Math.min(x(time), width - 20), y: HEIGHT - 6, "text-anchor": "middle" }, marked(time, step)));
    }
    for (const { kind, time, text } of events.filter((event) => event.time >= from && event.time <= to)) {
      parts.push(drawn("g", { class: `event ${kind}` }, drawn("title", {}, `${new Date(time).toLocaleString()}: ${text}`),
        drawn("line", { x1: x(time), x2: x(time), y1: TOP, y2: HEIGHT - BOTTOM }), drawn("text", { x: x(time), y: TOP - 4 }, SYMBOLS[kind])));
    }
    const style = (line) => `line ${nodeColour(line.node)} node-${line.node % 4}`;
    svg.replaceChildren(...parts, ...lines.map((line) => drawn("path", { class: style(line), d: outline(line, x, y) })), shade, cursor);
    legend.replaceChildren(...lines.map((line) => el("li", {},
      drawn("svg", { class: "key", width: 26, height: 10, "aria-hidden": "true" }, drawn("path", { class: style(line), d: "M1 5H25" })),
      ` ${line.name} `, el("strong"))));
    point();
    list();
  }
  return { node, draw };
}
