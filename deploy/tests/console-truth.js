// The steps of the browser test which check that the console claims only what it knows.

const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const { agree, alarm, api, button, command, everyLook, headline, inLab, open, redrawn, row, step, withLoad } = require("./console-driver.js");

async function stale(page, node) {
  for (const name of ["", "audit", "tables", "metrics"]) {
    step(`The page "${name || "overview"}" says within 5 seconds that its data is stale.`);
    await open(page, node.url, name);
    if (!name) await redrawn(page.locator("h1"));
    node.signal("SIGSTOP");
    await page.getByText("The data on this page is stale").waitFor({ timeout: 5_000 });
    if (!name) await everyLook(page, "stale");
    node.signal("SIGCONT");
    await page.locator("#trouble").waitFor({ state: "hidden" });
  }

  step("A page whose data does not change is not stale.");
  await open(page, node.url, "audit");
  await assert.rejects(page.locator("#trouble").waitFor({ timeout: 7_000 }), { name: "TimeoutError" });
}

async function errors(page, node) {
  step("Failing commands are in the headline.");
  await open(page, node.url, "");
  await withLoad(node, "NONSENSE", () => headline(page, /^Failing: \d+ % of commands fail/));
}

async function logLevel(page, node) {
  step("The log level in force is shown after a reload.");
  await open(page, node.url, "logs");
  const level = page.getByLabel("Make all nodes log");
  assert.equal(await level.inputValue(), "error");
  await level.selectOption("warn");
  await button(page, "Apply").click();
  await page.getByText("until the next restart").waitFor();
  await page.reload();
  assert.equal(await level.inputValue(), "warn");
}

async function erasedRows(page, { url }) {
  step("The restart guide and `check quorum` name the rows that a restart erases, and the check passes.");
  await command(url, "T.CREATE", "scratch", "COPIES", "local", "STORAGE", "ram");
  await command(url, "T.CREATE", "tokens", "COPIES", "n3:ram");
  for (const [table, key] of [["scratch", 1], ["tokens", 1], ["tokens", 2]]) await command(url, "T.WRITE", table, `[${key},0]`);
  await open(page, url, "");
  await page.getByText("tokens has one copy").waitFor();
  const report = String(execFileSync(process.env.PROGRAM, ["check", "quorum", "--connect", url]));
  for (const line of [/any one node may fail/, /n1 erases .*1 row of scratch/, /n3 erases .*2 rows of tokens/]) assert.match(report, line);
  await open(page, url, "restart");
  await row(page, /n1.*1 of scratch/).waitFor();
  await button(page, "Begin").click();
  await page.getByText("It is safe now").waitFor();
  await agree(button(page, "Restart n2"));
  await page.getByText("a restart of n3 erases what only its memory holds: 2 rows of tokens").waitFor();
  await everyLook(page, "erased");
  await agree(button(page, "Restart anyway"));
  await row(page, /n3.*was restarted/).waitFor();

  step("The loss is the headline, and its alarm has no internal name.");
  await open(page, url, "");
  await headline(page, "Data lost: tokens");
  assert.equal(await alarm(page, "data lost").locator("strong").textContent(), "data lost");
  await agree(button(alarm(page, "data lost"), "Acknowledge"));
  await command(url, "T.DROP", "tokens");
}

async function sharedMetrics(page, { url }) {
  step("A shared chart says that one of its nodes is missing, even the one that has served it.");
  await open(page, url, "metrics");
  await page.waitForURL(/n1/);
  await inLab(page, "n1", "Kill").click();
  await page.getByText("n1 is not shown").waitFor();
  await page.reload();
  await page.getByText("n1 is not shown").waitFor();

  step("The restart guide can start a node that is down.");
  await open(page, url, "restart");
  await button(page, "Begin").click();
  await button(page, "Start n1 in the lab").click();
  await row(page, /n1.*was restarted/).waitFor();
}

async function labButtons(page, { url }) {
  step("The lab's buttons freeze, thaw, cut and heal.");
  await open(page, url, "");
  const calm = () => page.getByText("The cluster can tolerate one node failure.").waitFor();
  await calm();
  await inLab(page, "n1", "Freeze").click();
  await headline(page, /n1/);
  await inLab(page, "n1", "Thaw").click();
  await calm();
  await inLab(page, "n1", "Cut off").click();
  await page.reload();
  await page.locator(".topology li", { hasText: "n2 cannot reach n1" }).waitFor();
  await everyLook(page, "lab");
  await button(page, "Heal").click();
  await calm();

  step("The console outlives the removal of n1.");
  await command(url, "T.DROP", "scratch");
  await api(url, "nodes/n1/remove", {});
  await page.locator("#lab .row", { hasText: /n1\s*exited/ }).waitFor();
  await page.reload();
  await row(page, /^n2/).waitFor();
}

async function nodeTruth(page, node) {
  for (const steps of [stale, errors, logLevel]) await steps(page, node);
}

async function labTruth(page, cluster) {
  for (const steps of [erasedRows, sharedMetrics, labButtons]) await steps(page, cluster);
}

module.exports = { labTruth, nodeTruth };
