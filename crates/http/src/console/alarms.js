// Current alarms with their remedies, and the alarm history.

import { comment as askComment } from "./dialog.js";
import { ask, button, el, fill, may, seconds, session, table, watch, withoutRust } from "./page.js";

const TABLES_MAX = 20;
const colour = { warning: "warn", critical: "bad" };
/** The subjects of these alarms are internal identifiers. Their texts name the tables and nodes. */
const WITHOUT_SUBJECT = ["data_lost", "damaged_replica", "replica_replaced"];

/** The title of an alarm. */
export function named({ name, subject, node }) {
  const about = !WITHOUT_SUBJECT.includes(name) && (subject || (node && `on ${node}`));
  return [name.replaceAll(/[_-]/g, " "), about].filter(Boolean).join(" ");
}

/** The actions that an operator can take on an active alarm. */
function actions(alarm, refresh) {
  if (!may("operator")) return false;
  const act = (verb, effect) => async () => {
    const comment = await askComment(`${verb} the alarm "${named(alarm)}"? ${effect}`, verb);
    if (comment === null) return;
    await ask(`alarms/${verb.toLowerCase()}`, { name: alarm.name, subject: alarm.subject, comment });
    await refresh();
  };
  return el("span", { class: "actions" },
    !alarm.acknowledged && button("Acknowledge", act("Acknowledge", "Other operators see your comment, and the alarm triggers no further actions.")),
    button("Clear", act("Clear", "A cleared alarm is raised again only if its cause recurs or gets worse.")));
}

/** The remedy. In a lab, it points to the node's button. */
function cure({ name, cure, command }) {
  if (session.lab && name === "node_down") return el("p", {}, "Start it with its button above.");
  return [cure && el("p", {}, withoutRust(cure)), command && el("pre", {}, command)];
}

const word = ({ acknowledged }) =>
  acknowledged && el("p", { class: "dim" }, `Acknowledged by ${acknowledged.user}${acknowledged.comment ? `: ${acknowledged.comment}` : "."}`);

const heading = (title, { severity, since_s: since }) =>
  [el("strong", {}, title), " ", el("span", { class: "chip" }, severity), " ", since != null && el("span", { class: "dim" }, `for ${seconds(since)} `)];

const item = (alarm, refresh) => el("li", { class: colour[alarm.severity] }, heading(named(alarm), alarm),
  el("p", {}, alarm.text), cure(alarm), el("p", {}, el("a", { href: `#/help/${alarm.name}` }, "About this alarm")),
  word(alarm), actions(alarm, refresh));

/** An incident, with its alarms folded inside. They stay unfolded when the page is redrawn. */
function incidentItem(incident, members, refresh) {
  const { tables, commands } = incident;
  const acknowledged = members.filter((alarm) => alarm.acknowledged).length;
  return el("li", { class: `incident ${colour[incident.severity]}` }, heading("Incident", incident), el("p", {}, incident.text),
    tables.length > 0 && el("p", {}, `Unavailable tables: ${tables.slice(0, TABLES_MAX).join(", ")}`, tables.length > TABLES_MAX && ` and ${tables.length - TABLES_MAX} more`),
    el("p", {}, incident.next_step),
    session.lab ? commands.length > 0 && el("p", {}, "In the lab, use the Start buttons above.") : commands.map((command) => el("pre", {}, command)),
    el("details", { open: document.querySelector(".incident details")?.open },
      el("summary", {}, `${members.length} alarms`, acknowledged > 0 && `, ${acknowledged} acknowledged`),
      el("ul", { class: "alarms" }, members.map((alarm) => item(alarm, refresh)))));
}

const outside = (alarms, incident) => alarms.filter((_, at) => !incident?.alarms.includes(at));

/** A heading with the number of active alarms, in which an incident counts once. */
export function counted(title, { alarms, incident }) {
  const count = outside(alarms, incident).length + (incident ? 1 : 0);
  return el("h2", {}, title, count > 0 && [" ", el("span", { class: "chip count" }, String(count))]);
}

/** The active alarms, each with its description and remedy. Those of an incident are one item. */
export function current({ alarms, incident = null }, refresh) {
  if (!alarms.length) return el("p", { class: "good" }, "No active alarms.");
  return el("ul", { class: "alarms" }, incident && incidentItem(incident, incident.alarms.map((at) => alarms[at]), refresh),
    outside(alarms, incident).map((alarm) => item(alarm, refresh)));
}

const time = (ms) => new Date(ms).toLocaleString();

export async function alarms(place) {
  const refresh = async () => {
    const [active, { entries }] = await Promise.all([watch("alarms"), watch("alarms/history?limit=200")]);
    fill(place, el("h1", {}, "Alarms"),
      el("section", {}, counted("Active", active), current(active, refresh)),
      el("section", { class: "history" }, el("h2", {}, "History"), table([
        ["Raised", (entry) => time(entry.raised_ms)],
        ["Duration", (entry) => (entry.cleared_ms == null ? el("strong", {}, "active") : seconds((entry.cleared_ms - entry.raised_ms) / 1000))],
        ["Alarm", (entry) => el("span", { class: colour[entry.severity] }, named(entry))],
        ["Description", (entry) => [entry.text, word(entry), entry.cleared_by && el("p", { class: "dim" }, `cleared by ${entry.cleared_by}`)]],
        ["Seen by", (entry) => entry.nodes.join(", ")],
      ], entries.toReversed(), "No alarms have been raised.")));
  };
  await refresh();
  return refresh;
}
