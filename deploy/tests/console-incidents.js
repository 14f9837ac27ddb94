// The steps of the browser test in which an operator handles an accident: a dropped table, and two lost nodes.

const assert = require("node:assert/strict");
const { connect } = require("node:net");
const { createInterface } = require("node:readline");
const { agree, alarm, api, button, command, everyLook, logIn, open, row, step, withNode } = require("./console-driver.js");

const PASSWORD = "correct-horse";

/** Sends inline commands to a node as a Redis client, and returns the replies. Each must have one line. */
async function redis(node, user, ...lines) {
  const client = connect(Number(node.resp.split(":").at(-1)), "127.0.0.1");
  client.write([`AUTH ${user} ${PASSWORD}`, ...lines, ""].join("\r\n"));
  const replies = [];
  for await (const reply of createInterface({ input: client })) if (replies.push(reply) > lines.length) break;
  client.destroy();
  assert.equal(replies.shift(), "+OK");
  return replies;
}

/** Like `redis`, for commands that must succeed. */
async function write(node, ...lines) {
  for (const reply of await redis(node, "default", ...lines)) assert.doesNotMatch(reply, /^-/);
}

const record = (table, id) => `T.WRITE ${table} '{"id":${id},"name":"name ${id}"}'`;

/** Asserts the number of records that the page Tables shows for each of these tables. */
async function expectRecords(page, url, counts) {
  await open(page, url, "tables");
  for (const [name, count] of Object.entries(counts)) {
    const cells = page.locator("tbody tr", { has: page.getByRole("link", { name, exact: true }) }).locator("td.number");
    assert.equal(await cells.first().textContent(), String(count), name);
  }
}

async function openRestore(page, url, label = "Restore") {
  await open(page, url, "backups");
  await button(row(page, "nightly"), label).click();
  return page.getByRole("dialog");
}

async function droppedTable(page, node) {
  step("A Redis user drops a table by mistake, and the audit shows who did it.");
  await write(node, ...["orders", "customers"].flatMap((table) => [`T.CREATE ${table} ATTRS id:int,name`, record(table, 1), record(table, 2)]));
  await logIn(page, node.url, "default", PASSWORD);
  await page.locator("#user", { hasText: "default" }).waitFor();
  await page.request.post(`${node.url}api/v1/backups`, { headers: { origin: new URL(node.url).origin, "x-mnemon-console": "1" }, data: { name: "nightly" } });
  await open(page, node.url, "audit");
  await row(page, /nightly.*ok/).waitFor();
  await write(node, record("customers", 3), "SELECT 5", "SET session 1");
  assert.deepEqual(await redis(node, "joe", "T.DROP orders"), ["+OK"]);
  await row(page, /joe\s*127\.0\.0\.1\s*T\.DROP orders\s*ok/).waitFor();
  await everyLook(page, "audit");

  step("The confirmation of a restore lists all that it would erase.");
  const dialog = await openRestore(page, node.url);
  await dialog.getByText("This erases 4 current rows in 2 tables.").waitFor();
  const counts = async (table) => (await row(dialog, table).locator("td.number").allInnerTexts()).map((text) => text.split("\n")[0]);
  assert.deepEqual([await counts("customers"), await counts("db5"), await counts("orders")], [["3", "2"], ["1", "0"], ["0", "2"]]);
  assert.equal(await dialog.locator("tbody tr").count(), 3);
  await everyLook(page, "restore");

  step("The restore does not start if the backup before it fails.");
  const release = node.fillDisc();
  await button(dialog, "Restore").click();
  await page.getByText(/Nothing was restored, because the backup before it failed/).waitFor();
  await everyLook(page, "restore-failed");
  release();
  await page.reload();
  await expectRecords(page, node.url, { customers: 3, db5: 1 });

  step("Only the dropped table is restored, and the others keep their newer writes.");
  await openRestore(page, node.url);
  await dialog.getByLabel("All tables").uncheck();
  await dialog.getByLabel("orders").check();
  await dialog.getByText("No current rows are erased.").waitFor();
  await button(dialog, "Restore").click();
  await page.getByText(/Done: restor/).waitFor();
  await row(page, "before-restore-").waitFor();
  await everyLook(page, "backups");
  await expectRecords(page, node.url, { orders: 2, customers: 3, db5: 1 });
}

async function otherName(page, node) {
  step("A table is restored under another name, beside the live one.");
  const dialog = await openRestore(page, node.url, "Restore as…");
  await dialog.getByRole("combobox").selectOption("customers");
  await dialog.getByLabel("New name").fill("customers_before");
  await everyLook(page, "restore-as");
  await button(dialog, "Restore").click();
  await page.getByText("Done: restore customers of nightly as customers_before.").waitFor();
  await expectRecords(page, node.url, { customers_before: 2, customers: 3 });
}

async function protection(page, node) {
  step("A protected table cannot be dropped, and a restore leaves it out.");
  await page.goto(`${node.url}#/tables/orders`);
  await button(page, "Protect").click();
  await button(page, "Remove protection").waitFor();
  await everyLook(page, "protected");
  assert.match((await redis(node, "joe", "T.DROP orders"))[0], /^-PROTECTED/);
  await write(node, record("orders", 3));
  const dialog = await openRestore(page, node.url);
  await dialog.getByText("orders is not restored: the table is protected.").waitFor();
  await dialog.getByLabel("Take a backup first").uncheck();
  await button(dialog, "Restore").click();
  await page.getByText(/Done: restor/).waitFor();
  await expectRecords(page, node.url, { orders: 3, customers: 2 });
  await page.goto(`${node.url}#/tables/orders`);
  await agree(button(page, "Remove protection"));
  await button(page, "Protect").waitFor();
}

