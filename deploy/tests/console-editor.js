// The steps of the browser test which check that editing, importing and restoring lose nothing.

const assert = require("node:assert/strict");
const { agree, api, button, choose, command, everyLook, open, row, step } = require("./console-driver.js");

const answer = async (...words) => (await command(...words)).answer;

async function write(page, opener, record) {
  await opener.click();
  await page.getByLabel("Record as JSON").fill(record);
  await button(page, "Write").click();
}

async function creation(page, url) {
  step("A table is created with a form, which keeps its values after an error.");
  await open(page, url, "tables");
  await button(page, "Create a table").click();
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Name").fill("notes");
  await dialog.getByLabel("Attributes, the key first").fill("id:integer, note");
  await button(dialog, "Create").click();
  await dialog.getByText('unknown attribute type "integer"').waitFor();
  await everyLook(page, "create");
  await dialog.getByLabel("Attributes, the key first").fill("id:int, note");
  await button(dialog, "Create").click();
  await page.locator("h1", { hasText: "/ notes" }).waitFor();
}

async function records(page, url) {
  step("Text looks different from a number or null.");
  for (const [id, note] of [7, "7", null, "null"].entries()) await command(url, "T.WRITE", "notes", JSON.stringify({ id, note }));
  await button(page, "Search").click();
  await row(page, '"null"').waitFor();
  assert.deepEqual((await page.locator("tbody td:nth-child(2) .mono").allTextContents()).sort(), ['"7"', '"null"', "7", "null"]);

  step("A changed key replaces no other record.");
  await write(page, button(row(page, '"null"'), "Edit"), '{"id":0,"note":"moved"}');
  await page.getByText("Another record has this key").waitFor();
  assert.deepEqual(await answer(url, "T.READ", "notes", "0"), ['{"id":0,"note":7}']);

  step("An earlier version of a deleted record can be written again.");
  await button(page, "Keep history").click();
  await button(page.getByRole("dialog"), "Keep history").click();
  await button(page, "Delete history").waitFor();
  await command(url, "T.DELETE", "notes", "1");
  await page.getByLabel("Search").fill("1");
  await button(page, "Search").click();
  await page.getByText("No records match.").waitFor();
  await button(page, "Versions").click();
  await row(page, "delete").scrollIntoViewIfNeeded();
  await everyLook(page, "versions");
  await button(row(page, "delete"), "Edit").click();
  await button(page, "Write").click();
  await row(page, '"7"').waitFor();
  assert.deepEqual(await answer(url, "T.READ", "notes", "1"), ['{"id":1,"note":"7"}']);

  step("A new record replaces none in an eventual table, and joins the others in a bag.");
  await command(url, "T.CREATE", "likes", "CONSISTENCY", "eventual", "COPIES", "all");
  await command(url, "T.CREATE", "tags", "KIND", "bag");
  for (const [table, result] of [["likes", page.getByText("Another record has this key")], ["tags", row(page, "second")]]) {
    await command(url, "T.WRITE", table, '[1,"first"]');
    await page.goto(`${url}#/tables/${table}`);
    await page.locator("h1", { hasText: table }).waitFor();
    await write(page, button(page, "New record"), '{"key":1,"val":"second"}');
    await result.waitFor();
    assert.ok((await answer(url, "T.READ", table, "1")).includes('{"key":1,"val":"first"}'));
  }
}

async function hashes(page, url) {
  step("A field keeps its time to live, its deletion is confirmed, and a hash that has gone stays gone.");
  await command(url, "HSETEX", "cart", "EX", "9000", "FIELDS", "2", "eggs", "1", "milk", "1");
  await page.goto(`${url}#/tables/db0`);
  await button(page, "cart").click();
  const set = async (value) => {
    await page.getByLabel("Field").fill("eggs");
    await page.getByLabel("Value").fill(value);
    await button(page, "Set").click();
  };
  await set("2");
  await row(page, /^eggs2/).waitFor();
  assert.ok((await answer(url, "HTTL", "cart", "FIELDS", "1", "eggs"))[0] > 8000);
  await agree(button(row(page, /^milk/), "Delete"));
  await row(page, /^milk/).waitFor({ state: "detached" });
  await command(url, "PEXPIREAT", "cart", "1");
  await set("3");
  await page.getByText("The key no longer exists.").waitFor();
  assert.equal(await answer(url, "EXISTS", "cart"), 0);
}

