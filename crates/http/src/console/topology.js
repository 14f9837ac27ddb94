// @ts-check
// The graph of a cluster's nodes and links. Each half of a link shows the view of the node at its end.

/** @import {Cluster} from "./health.js" */

import { drawn, nodeColour } from "./chart.js";
import { findings } from "./health.js";
import { el } from "./page.js";

const [WIDTH, HEIGHT, RADIUS] = [360, 300, 108];
/** A larger cluster is drawn without its working links and its captions. */
const DETAILED_MAX = 8;
const FINDINGS_MAX = 8;
const COLOURS = { cut: "bad", lag: "warn", move: "moving" };

/**
 * A link that is cut in one direction, as an arrow in that direction.
 * @param {{x: number, y: number}} from
 * @param {{x: number, y: number}} to
 * @param {number} size The radius of a node.
 * @returns {Element}
 */
function arrow(from, to, size) {
  const length = Math.hypot(to.x - from.x, to.y - from.y);
  const [dx, dy] = [(to.x - from.x) / length, (to.y - from.y) / length];
  const at = (/** @type {number} */ along, aside = 0) => [from.x + along * dx - aside * dy, from.y + along * dy + aside * dx];
  const [tip, [x, y]] = [length - size - 2, at(length / 2)];
  return drawn("g", { class: "link cut one-way bad" }, drawn("path", { d: `M${at(0)}L${at(tip - 12)}` }),
    drawn("polygon", { points: [at(tip), at(tip - 13, 7), at(tip - 13, -7)].join(" ") }), drawn("text", { x, y }, "✕"));
}

/**
 * @param {Cluster} cluster
 * @returns {HTMLElement}
 */
export function topology(cluster) {
  const { members, statuses } = cluster;
  const [found, isDetailed] = [findings(cluster), members.length <= DETAILED_MAX];
  const size = Math.min(26, (2.6 * RADIUS) / members.length);
  const places = members.map((member, index) => {
    const angle = (2 * Math.PI * index) / members.length;
    const [x, y] = [WIDTH / 2 + RADIUS * Math.sin(angle), HEIGHT / 2 + 4 - RADIUS * Math.cos(angle)];
    return { ...member, index, x, y, status: statuses.find((status) => status.name === member.name) };
  });
  const halves = places.flatMap((from) => places.filter((to) => to !== from).map((to) => {
    const finding = found.find((each) => each.from === from.name && each.to === to.name);
    const at = (/** @type {number} */ share) => [from.x + share * (to.x - from.x), from.y + share * (to.y - from.y)];
    if (finding?.isOneWay) return arrow(from, to, size);
    if (found.some((each) => each.isOneWay && each.from === to.name && each.to === from.name) || (!finding && !isDetailed)) return "";
    const [x, y] = at(0.36);
    return drawn("g", { class: finding ? `link ${finding.kind} ${COLOURS[finding.kind]}` : `link ${from.status ? "" : "unknown"}` },
      drawn("path", { d: `M${at(0)}L${at(0.5)}` }), finding ? drawn("text", { x, y }, finding.label) : "");
  }));
  const nodes = places.map(({ name, state, role, index, x, y, status }) => {
    const led = status?.replication?.leaders;
    const caption = state !== "up" ? state : [role === "leader" && "★", led && `leads ${led} ${led > 1 ? "groups" : "group"}`].filter(Boolean).join(" ");
    return drawn("a", { href: `#/nodes/${encodeURIComponent(name)}`, class: state === "up" ? "" : "bad", "aria-label": `${name}: ${state}, ${role}` },
      drawn("title", {}, `${name}: ${state}, ${role} of the cluster`),
      drawn("circle", { cx: x, cy: y, r: size, class: state === "up" ? nodeColour(index) : "absent" }),
      size > 12 ? drawn("text", { x, y, class: "name" }, name.length > 6 ? `…${name.slice(-5)}` : name) : "",
      isDetailed ? drawn("text", { x, y: y + (y < HEIGHT / 2 ? -1 : 1) * (size + 11) }, caption) : "");
  });
  const height = Math.max(...places.map((place) => place.y)) + size + 22;
  return el("div", { class: "topology" }, drawn("svg", { viewBox: `0 0 ${WIDTH} ${height}`, role: "group", "aria-label": "Nodes and links" }, ...halves, ...nodes),
    el("ul", {}, found.slice(0, FINDINGS_MAX).map(({ kind, text }) => el("li", { class: COLOURS[kind] }, text)),
      found.length > FINDINGS_MAX && el("li", { class: "dim" }, `and ${found.length - FINDINGS_MAX} more`)));
}