async function memoryWarning(page, node) {
  step("The confirmation warns of a restore that exceeds the memory limit, and a cancelled one changes nothing.");
  await write(node, "CONFIG SET maxmemory 1");
  const dialog = await openRestore(page, node.url);
  await dialog.getByText(/If all tables are restored, the old and new rows would need about .* memory limit/).waitFor();
  await everyLook(page, "restore-memory");
  await button(dialog, "Cancel").click();
  await write(node, "CONFIG SET maxmemory 0");
  await expectRecords(page, node.url, { orders: 3 });
}

async function slowQuery(page, node) {
  step("Slow queries that differ only in their values are one row, with their plan.");
  await write(node, "CONFIG SET slowlog-log-slower-than 0");
  for (const name of ["Ada", "Grace"]) await write(node, `T.MATCH orders '{"name":"${name}"}'`);
  await open(page, node.url, "performance");
  await row(page.locator(".queries"), /orders.*name.*\?.*full scan\s*2/).waitFor();
  await page.locator(".queries").scrollIntoViewIfNeeded();
  await everyLook(page, "queries");
}

/** Runs `work` with three nodes outside a lab, so that the console shows the commands that start them. */
async function withCluster(work, nodes = []) {
  if (nodes.length === 3) return work(nodes);
  const join = nodes.length ? ["--join", (await api(nodes[0].url, "nodes")).nodes[0].address] : [];
  return withNode(["--name", `n${nodes.length + 1}`, "--cluster", "127.0.0.1:0", "--alarm", "cpu=off", ...join], (node) => withCluster(work, [...nodes, node]));
}

/** Runs `work` while `change` edits the node's replies for a path. The page polls, because its stream is refused. */
async function withEditedReplies(page, path, change, work) {
  const routes = [[/\/api\/v1\/live/, (route) => route.abort()], [path, async (route) => {
    const json = await (await fetch(route.request().url())).json();
    change(json);
    await route.fulfill({ json });
  }]];
  for (const route of routes) await page.route(...route);
  await page.reload();
  await work();
  for (const route of routes) await page.unroute(...route);
}

async function signals(page, [n1, n2]) {
  step("The overview leads with the commands, latency, errors and hit rate of all nodes.");
  await open(page, n1.url, "");
  await page.getByText("The cluster can tolerate one node failure.").waitFor();
  const client = connect(Number(n2.resp.split(":").at(-1)), "127.0.0.1").resume();
  const timer = setInterval(() => client.write("SET a 1\r\nGET a\r\nGET b\r\nLPOP a\r\n"), 50);
  try {
    for (const hasText of [/^Commands per second[1-9]/, /^Highest p99 latency[\d.]+ [µm]?s/, /^Errors per second[1-9]/, /^Hit rate[3-6]\d/]) await page.locator(".cards > div", { hasText }).waitFor();
    await everyLook(page, "signals");
  } finally {
    clearInterval(timer);
    client.destroy();
  }

  step("A cluster is not called healthy while a node waits for a CPU.");
  const starve = ({ node, series }) => series?.find(({ name }) => name === "cpu_wait").values.fill(node === "n2" ? 180 : 0);
  await withEditedReplies(page, /metrics\/history/, starve, async () => {
    await page.locator("h1", { hasText: "Degraded: n2 is starved of CPU" }).waitFor();
    await row(page, /^n2\s*up.*180 %/).waitFor();
    await everyLook(page, "starved");
  });

  step("A cut that only one of its ends reports is an arrow.");
  await withEditedReplies(page, /\/cluster$/, ({ nodes }) => nodes.find(({ name }) => name === "n3")?.status.unreachable.push("n2"), async () => {
    await page.locator(".topology li", { hasText: "n3 cannot reach n2, but n2 reaches n3" }).waitFor();
    assert.equal(await page.locator(".link.one-way polygon").count(), 1);
    await everyLook(page, "one-way");
  });
}

async function lostNodes(page, [n1, n2, n3]) {
  step("Two of three nodes are stopped, and the console shows one incident.");
  for (const table of ["orders", "carts"]) await command(n1.url, "T.CREATE", table, "COPIES", "all");
  for (const node of [n2, n3]) await node.kill();
  const incident = page.locator(".incident");
  for (const name of ["", "alarms"]) {
    await open(page, n1.url, name);
    await incident.filter({ hasText: /critical.*n2, n3 are down.*Unavailable tables: carts, db0, orders.*Start each stopped node/ }).waitFor();
    assert.equal(await page.locator("section > .alarms > li").count(), 1);
    assert.equal(await page.locator("h2 .count").textContent(), "1");
    const commands = await incident.locator("> pre").allTextContents();
    assert.deepEqual(commands.map((line) => line.match(/serve .*--name (\w+)/)[1]).sort(), ["n2", "n3"]);
    assert.equal(await alarm(page, "node down n2").isVisible(), false);
    await everyLook(page, `incident-${name || "overview"}`);
  }

  step("Its alarms are unfolded and acknowledged.");
  await incident.locator("summary").click();
  await agree(button(alarm(page, "node down n2"), "Acknowledge"), "the rack has no power");
  await alarm(page, "the rack has no power").waitFor();
  await incident.locator("summary", { hasText: "1 acknowledged" }).waitFor();
  await everyLook(page, "incident-unfolded");
}

async function restores(page) {
  await withNode(["--password", PASSWORD, "--user", `joe:${PASSWORD}:rw:orders`], async (node) => {
    for (const steps of [droppedTable, otherName, protection, memoryWarning, slowQuery]) await steps(page, node);
  });
}

async function incident(page) {
  await withCluster(async (nodes) => {
    for (const steps of [signals, lostNodes]) await steps(page, nodes);
  });
}

module.exports = { incident, restores };
