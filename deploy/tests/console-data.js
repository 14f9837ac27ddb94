// The steps of the browser test that browse, export and import data.

const assert = require("node:assert/strict");
const { readFileSync } = require("node:fs");
const { agree, button, choose, command, everyLook, open, row, step } = require("./console-driver.js");

const LARGE = "9007199254740993";

async function download(link) {
  const [file] = await Promise.all([link.page().waitForEvent("download"), link.click()]);
  return readFileSync(await file.path());
}

async function records(page, url) {
  step("A file in UTF-16 is imported, and its records are paged, sorted and exported with exact numbers.");
  await command(url, "T.CREATE", "events", "ATTRS", "id:int,rank:int,note", "INDEX", "rank", "PARTITIONS", "4", "COPIES", "2");
  const lines = Array.from({ length: 120 }, (_, at) => `{"id":${at || LARGE},"rank":${1000 - at},"note":{"a":["é,\\"}",${at}]}}`);
  await open(page, url, "tables");
  await row(page, /events\s*4 partitions, 2 copies.*disc/).getByRole("link").click();
  await choose(page, "events.jsonl", Buffer.from(`\ufeff${lines.join("\r\n")}`, "utf16le"));
  await button(page.getByRole("dialog"), "Import").click();
  await page.getByText("Imported 120 records.").waitFor();
  await button(page, "rank").click();
  await page.getByText("Sorting reads all records.").waitFor();
  for (const range of ["51 to 100", "101 to 120"]) {
    await button(page, "Next").click();
    await page.getByText(`Records ${range}`).waitFor();
  }
  assert.deepEqual(await page.locator("tbody tr").last().locator(".mono").allTextContents(), [LARGE, "1000", '{"a":["é,\\"}",0]}']);
  await button(row(page, LARGE), "Edit").click();
  await page.getByLabel("Record as JSON").fill(`{"id":${LARGE},"rank":1000,"note":"edited"}`);
  await button(page, "Write").click();
  await row(page, "edited").waitFor();
  assert.match(String(await download(page.getByRole("link", { name: "JSON Lines" }))), new RegExp(`${LARGE},"rank":1000,"note":"edited"`));

  step("A search shows its plan, and a cancelled dialog deletes nothing.");
  await page.reload();
  await page.getByLabel("Search").fill('{"rank":999}');
  await button(page, "Search").click();
  await page.getByText("Plan: use the index on rank, in 4 partitions.").waitFor();
  await button(page, "Delete").click();
  await button(page.getByRole("dialog"), "Cancel").click();
  assert.equal((await command(url, "T.READ", "events", "1")).answer.length, 1);
  await everyLook(page, "records");
}

async function keys(page, url) {
  step("Keys are listed with their types, and each type has a view.");
  const elements = Array.from({ length: 150 }, (_, at) => `e${at}`).join(" ");
  const types = [["hash", "HSET k:hash f v", /^fv/], ["set", "SADD k:set m", /^m$/], ["zset", "ZADD k:zset 2.5 m", /^0m2.5$/],
    ["stream", "XADD k:stream 7-1 f v", /^7-1f: v$/], ["list", `RPUSH k:list ${elements}`, /^99e99$/]];
  for (const line of [...types.map(([, creation]) => creation), "EXPIRE k:list 9000"]) await command(url, ...line.split(" "));
  await page.goto(`${url}#/tables/db0`);
  await row(page, /k:list\s*list\s*[\d.]+ (Ki)?B\s*2 h/).waitFor();
  for (const [type, , content] of types) {
    await button(page, `k:${type}`).click();
    await row(page, content).waitFor();
  }
  await button(page, "More elements").click();
  await row(page, /^149e149$/).waitFor();
}

async function backups(page, url) {
  step("A backup is downloaded and uploaded again.");
  await open(page, url, "backups");
  await agree(button(page, "Take a backup"));
  await choose(page, "copy (1).backup", await download(page.getByRole("link", { name: "Download" }).first()));
  await row(page, "copy-1").waitFor();
}

async function data(page, url) {
  for (const steps of [records, keys, backups]) await steps(page, url);
}

module.exports = { data };
