// The browser steps of `deploy/tests/console`. Each waits up to a minute for the result that a user would see.

const assert = require("node:assert/strict");
const { connect } = require("node:net");
const { gzipSync } = require("node:zlib");
const { chromium } = require("playwright-core");
const { wholeCluster } = require("./console-cluster.js");
const { data } = require("./console-data.js");
const { editor } = require("./console-editor.js");
const { faults } = require("./console-faults.js");
const { incident, restores } = require("./console-incidents.js");
const { secure } = require("./console-secure.js");
const { labTruth, nodeTruth } = require("./console-truth.js");
const { DESK, PAGES, PHONE, PICTURES, agree, alarm, api, button, command, everyLook, inLab, lab, logIn, newPage, open, picture, problem, redrawn, row, step, withNode } = require("./console-driver.js");

const { CHROMIUM = "/usr/bin/chromium", PARTS } = process.env;
const PASSWORD = "correct-horse";

/** Tables with text that a careless page would take for markup. */
async function fill(url) {
  await command(url, "T.CREATE", "orders", "ATTRS", "id:int,customer,total:int", "INDEX", "customer", "COPIES", "all");
  for (let id = 1; id <= 40; id++) {
    const customer = id % 7 ? ["Ada", "Grace", "Edsger"][id % 3] : "<img src=x onerror=alert(1)>";
    await command(url, "T.WRITE", "orders", JSON.stringify({ id, customer, total: id * 13 }));
  }
}

