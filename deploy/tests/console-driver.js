// How the browser test starts nodes, opens pages and presses buttons.

const assert = require("node:assert/strict");
const { spawn } = require("node:child_process");
const { createInterface } = require("node:readline");
const { on, once } = require("node:events");
const { mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } = require("node:fs");
const { connect } = require("node:net");
const { tmpdir } = require("node:os");
const { basename, join } = require("node:path");

const { PROGRAM, PICTURES, ASSETS, SCREENSHOTS } = process.env;
const WITHIN = 60_000;
const PICTURE_MAX = 100_000;
const PAGES = {
  "": /^(Healthy|Degraded|Warning|Critical|Unavailable|Partly|Failing|Data lost)/, "nodes/n2": "/ n2", performance: "Performance", trace: "Trace", "help/node_down": "Node down",
  alarms: "Alarms", tables: "Tables", metrics: "Metrics", clients: "Clients", processes: "Processes", servers: "Servers", backups: "Backups",
  commands: "Commands", logs: "Logs", audit: "Audit", restart: "Rolling restart", recovery: "Recovery from a lost quorum",
};
const DESK = { viewport: { width: 1100, height: 800 } };
const PHONE = { viewport: { width: 390, height: 800 }, colorScheme: "dark", isMobile: true, hasTouch: true };

const environment = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(MNEMON_|DISPLAY$|WAYLAND_DISPLAY$)/.test(name)));
const step = (text) => console.log(`- ${text}`);

/** A lab of three nodes: where its console is, and its command line. */
async function lab() {
  const child = spawn(PROGRAM, ["lab", "3", "--console"], { stdio: ["pipe", "pipe", "inherit"], env: environment });
  const lines = createInterface({ input: child.stdout });
  const url = await new Promise((found, failed) => {
    lines.on("line", (line) => { if (line.startsWith("console  ")) found(line.slice(9)); });
    child.once("exit", (status) => failed(new Error(`the lab has ended with status ${status}`)));
  });
  const ended = new Promise((gone) => child.once("exit", gone));
  // The lab echoes a command when the one before it is done.
  const run = async (line) => {
    child.stdin.write(`${line}\nhelp\n`);
    for await (const [said] of on(lines, "line", { signal: AbortSignal.timeout(WITHIN) })) if (said === "> help") return;
  };
  return { url, run, end: () => { child.stdin.end(); return ended; } };
}

/** Fills the disc of a node, and returns the function that frees it. */
function fillDisc(disc) {
  const ballast = join(disc, "ballast");
  assert.throws(() => writeFileSync(ballast, Buffer.alloc(256 << 20)), { code: "ENOSPC" });
  return () => rmSync(ballast);
}

/** Runs `work` with a node of its own, whose data is on a disc of 256 MiB that no other process has mounted. */
async function withNode(flags, work, variables = {}) {
  const disc = mkdtempSync(join(tmpdir(), "mnemon-console-"));
  const serve = [PROGRAM, "serve", "--data", join(disc, "data"), "--resp", "127.0.0.1:0", "--http", "127.0.0.1:0", "--log", "error", ...flags];
  const mount = ["--map-root-user", "--mount", "sh", "-c", 'mount -t tmpfs -o size=256m tmpfs "$0" && exec "$@"', disc];
  const child = spawn("unshare", [...mount, ...serve], { stdio: ["ignore", "pipe", "inherit"], env: { ...environment, ...variables } });
  const ended = once(child, "exit");
  try {
    const banner = {};
    for await (const line of createInterface({ input: child.stdout })) {
      const [name, value] = line.trim().split(/\s+/);
      banner[name.toLowerCase()] = value;
      if (name === "stop") break;
    }
    assert.ok(banner.stop, "the node has not started");
    const root = `/proc/${child.pid}/root${disc}`;
    const kill = () => child.kill("SIGKILL") && ended;
    await work({ url: new URL("/", banner.http).href, resp: banner.resp, line: banner.line, disc: root, fillDisc: () => fillDisc(root), kill, signal: (name) => child.kill(name) });
  } finally {
    child.kill();
    child.kill("SIGCONT");
    await ended;
    rmSync(disc, { recursive: true });
  }
}

