// The steps of the browser test in which the console of n1 shows and changes what is on other nodes.

const assert = require("node:assert/strict");
const { agree, button, command, inLab, open, row, step } = require("./console-driver.js");

async function load(url, table, count) {
  const body = Array.from({ length: count }, (_, id) => JSON.stringify({ id, a: id, b: id, c: id })).join("\n");
  const response = await fetch(`${url}api/v1/tables/${table}/import`, { method: "POST", headers: { "content-type": "application/json" }, body });
  assert.ok(response.ok, await response.text());
}

async function tables(page, url) {
  step("Tables of other nodes and partitioned ones are shown whole, with their leaders and replicas.");
  await command(url, "T.CREATE", "far", "COPIES", "n2");
  await command(url, "T.WRITE", "far", '{"key":1,"val":"Ada"}');
  await command(url, "T.CREATE", "part", "ATTRS", "id:int,a,b,c", "PARTITIONS", "32", "COPIES", "2");
  await load(url, "part", 500);
  await open(page, url, "tables");
  assert.deepEqual(await page.locator("tbody a", { hasText: /^(far|part)/ }).allTextContents(), ["far", "part"]);
  await row(page, /part.*set\s*500/).getByRole("link").click();
  await row(page, /part~31\s*n\d\s*n\d: \d+ n\d: \d+/).waitFor();
  await page.goto(`${url}#/tables/far`);
  await row(page, "Ada").waitFor();

  step("A copy is moved, and one is added.");
  await page.getByLabel("To", { exact: true }).selectOption("n3");
  await agree(button(page, "Move the copy"));
  await row(page, /far\s*n3\s*n3: 1/).waitFor();
  await page.getByLabel("To", { exact: true }).selectOption("n2");
  await agree(button(page, "Add a copy"));
  await row(page, "n2: 1 n3: 1").waitFor();
}

async function cancel(page, url) {
  step("A job on another node is cancelled.");
  await command(url, "T.CREATE", "large", "ATTRS", "id:int,a,b,c", "COPIES", "n1");
  await load(url, "large", 50_000);
  await command(url, "T.COPY", "MOVE", "large", "n1", "n2");
  await open(page, url, "");
  // Indexes are built again and again, so that a job is running whenever the button is pressed.
  let ended;
  const building = ["a", "b", "c"].map(async (attribute) => {
    try {
      while (!ended) for (const verb of ["T.ADDINDEX", "T.DELINDEX"]) await command(url, verb, "large", attribute);
    } catch (failed) { ended ??= failed.message; }
  });
  for (let tries = 0; tries < 20 && !ended; tries++) {
    const pressed = agree(button(row(page, /large\s*n2/), "Cancel the job"));
    const [response] = await Promise.all([page.waitForResponse(/cancel-change/), pressed]);
    if ((await response.json()).cancelled) await Promise.race(building);
    // Dismisses the error of a late cancellation.
    await page.reload();
  }
  assert.match(ended ??= "no job has ended early", /cancelled/i);
  await Promise.all(building);
}

async function removal(page, url) {
  step("A node that a placement names is not removed.");
  await open(page, url, "");
  await row(page, /^n3/).getByRole("link").click();
  await agree(button(page, "Remove from the cluster"));
  await page.getByText(/the placement of far names this node.* T\.PLACE or T\.COPY$/).waitFor();
  // The error is in a dialog if the page has been redrawn meanwhile.
  await page.keyboard.press("Escape");

  step("A node is removed, and the overview shows its partitions move.");
  await command(url, "T.PLACE", "far", "COPIES", "n1,n2");
  await agree(button(page, "Remove from the cluster"));
  await open(page, url, "");
  await page.locator(".link.move text").first().waitFor();
  await page.locator("section", { hasText: "Moves in progress" }).getByText(/part~\d+/).first().waitFor();
  await row(page, /^n3/).waitFor({ state: "detached" });

  step("The audit has these actions while the node that was asked is down.");
  await open(page, url, "audit");
  await row(page, /remove n3\s*ok/).waitFor();
  await inLab(page, "n1", "Kill").click();
  await inLab(page, "n1", "Start").waitFor();
  await page.reload();
  for (const what of ["move the copy of far from n2 to n3", "add a copy of far on n2", "cancel the change of large", "remove n3"]) await row(page, what).waitFor();
}

async function wholeCluster(page, url) {
  for (const steps of [tables, cancel, removal]) await steps(page, url);
}

module.exports = { wholeCluster };