async function imports(page, url) {
  const send = async (name, text, encoding) => {
    await choose(page, name, Buffer.from(text, encoding ? "latin1" : "utf8"));
    const dialog = page.getByRole("dialog");
    if (encoding) {
      await dialog.getByText("Options").click();
      await dialog.getByLabel("Encoding").fill(encoding);
      await everyLook(page, "import");
    }
    await button(dialog, "Import").click();
  };
  step("A JSON array of 6 MB is imported, and an error in a large file has the right line and count.");
  await command(url, "T.CREATE", "large", "ATTRS", "id:int,note");
  await page.goto(`${url}#/tables/large`);
  await page.locator("h1", { hasText: "large" }).waitFor();
  const many = Array.from({ length: 3000 }, (_, id) => ({ id, note: "x".repeat(2000) }));
  await send("large.json", JSON.stringify(many, null, 2));
  await page.getByText("Imported 3,000 records.").waitFor();
  await send("large.jsonl", many.map((record) => JSON.stringify(record.id === 1000 ? { id: "one" } : record)).join("\n"));
  await page.getByText(/line 1001\b.*imported before the error: 1000$/).waitFor();

  step("A spreadsheet's CSV is imported, after an error that names the console's option.");
  await choose(page, "prices.csv", Buffer.from("id;note\r\n1;caf\xe9\r\n", "latin1"));
  await button(page.getByRole("dialog"), "Import").click();
  await page.getByText('the option "Encoding": windows-1252').waitFor();
  await send("prices.csv", "id;note\r\n1;caf\xe9\r\n", "windows-1252");
  await page.getByText("Imported 1 record. Replaced: 1.").waitFor();
  assert.deepEqual(await answer(url, "T.READ", "large", "1"), ['{"id":1,"note":"café"}']);
  await command(url, "T.DROP", "large");
}

async function restore(page, url) {
  step("The plan of a restore finds an added attribute and offers to recreate the table. A protected database is left out.");
  await open(page, url, "backups");
  await agree(button(page, "Take a backup"));
  await page.getByText(/Done: backup/).waitFor();
  await command(url, "T.TRANSFORM", "notes", "ATTRS", "id:int,note,author");
  await command(url, "T.PROTECT", "db0", "on");
  await button(page, "Restore").click();
  const dialog = page.getByRole("dialog");
  await dialog.getByText("db0 is not restored: the table is protected.").waitFor();
  const box = row(dialog, /notes.*recreate the table/).getByRole("checkbox");
  assert.equal(await box.isChecked(), false);
  await box.check();
  await everyLook(page, "recreate");
  await button(dialog, "Restore").click();
  await page.getByText(/Done: restor/).waitFor();
  assert.deepEqual(await answer(url, "T.READ", "notes", "0"), ['{"id":0,"note":7}']);
}

async function audit(page, url) {
  step("The audit has pages, and a search finds the restore of a table.");
  for (let at = 0; at < 220; at++) await api(url, "command", { database: 1 + (at % 2), words: ["SET", "key", "1"] });
  await open(page, url, "audit");
  for (const range of ["101 to 200", "201 to 2"]) {
    await button(page, "Older").click();
    await page.getByText(`Entries ${range}`).waitFor();
  }
  await page.getByLabel("Search").fill("restore NOTES");
  await page.getByText("Entries 1 to 1 of 1.").waitFor();
  await row(page, /tables: .*notes/).waitFor();
}

async function editor(page, url) {
  for (const steps of [creation, records, hashes, imports, restore, audit]) await steps(page, url);
}

module.exports = { editor };
