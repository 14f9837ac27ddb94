// Controls to kill and start the nodes of `mnemon lab`. The lab serves them, so they work even if no node is
// running.

import { ask, button, el, fill, session } from "./page.js";

const EVERY_MS = 1000;
const place = document.getElementById("lab");
const states = { running: "good", killed: "bad", stopped: "bad", frozen: "warn" };

async function refresh(isDone) {
  const { nodes, busy } = await ask("lab");
  const act = (node, verb) => async () => {
    await ask(`lab/nodes/${node.name}/${verb}`, {});
    await refresh(true);
  };
  const shown = nodes.map((node) => el("span", { class: "row" }, el("strong", {}, node.name), el("span", { class: states[node.state] }, node.state),
    node.state === "running" ? button("Kill", act(node, "kill"), { class: "risky" }) : button("Start", act(node, "start"))));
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
