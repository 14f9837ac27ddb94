// The merged log of all nodes, with search, paging and live follow.

import { ask, button, el, fill, may, number } from "./page.js";

const LEVELS = ["error", "warn", "info", "debug", "trace"];
const colour = { error: "bad", warn: "warn" };
/** In follow mode, the list is reloaded when it exceeds this many lines. */
const MOST = 3000;

const time = (ms) => new Date(ms).toLocaleString(undefined, { dateStyle: "short", timeStyle: "medium" });
const shown = (line) => el("li", {},
  el("time", { class: "dim", datetime: new Date(line.time_ms).toISOString() }, time(line.time_ms)), " ",
  el("span", { class: colour[line.level] ?? "dim" }, line.level), " ", el("strong", {}, line.node), " ",
  el("span", { class: "text" }, line.text), " ", el("span", { class: "dim" }, line.target));

/** A select box. The first pair is the default, which the URL omits. */
const choice = (label, name, pairs, value) => el("label", {}, `${label} `, el("select", { name },
  pairs.map(([word, text]) => el("option", { value: word, selected: word === value }, text))));

/** Changes what one node, or all of them, write to the log. */
async function levelControl(node) {
  const [level, result] = [choice(`Make ${node || "all nodes"} log`, "written", [], ""), el("span", { class: "dim", role: "status" })];
  const showCurrent = async () => {
    const statuses = (await ask("cluster")).nodes.map(({ status }) => status).filter(({ name }) => !node || name === node);
    const levels = new Set(statuses.map((status) => status.log_level));
    const common = levels.size === 1 && LEVELS.find((word) => levels.has(word));
    const varied = statuses.map(({ name, log_level: word }) => `${name}: ${word || "unknown"}`).join(", ") || "unknown";
    fill(level.control, !common && el("option", { value: "", disabled: true, selected: true }, varied),
      LEVELS.map((word) => el("option", { selected: word === common }, word)));
  };
  await showCurrent();
  return el("div", { class: "row" }, level, button("Apply", async () => {
    if (!level.control.value) throw new Error("Choose a level.");
    const { nodes, missing } = await ask("log-level", { level: level.control.value, node });
    result.textContent = [`Changed on ${nodes.join(", ")} until the next restart.`, ...missing.map((of) => `Not on ${of.node}: ${of.cause}.`)].join(" ");
    await showCurrent();
  }), result);
}

export async function logs(place, [level = "", node = "", text = ""]) {
  const { nodes } = await ask("nodes");
  const filter = new URLSearchParams({ level, node, text });
  const list = el("ol", { class: "log", reversed: true });
  const [told, missing] = [el("p", { class: "dim", role: "status" }), el("p", { class: "warn", role: "status" })];
  let newer, older, waiting = [];

  const say = (page) => {
    missing.textContent = page.missing.map((of) => `The lines of ${of.node} are missing: ${of.cause}.`).join(" ");
    told.textContent = list.children.length || waiting.length ? "" : "No lines match. Each node stores only its most recent lines, in memory, until it restarts.";
  };
  const begin = async () => {
    const page = await ask(`logs?${filter}`);
    fill(list, page.lines.map(shown));
    ({ newer, older } = page);
    waiting = [];
    more.hidden = !older;
    say(page);
  };
  // New lines are held back, so that the list does not move while the user reads further down.
  const showWaiting = () => {
    list.prepend(...waiting.map(shown));
    waiting = [];
    fresh.hidden = true;
  };
  const fresh = el("button", { type: "button", class: "fresh", hidden: true, onclick: () => { showWaiting(); scrollTo({ top: 0 }); } });
  const more = button("Older lines", async () => {
    const page = await ask(`logs?${filter}&before=${encodeURIComponent(older)}`);
    list.append(...page.lines.map(shown));
    older = page.older;
    more.hidden = !older;
    say(page);
  });
  const follow = el("input", { type: "checkbox", checked: true });
  const search = el("form", {
    role: "search",
    onsubmit: (event) => {
      event.preventDefault();
      const words = ["level", "node", "text"].map((name) => encodeURIComponent(search.elements[name].value));
      location.hash = `#/logs/${words.join("/")}`;
    },
    onchange: (event) => { if (event.target.matches("select")) search.requestSubmit(); },
  },
  choice("Level", "level", [["", "all"], ...LEVELS.map((word) => [word, word === "error" ? word : `${word} and above`])], level),
  choice("Node", "node", [["", "all"], ...nodes.map(({ name }) => [name, name])], node),
  el("input", { name: "text", type: "search", value: text, placeholder: "Text", "aria-label": "Text", class: "wide" }),
  el("button", { class: "main" }, "Search"), el("label", {}, follow, " follow"));

  await begin();
  fill(place, el("h1", {}, "Logs"), may("admin") && await levelControl(node), el("section", {}, search, missing, told, fresh, list, more));
  return async () => {
    if (!follow.checked) return;
    if (list.children.length + waiting.length > MOST && scrollY < 100) return begin();
    // The nodes retain the lines that have not been fetched yet.
    if (waiting.length > MOST) return;
    const page = await ask(`logs?${filter}&limit=1000&after=${encodeURIComponent(newer)}`);
    newer = page.newer;
    waiting = [...page.lines, ...waiting];
    say(page);
    if (scrollY < 100) return showWaiting();
    fresh.hidden = !waiting.length;
    fresh.textContent = `${number(waiting.length)} new`;
  };
}