async function everyPage(browser, url) {
  for (const [where, options] of [["a desk", DESK], ["a phone in the dark", PHONE]]) {
    step(`Every page is there on ${where}, and nothing stands out of it.`);
    const page = await newPage(browser, options);
    const troubles = [];
    let bytes = 0;
    page.on("pageerror", (error) => troubles.push(error.message));
    page.on("console", (message) => { if (["error", "warning"].includes(message.type())) troubles.push(message.text()); });
    page.on("dialog", (dialog) => { troubles.push(`a dialog: ${dialog.message()}`); dialog.dismiss(); });
    page.on("response", async (response) => {
      if (/\.(js|css)$|\/$/.test(new URL(response.url()).pathname)) bytes += gzipSync(await response.body().catch(() => "")).length;
    });
    for (const name of Object.keys(PAGES)) {
      await open(page, url, name);
      // On a phone, `innerWidth` grows to the width of the page.
      const wide = await page.evaluate(() => document.documentElement.scrollWidth) - options.viewport.width;
      assert.doesNotMatch(await page.locator("main").innerText(), /\[object |undefined|NaN/);
      assert.ok(wide <= 1, `${name} is ${wide} pixels wider than the window on ${where}`);
      if (options === DESK) await everyLook(page, `page-${name.replace("/", "-")}`);
    }
    assert.deepEqual(troubles, [], "the browser complains");
    assert.ok(bytes > 0 && bytes < 100_000, `${bytes} bytes are loaded`);
    await page.close();
  }
}

async function keyboard(page, url) {
  step("The pages are reached with the keyboard.");
  await open(page, url, "");
  for (let presses = 0; presses < 40; presses++) {
    await page.keyboard.press("Tab");
    if ((await page.evaluate(() => document.activeElement.textContent)) === "Logs") break;
  }
  await page.keyboard.press("Enter");
  await page.locator("h1", { hasText: "Logs" }).waitFor();

  step("The focus stays where it is while a page is brought up to date.");
  await open(page, url, "");
  for (const control of [page.getByRole("link", { name: "Alarm history" }), inLab(page, "n2", "Kill")]) {
    await control.focus();
    await redrawn(control);
    await control.and(page.locator(":focus")).waitFor();
  }
}

async function records(page, url) {
  step("Records are text, whatever is in them.");
  await page.goto(`${url}#/tables/orders`);
  await page.getByText("<img src=x onerror=alert(1)>").first().waitFor();

  step("A record is found and edited, and a backup brings it back.");
  await open(page, url, "backups");
  await agree(button(page, "Take a backup"));
  await agree(button(page, "Verify"));
  await page.getByText(/Done: verif/).waitFor();
  await page.goto(`${url}#/tables/orders`);
  await row(page, "Ada").waitFor();
  await page.getByLabel("Search").fill('{"total":13}');
  await button(page, "Search").click();
  await row(page, "Ada").waitFor({ state: "detached" });
  await button(page, "Edit").click();
  await page.getByLabel("Record as JSON").fill('{"id":1,"customer":"Barbara","total":13}');
  await button(page, "Write").click();
  await row(page, "Barbara").waitFor();
  await open(page, url, "backups");
  await agree(button(page, "Restore"));
  await page.getByText(/Done: restor/).waitFor();
  assert.match(await typeCommand(page, url, "T.READ orders 1"), /Grace/);
}

/** What the page Commands answers. */
async function typeCommand(page, url, line) {
  await open(page, url, "commands");
  const answer = page.locator(".output pre:not(:empty)").nth(await page.locator(".output pre").count());
  await page.getByLabel("Command", { exact: true }).fill(line);
  await button(page, "Run").click();
  return answer.textContent();
}

async function copies(page, url) {
  step("The overview names a table that would not survive a node.");
  await command(url, "T.CREATE", "carts", "ATTRS", "id:int,total:int", "COPIES", "n1");
  await open(page, url, "");
  await page.getByText("carts has one copy").waitFor();
  await command(url, "T.DROP", "carts");
  await page.getByText("The cluster can tolerate one node failure.").waitFor();
}

async function alarms(page, url) {
  step("A node that is killed is an alarm within 5 seconds, and is started again from the page.");
  await open(page, url, "");
  // From then on the page follows the node's events instead of polling.
  await redrawn(page.locator("h1"));
  await inLab(page, "n2", "Kill").click();
  await alarm(page, /n2 is down.*cannot tolerate another failure/).waitFor({ timeout: 5_000 });
  await inLab(page, "n2", "Start").waitFor();
  await page.locator("h1.warn", { hasText: "Degraded: n2 is down" }).waitFor();
  const phone = await newPage(page.context().browser(), PHONE);
  await open(phone, url, "alarms");
  await row(phone, "node down n2").waitFor();
  await agree(button(alarm(phone, "node down n2"), "Acknowledge"), "its disc is being replaced");
  for (const each of [page, phone]) await alarm(each, "its disc is being replaced").waitFor();
  await picture(phone, "alarms-phone");
  await phone.close();
  await inLab(page, "n2", "Start").click();
  await alarm(page, "node down n2").waitFor({ state: "detached" });

  step("So is the node that has served the page.");
  await inLab(page, "n1", "Kill").click();
  await problem(page, "n1 is down").waitFor({ timeout: 5_000 });

  step("The history has the account after all nodes were killed and started.");
  for (const node of ["n2", "n3"]) await inLab(page, node, "Kill").click();
  for (const node of ["n1", "n2", "n3"]) await inLab(page, node, "Start").click();
  await inLab(page, "n3", "Kill").waitFor();
  await page.getByText("The cluster can tolerate one node failure.").waitFor();
  await open(page, url, "alarms");
  await row(page, /node down n2.*its disc is being replaced/).waitFor();
  await row(page, /active\s*node down/).waitFor({ state: "detached" });
}

async function split(page, cluster) {
  step("A network split raises an alarm, which clears when the network recovers.");
  await open(page, cluster.url, "");
  await cluster.run("cut 3 | 1,2");
  await problem(page, "no response from").waitFor();
  await page.locator(".topology li", { hasText: "n1 cannot reach n3" }).waitFor();
  await cluster.run("heal");
  await problem(page, "no response from").waitFor({ state: "detached" });
}

async function fullDisc(page, node) {
  step("A full disc is an alarm, and is over when there is room.");
  await open(page, node.url, "alarms");
  const release = node.fillDisc();
  await alarm(page, /disc full.*critical/).waitFor();
  release();
  await alarm(page, "disc full").waitFor({ state: "detached" });
  await row(page, "disc full").waitFor();
}

/** A bucket is one process, and each of its 1,024 clients at most waits for an answer: the node needs a lower limit than 5,000. */
async function fullMailbox(page, node) {
  step("A mailbox that fills is an alarm, and is over when the senders have gone.");
  await open(page, node.url, "alarms");
  const { hostname, port } = new URL(`tcp://${node.line}`);
  const lines = "PUT shopping eggs 3\r\n".repeat(1_000);
  const clients = Array.from({ length: 200 }, () => {
    const client = connect(port, hostname);
    let answered = 0;
    client.write(`CREATE shopping\r\n${lines}${lines}`);
    return client.on("data", (answers) => {
      for (answered += answers.length / "OK\r\n".length; answered >= 1_000; answered -= 1_000) client.write(lines);
    });
  });
  const waiting = alarm(page, "messages are queued for the process").first();
  try {
    await waiting.waitFor();
  } finally {
    for (const client of clients) client.destroy();
  }
  await waiting.waitFor({ state: "detached" });
}

/** The status with which the node answers the page's user, whichever buttons are shown. */
const statusOf = (page, path, body) => page.evaluate(async ([path, body]) => {
  const headers = { "x-mnemon-console": "1", "content-type": "application/json" };
  return (await fetch(`/api/v1/${path}`, { headers, method: body ? "POST" : "GET", body: JSON.stringify(body) })).status;
}, [path, body]);

/** Users who are named after their roles and have the table orders alone, one without a role, and an alarm that always goes on. */
const USERS = ["--password", PASSWORD, "--alarm", "many_processes=1:off", "--user", `guest:${PASSWORD}:rw:orders`,
  "--user", `reader:${PASSWORD}:rw:db0`, "--role", "reader=viewer",
  ...["viewer", "operator", "admin"].flatMap((role) => ["--user", `${role}:${PASSWORD}:rw:orders`, "--role", `${role}=${role}`])];

async function roles(page, { url }) {
  step("A wrong password and a user without a role do not get in.");
  for (const [user, password] of [["admin", "wrong"], ["guest", PASSWORD]]) {
    await logIn(page, url, user, password);
    await page.locator(".login [role=alert]:not(:empty)").waitFor();
    assert.equal(await statusOf(page, "status"), 401);
  }
  const as = async (user, work) => {
    await logIn(page, url, user, PASSWORD);
    await page.locator("#user", { hasText: user }).waitFor();
    await work();
    await button(page, "Log out").click();
    await button(page, "Log in").waitFor();
    assert.equal(await statusOf(page, "status"), 401);
  };

  await as("default", async () => {
    step("Scripts cannot read the session, and other origins change nothing with it.");
    const [cookie] = await page.context().cookies();
    assert.deepEqual([cookie.httpOnly, cookie.sameSite], [true, "Strict"]);
    const backUp = (origin) => page.request.post(`${url}api/v1/backups`, { headers: { origin, "x-mnemon-console": "1" }, data: { name: "first" } });
    for (const name of ["orders", "salaries"]) await typeCommand(page, url, `T.CREATE ${name} ATTRS id:int,name`);
    await typeCommand(page, url, `T.WRITE orders '{"id":1,"name":"Ada"}'`);
    await typeCommand(page, url, "SET greeting secret");
    assert.equal((await backUp("http://elsewhere.invalid")).status(), 403);
    assert.equal((await backUp(new URL(url).origin)).status(), 202);
  });

  step("The next user in the same tab does not get the commands of the last, and a viewer lists keys.");
  await page.getByLabel("User").fill("reader");
  await page.getByLabel("Password").fill(PASSWORD);
  await button(page, "Log in").click();
  await page.getByLabel("Command", { exact: true }).press("ArrowUp");
  assert.equal(await page.getByLabel("Command", { exact: true }).inputValue(), "");
  await page.goto(`${url}#/tables/db0`);
  await row(page, /greeting\s*string\s*\d+ B/).waitFor();
  await button(page, "Log out").click();
  await button(page, "Log in").waitFor();

  for (const role of ["viewer", "operator", "admin"]) {
    await as(role, async () => {
      step(`The role ${role} is offered what it may do, and is refused the rest.`);
      const [operates, administers] = [role !== "viewer", role === "admin"];
      for (const [hash, shown, name, allowed] of [
        ["alarms", "many processes", "Clear", operates], ["backups", "first", "Verify", operates],
        ["backups", "first", "Restore", administers], ["tables/orders", "Ada", "Edit", administers],
      ]) {
        await page.goto(`${url}#/${hash}`);
        await row(page, shown).waitFor();
        assert.equal(await button(page, name).count() > 0, allowed, name);
      }
      for (const [path, body, allowed] of [
        ["command", { words: ["T.READ", "orders", "1"] }, true],
        ["alarms/acknowledge", { name: "many_processes", subject: "", comment: "" }, operates],
        ["backups/first/verify", {}, operates],
        ["command", { words: ["T.WRITE", "orders", '{"id":2,"name":"Joe"}'] }, administers],
      ]) {
        const status = await statusOf(page, path, body);
        assert.ok(allowed ? status < 300 : status === 403, `${path}: ${status}`);
      }
      const refused = [
        ...operates ? [] : ["backups", "alarms/clear", "processes/1/end", "rolling-restart/mnemon", "tables/orders/cancel-change"],
        ...administers ? [] : ["backups/first/restore", "tables/orders/import", "leave", "recover", "nodes/n2/forget", "nodes/n2/remove", "trace", "log-level", "tables/orders/copies"],
      ];
      for (const path of refused) assert.equal(await statusOf(page, path, {}), 403, path);
      assert.equal(await page.getByRole("link", { name: "Trace" }).isVisible(), administers);
      assert.match(await typeCommand(page, url, "T.READ salaries 1"), /NOPERM/);
      await open(page, url, "tables");
      assert.deepEqual(await page.locator("tbody a").allTextContents(), ["orders"]);
    });
  }
}

async function withoutScripts(browser, url) {
  step("A browser without scripts is led to a page that shows the nodes.");
  const page = await newPage(browser, { ...DESK, javaScriptEnabled: false });
  await page.goto(url);
  await page.locator("noscript a").click();
  await row(page, "n3").waitFor();
  await page.close();
}

async function logs(page, url) {
  step("Log lines of all nodes are found, and new ones appear.");
  await open(page, url, "logs");
  await page.getByLabel("Text").fill("NODE STARTED");
  await page.getByRole("button", { name: "Search" }).click();
  await page.locator(".log li", { hasNotText: "node started" }).first().waitFor({ state: "detached" });
  for (const node of ["n1", "n2", "n3"]) await page.locator(".log li", { hasText: `info ${node} node started` }).first().waitFor();
  const count = await page.locator(".log li").count();
  await api(url, "lab/nodes/n3/restart", {});
  await page.waitForFunction((before) => document.querySelectorAll(".log li").length > before, count);
}

async function processes(page, url) {
  step("A process on another node is killed and restarted.");
  await open(page, url, "processes");
  await page.getByRole("navigation", { name: "Nodes" }).getByRole("link", { name: "n3" }).click();
  await page.locator("nav [aria-current]", { hasText: "n3" }).waitFor();
  await page.locator("details a", { hasText: /^expiry$/ }).click();
  await agree(button(page, "Kill process"));
  await page.getByText(/expiry was killed and restarted as <\d+\.\d+>/).waitFor();
  await row(page, /expiry.*killed.*restarted it/).waitFor();
  await picture(page, "processes");
  await open(page, url, "audit");
  await page.locator("tbody tr", { hasText: /end the process expiry .* of n3/ }).waitFor();
}

async function restart(page, url) {
  step("The guide leads through a rolling restart.");
  await open(page, url, "restart");
  await page.getByRole("button", { name: "Begin" }).click();
  for (let restarted = 0; restarted < 3; restarted++) {
    await page.getByText("It is safe now").waitFor();
    const next = page.getByRole("button", { name: /^Restart n\d$/ });
    const name = (await next.textContent()).slice(8);
    await agree(next);
    await page.locator("tr", { hasText: name }).getByText("was restarted").waitFor();
  }
  await page.getByText("All nodes have restarted and rejoined.").waitFor();
}

async function metrics(page, cluster) {
  step("A chart grows while it is looked at, with one node beside another.");
  await page.goto(`${cluster.url}#/metrics/2m/commands/latency_p99/cpu/memory/@n2/@n3`);
  await page.locator("section", { hasText: "Resident memory" }).locator(".legend li", { hasText: "n3" }).waitFor();
  for (let points = 2; points <= (PICTURES ? 24 : 3); points++) {
    for (const node of [1, 2, 3]) await cluster.run(`fill ${node} ${node * (100 + 5 * points)}`);
    await page.waitForFunction((least) => [...document.querySelectorAll("main svg path")].some((line) => line.getAttribute("d")?.split("L").length >= least), points);
  }
  await picture(page, "metrics", 622);

  step("A drag across a chart zooms in, the address keeps that, and a button zooms out.");
  const chart = page.getByRole("slider").first();
  const shows = (minutes) => page.waitForFunction((wanted) => {
    const shown = document.querySelector(".chart");
    return shown && Math.round((shown.ariaValueMax - shown.ariaValueMin) / 60_000) === wanted;
  }, minutes);
  await page.getByLabel("Time", { exact: true }).selectOption("10m");
  await shows(10);
  await chart.dragTo(chart, { sourcePosition: { x: 300, y: 100 }, targetPosition: { x: 420, y: 100 } });
  await shows(3);
  await page.reload();
  await shows(3);
  await button(page, "Zoom out").click();
  await shows(6);
}

async function recovery(page, url) {
  step("The guide recovers the cluster on the last node.");
  for (const node of ["n2", "n3"]) await api(url, `lab/nodes/${node}/kill`, {});
  await open(page, url, "");
  // Recovery is refused while the majority ran a moment ago.
  await problem(page, "the cluster has had no leader").waitFor();
  await page.getByRole("link", { name: "What to do" }).click();
  await button(page, "Recover").click();
  await redrawn(page.locator("h1"));
  await page.getByText("Type n1 to confirm.").waitFor();
  await page.getByLabel("Node name").fill("n1");
  await button(page, "Recover").click();
  await page.getByText("The cluster now consists of n1, and accepts writes.").waitFor();
  await command(url, "SET", "after", "1");
}

async function pages(browser, page, cluster) {
  await fill(cluster.url);
  await everyPage(browser, cluster.url);
  await keyboard(page, cluster.url);
  await records(page, cluster.url);
  await withoutScripts(browser, cluster.url);
  await copies(page, cluster.url);
  await metrics(page, cluster);
  await alarms(page, cluster.url);
  await split(page, cluster);
  await logs(page, cluster.url);
  await processes(page, cluster.url);
  await restart(page, cluster.url);
  await recovery(page, cluster.url);
}

async function withLab(work) {
  const cluster = await lab();
  await work(cluster).finally(cluster.end);
}

async function main() {
  const browser = await chromium.launch({
    executablePath: CHROMIUM,
    chromiumSandbox: process.getuid() !== 0,
    args: ["--disable-gpu", "--disable-lcd-text", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync"],
  });
  try {
    const page = await newPage(browser);
    const parts = {
      pages: () => withLab((cluster) => pages(browser, page, cluster)),
      data: () => withLab(({ url }) => data(page, url)),
      cluster: () => withLab(({ url }) => wholeCluster(page, url)),
      node: async () => {
        await withNode([], (node) => fullDisc(page, node));
        await withNode(["--line", "127.0.0.1:0", "--alarm", "queue=10:off"], (node) => fullMailbox(page, node));
        await withNode(USERS, (node) => roles(page, node));
      },
      truth: async () => {
        await withNode([], (node) => nodeTruth(page, node));
        await withLab((cluster) => labTruth(page, cluster));
      },
      editor: () => withLab(({ url }) => editor(page, url)),
      secure: () => secure(browser),
      faults: () => faults(page),
      restores: () => restores(page),
      incident: () => incident(page),
    };
    for (const name of PARTS?.split(",") ?? Object.keys(parts)) await parts[name]();
    step("All is as it should be.");
  } catch (failed) {
    for (const page of browser.contexts().flatMap((context) => context.pages())) console.error(`${page.url()} shows:\n${await page.innerText("body")}`);
    throw failed;
  } finally {
    await browser.close();
  }
}

main().catch((failed) => {
  console.error(failed);
  process.exitCode = 1;
});
