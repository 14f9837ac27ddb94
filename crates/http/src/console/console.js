// The console's frame: routing, login and connection errors.

import { Refused, ask, el, may, news, session } from "./page.js";
import { showError } from "./dialog.js";
import { lab } from "./lab.js";
import { overview } from "./overview.js";
import { alarms } from "./alarms.js";
import { tables } from "./tables.js";
import { metrics } from "./metrics.js";
import { clients } from "./clients.js";
import { processes } from "./processes.js";
import { backups } from "./backups.js";
import { commands } from "./commands.js";
import { recovery, restart } from "./guides.js";
import { logs } from "./logs.js";
import { audit } from "./audit.js";
import { help } from "./help.js";
import { nodes } from "./nodes.js";
import { performance } from "./performance.js";
import { servers } from "./servers.js";
import { trace } from "./trace.js";

const pages = { "": overview, alarms, tables, metrics, clients, processes, backups, commands, logs, audit, restart, recovery, help, nodes, performance, servers, trace };
const EVERY_MS = 2000;
/** A page that has not been confirmed for this long is marked as stale. */
const STALE_MS = 4000;

const main = document.getElementById("main");
const trouble = document.getElementById("trouble");
const logout = document.getElementById("logout");
const user = document.getElementById("user");

let shown = 0, confirmedAt, staleness;

/** Marks the page as stale. */
function complain(cause) {
  trouble.hidden = false;
  trouble.textContent = confirmedAt ? `${cause} The data on this page is stale: it is from ${confirmedAt.toLocaleTimeString()}.` : cause;
  main.classList.add("stale");
}

/** Records that the page is current. */
function markCurrent() {
  [confirmedAt, trouble.hidden] = [new Date(), true];
  main.classList.remove("stale");
  clearTimeout(staleness);
  staleness = setTimeout(complain, STALE_MS, "This node does not reply.");
}

/** Fetches the session and shows the logged-in user. */
async function meet() {
  // A lab responds even if none of its nodes does.
  Object.assign(session, await ask("session").finally(() => void lab()));
  user.textContent = session.protected ? `${session.user} (${session.role})` : "";
  logout.hidden = !session.protected;
  document.querySelector('header a[href="#/trace"]').hidden = !may("admin");
}

/** Shows the page named by the URL and refreshes it while it is displayed. */
async function show() {
  const turn = ++shown;
  const [name = "", ...rest] = location.hash.replace(/^#\/?/, "").split("/").map(decodeURIComponent);
  for (const link of document.querySelectorAll("header nav a")) {
    const isHere = link.getAttribute("href").replace(/^#\/?/, "") === name;
    if (isHere) link.setAttribute("aria-current", "page"); else link.removeAttribute("aria-current");
  }
  const page = pages[name] ?? overview;
  const place = el("div");
  let refresh;
  while (turn === shown) {
    try {
      if (!session.user) await meet();
      if (refresh) await refresh(); else refresh = (await page(place, rest)) ?? (() => {});
      if (turn !== shown) return;
      if (!place.isConnected) {
        main.replaceChildren(place);
        scrollTo(0, 0);
      }
      markCurrent();
    } catch (failed) {
      if (turn !== shown) return;
      clearTimeout(staleness);
      if (failed instanceof Refused && failed.status === 401) return session.user ? location.reload() : login();
      complain(failed.message.replace(/\.?$/, "."));
      await news(EVERY_MS, () => {});
      continue;
    }
    await news(EVERY_MS, markCurrent);
  }
}

function login() {
  trouble.hidden = true;
  main.classList.remove("stale");
  const told = el("p", { class: "bad", role: "alert" });
  const name = el("input", { name: "user", value: "default", autocomplete: "username", "aria-label": "User" });
  const password = el("input", { name: "password", type: "password", autocomplete: "current-password", placeholder: "Password", "aria-label": "Password", required: true });
  const form = el("form", {
    onsubmit: async (event) => {
      event.preventDefault();
      try {
        await ask("login", { user: name.value, password: password.value });
        start();
      } catch (failed) { told.textContent = failed.message; password.select(); }
    },
  }, name, password, el("button", { class: "main" }, "Log in"), told);
  main.replaceChildren(el("section", { class: "login" }, el("h1", {}, "Log in"), form));
  password.focus();
}

// A reload also discards all that the scripts remember of the session, such as its commands.
logout.addEventListener("click", () => ask("logout", {}).then(() => location.reload(), (failed) => showError(failed.message)));

async function start() {
  ask("status").then((status) => {
    document.getElementById("node").textContent = status.name;
    document.title = `${status.name} – Mnemon`;
  }).catch(() => {});
  show();
}

addEventListener("hashchange", show);
start();
