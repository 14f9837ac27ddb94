// Controls to kill, start, freeze and cut off the nodes of `mnemon lab`. The lab serves them, so they work even if no
// node is running.

import { ask, button, el, fill, session } from "./page.js";

const EVERY_MS = 1000;
const place = document.getElementById("lab");
const states = { running: "good", killed: "bad", stopped: "bad", exited: "dim", frozen: "warn" };

async function refresh(isDone) {
  const { nodes, busy } = await ask("lab");
  const act = (label, path, attributes) => button(label, async () => {
    await ask(`lab/${path}`, {});
    await refresh(true);
  }, attributes);
  const shown = nodes.map(({ name, state, cut_off: cutOff }) => {
    const [on, isIsolated] = [(verb) => `nodes/${name}/${verb}`, cutOff.length === nodes.length - 1];
    const kill = act("Kill", on("kill"), { class: "risky" });
    const actions = { running: [kill, act("Freeze", on("freeze")), !isIsolated && act("Cut off", on("cut"))], frozen: [kill, act("Thaw", on("thaw"))] };
    return el("span", { class: "row" }, el("strong", {}, name), el("span", { class: states[state] }, state),
      isIsolated && cutOff.length > 0 && el("span", { class: "warn" }, "cut off"), actions[state] ?? act("Start", on("start")));
  });
  if (nodes.some((node) => node.cut_off.length)) shown.push(act("Heal", "heal"));
  // Do not redraw while a button's action is running.
  if (isDone || !place.querySelector("button:disabled")) fill(place, el("span", {}, busy ? `The lab: ${busy} …` : "The lab"), shown);
}

/** Shows the controls while the page is open, if there is a lab. */
export async function lab() {
  if (!session.lab || !place.hidden) return;
  place.hidden = false;
  for (;;) {
    await refresh().catch(() => fill(place, "The lab has stopped."));
    await new Promise((go) => setTimeout(go, EVERY_MS));
  }
}