/** A page with cookies of its own. */
async function newPage(browser, device = DESK) {
  const page = await browser.newPage({ ...device, locale: "en-GB", timezoneId: "UTC" });
  page.setDefaultTimeout(WITHIN);
  if (ASSETS) await page.route("**/console/*.{js,css}", (route) => route.fulfill({ path: join(ASSETS, basename(route.request().url())) }));
  return page;
}

const button = (place, name) => place.getByRole("button", { name, exact: true });
const alarm = (page, hasText) => page.locator(".alarms li:not(.incident)", { hasText });
/** An alarm, or the incident in which it is folded. */
const problem = (page, hasText) => page.locator("section > .alarms > li", { hasText }).first();
const row = (page, hasText) => page.locator("tbody tr", { hasText }).first();
const inLab = (page, node, verb) => button(page.locator("#lab .row", { hasText: node }), verb);
const redrawn = async (part) => part.page().waitForFunction((before) => !before.isConnected, await part.elementHandle());

/** Presses a button that asks first, and agrees. */
async function agree(pressed, comment) {
  await pressed.click();
  const dialog = pressed.page().getByRole("dialog");
  if (comment) await dialog.getByLabel("Comment").fill(comment);
  await dialog.locator("button.main").click();
}

/** Something of the API, as a page would ask for it. */
async function api(url, path, body) {
  const headers = { "x-mnemon-console": "1", "content-type": "application/json", origin: url.replace(/\/$/, "") };
  const response = await fetch(`${url}api/v1/${path}`, body === undefined ? { headers } : { method: "POST", headers, body: JSON.stringify(body) });
  const answer = await response.json();
  assert.ok(response.ok, `${path}: ${JSON.stringify(answer)}`);
  return answer;
}

const command = (url, ...words) => api(url, "command", { words });

/** Chooses a file for the page's upload button. */
const choose = (page, name, buffer) => page.locator("input[type=file]").setInputFiles({ name, mimeType: "text/plain", buffer });

/** Runs `work` while `action` is repeated every 50 ms. */
async function repeating(action, work) {
  const timer = setInterval(action, 50);
  await work().finally(() => clearInterval(timer));
}

/** Runs `work` while a Redis client keeps sending a command. */
async function withLoad(node, line, work) {
  const client = connect(Number(node.resp.split(":").at(-1)), "127.0.0.1").resume();
  await repeating(() => client.write(`${line}\r\n`), work).finally(() => client.destroy());
}

const headline = (page, hasText) => page.locator("h1", { hasText }).waitFor();

async function open(page, url, name) {
  await page.goto(`${url}#/${name}`);
  await page.locator("h1", { hasText: PAGES[name] }).waitFor();
}

async function logIn(page, url, user, password) {
  await page.goto(url);
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill(password);
  await button(page, "Log in").click();
}

async function picture(page, name, height = page.viewportSize().height) {
  if (!PICTURES) return;
  mkdirSync(PICTURES, { recursive: true });
  const path = join(PICTURES, `${name}.png`);
  await page.screenshot({ path, clip: { x: 0, y: 0, width: page.viewportSize().width, height } });
  assert.ok(statSync(path).size < PICTURE_MAX, `${path} has ${statSync(path).size} bytes`);
}

/** Saves the page as a desktop and a phone show it, light and dark, if SCREENSHOTS names a directory. */
async function everyLook(page, name) {
  if (!SCREENSHOTS) return;
  for (const [device, { viewport }] of Object.entries({ phone: PHONE, desk: DESK })) {
    await page.setViewportSize(viewport);
    for (const colorScheme of ["dark", "light"]) {
      await page.emulateMedia({ colorScheme });
      await page.screenshot({ path: join(SCREENSHOTS, `${name}-${device}-${colorScheme}.png`) });
    }
  }
}

module.exports = {
  DESK, PAGES, PHONE, PICTURES, agree, alarm, api, button, choose, command, everyLook, headline, inLab, lab, logIn, newPage, open, picture, problem, redrawn,
  repeating, row, step, withLoad, withNode,
};
