// The steps of the browser test that cause a fault on three nodes, and find it in the console.

const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const { appendFileSync, mkdtempSync, rmSync, writeFileSync } = require("node:fs");
const { tmpdir } = require("node:os");
const { join } = require("node:path");
const { alarm, api, button, command, everyLook, headline, open, picture, repeating, row, step, withLoad, withNode } = require("./console-driver.js");

const section = (page, title) => page.locator("section", { has: page.getByRole("heading", { name: title }) });

async function oneWayCut(page, [n1, n2, n3]) {
  step("A one-way cut is in the headline and in the graph, which is the same on every node.");
  await api(n3.url, "cut-off", { nodes: ["n2"], one_way: true });
  for (const { url } of [n1, n2, n3]) {
    await open(page, url, "");
    await page.locator(".topology ul", { hasText: /^n2 cannot reach n3, but n3 reaches n2$/ }).waitFor();
    await page.locator(".link.one-way polygon").waitFor();
    await page.locator(".topology .absent").waitFor({ state: "detached" });
    await headline(page, /Degraded: n2 cannot reach/);
  }
  await everyLook(page, "cut");
  await api(n3.url, "cut-off", { nodes: [] });
  // The machine that runs the test may be busy.
  await headline(page, /Healthy|starved of CPU/);
}

async function hitRate(page, [n1, n2]) {
  step("The hit rate counts lookups, whatever else the nodes do.");
  await command(n1.url, "SET", "present", "1");
  await open(page, n1.url, "");
  await withLoad(n1, `${"PING\r\n".repeat(200)}GET present`, () => withLoad(n2, Array(10).fill("GET absent").join("\r\n"),
    () => page.locator(".cards > div", { hasText: /^Hit rate\s*(8|9|10)(\.\d+)? ?%/ }).waitFor()));
}

async function laggingReplica(page, [n1, , n3]) {
  step("A lagging replica is in the headline, in the graph and on its leader's page.");
  n3.slowDisk(2_000);
  await withLoad(n1, "INCR visits", async () => {
    await headline(page, /Degraded: n3 lags .* behind n1/);
    await page.locator(".link.lag text").waitFor();
    await alarm(page, "slow syncs on n3").waitFor();
    await picture(page, "overview");
    await everyLook(page, "lag");
    await page.locator(".topology a", { hasText: "n1" }).first().click();
    await row(page, /n3\s*[\d.]+ s/).waitFor();
    await everyLook(page, "node");
  });
  n3.slowDisk(0);
}

async function hotKey(page, [n1, n2]) {
  step("A hot key of another node's client and a big key are found.");
  await open(page, n1.url, "performance");
  await withLoad(n2, Array(50).fill("GET front-page").join("\r\n"), async () => {
    await section(page, "Hot keys").locator("tbody tr:first-child", { hasText: /front-page\s*db0\s*~[\d,]+\s*n2/ }).waitFor();
    await command(n2.url, "SETRANGE", "video", "2000000", "x");
    await button(page, "Find big keys").click();
    await row(section(page, "Big keys"), /video\s*db0\s*1\.9 MiB/).waitFor();

    step("A trace shows that client's commands.");
    await open(page, n1.url, "trace");
    await page.getByLabel("Text or client").fill("FRONT");
    await button(page, "Start").click();
    await row(page, /n2.*db0\s*GET front-page/).waitFor();
    await button(page, "Stop").click();
  });
}

async function slowDisk(page, [n1]) {
  step("A slow disk is the cause of slow operations, and its alarm hands over the leadership.");
  await open(page, n1.url, "performance");
  n1.slowDisk(150);
  await withLoad(n1, "SET cart 1", async () => {
    await row(section(page, "Slow operations"), /n1\s*SET cart\s*db0\s*[\d.]+ m?s\s*disk \d/).waitFor();
    await picture(page, "performance");
    await everyLook(page, "performance");
    await open(page, n1.url, "alarms");
    await alarm(page, "slow syncs on n1").getByRole("link", { name: "About this alarm" }).click();
    await page.locator("code", { hasText: "slow_syncs" }).first().waitFor();
    await open(page, n1.url, "audit");
    await row(page, /hand-over because of slow_syncs\s*ok/).waitFor();
  });
  n1.slowDisk(0);
  assert.notEqual((await api(n1.url, "nodes")).nodes[0].role, "leader");
}

async function fillingDisk(page, [n1, n2]) {
  step("A filling disk raises an alarm before it is full.");
  const ballast = join(n2.disc, "ballast");
  writeFileSync(ballast, Buffer.alloc(64 << 20));
  await open(page, n1.url, "");
  await repeating(() => appendFileSync(ballast, Buffer.alloc(30_000)),
    () => alarm(page, /disc filling on n2.*will be full in about \d minutes/).waitFor({ timeout: 120_000 }));
  assert.equal(await alarm(page, "disc full").count(), 0);

  step("The dashboard has all nodes, and marks for the alarms and the election.");
  await open(page, n1.url, "metrics");
  const chart = section(page, "Free disk space");
  for (const part of [".color-0", ".color-2", ".event.alarm", ".event.election"]) await chart.locator(`.chart ${part}`).first().waitFor({ state: "attached" });
  await everyLook(page, "metrics");
}

/** Runs `work` with three nodes whose syncs can be slowed down. */
async function withCluster(directory, work, nodes = []) {
  if (nodes.length === 3) return work(nodes);
  const name = `n${nodes.length + 1}`;
  const write = (ms, flag) => writeFileSync(join(directory, name), BigInt64Array.of(0n, BigInt(ms), 0n), { flag });
  write(0, "w");
  const flags = ["--lab", "--name", name, "--cluster", "127.0.0.1:0", "--default-copies", "all", "--alarm", "cpu=off",
    ...nodes.length ? ["--join", (await api(nodes[0].url, "nodes")).nodes[0].address] : ["--on-alarm", "slow_syncs=hand-over"]];
  return withNode(flags, (node) => withCluster(directory, work, [...nodes, { ...node, slowDisk: (ms) => write(ms, "r+") }]),
    { LD_PRELOAD: join(directory, "faults.so"), NEMESIS_FAULTS: join(directory, name) });
}

async function faults(page) {
  const directory = mkdtempSync(join(tmpdir(), "mnemon-faults-"));
  execFileSync("cc", ["-shared", "-fPIC", "-o", join(directory, "faults.so"), "crates/cli/tests/it/nemesis/faults.c"]);
  await withCluster(directory, async (nodes) => {
    await open(page, nodes[0].url, "");
    await page.getByText("The cluster can tolerate one node failure.").waitFor();
    for (const steps of [oneWayCut, hitRate, laggingReplica, hotKey, slowDisk, fillingDisk]) await steps(page, nodes);
  }).finally(() => rmSync(directory, { recursive: true }));
}

module.exports = { faults };
