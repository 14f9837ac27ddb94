// Current alarms with their remedies, and the alarm history.

import { comment as askComment } from "./dialog.js";
import { ask, button, el, fill, may, seconds, session, table, watch } from "./page.js";

const colour = { warning: "warn", critical: "bad" };
const named = (alarm) => [alarm.name.replaceAll(/[_-]/g, " "), alarm.subject || (alarm.node && `on ${alarm.node}`)].filter(Boolean).join(" ");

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
  return [cure && el("p", {}, cure), command && el("pre", {}, command)];
}

const word = ({ acknowledged }) =>
  acknowledged && el("p", { class: "dim" }, `Acknowledged by ${acknowledged.user}${acknowledged.comment ? `: ${acknowledged.comment}` : "."}`);

/** The active alarms, each with its description and remedy. */
export function current(alarms, refresh) {
  if (!alarms.length) return el("p", { class: "good" }, "No active alarms.");
  return el("ul", { class: "alarms" }, alarms.map((alarm) => el("li", { class: colour[alarm.severity] },
    el("strong", {}, named(alarm)), " ", el("span", { class: "chip" }, alarm.severity), " ",
    alarm.since_s != null && el("span", { class: "dim" }, `for ${seconds(alarm.since_s)} `),
    el("p", {}, alarm.text), cure(alarm), el("p", {}, el("a", { href: `#/help/${alarm.name}` }, "About this alarm")),
    word(alarm), actions(alarm, refresh))));
}

const time = (ms) => new Date(ms).toLocaleString();

export async function alarms(place) {
  const refresh = async () => {
    const [{ alarms }, { entries }] = await Promise.all([watch("alarms"), watch("alarms/history?limit=200")]);
    fill(place, el("h1", {}, "Alarms"),
      el("section", {}, el("h2", {}, "Active"), current(alarms, refresh)),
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
