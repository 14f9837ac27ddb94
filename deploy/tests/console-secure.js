// The steps of the browser test on a node with TLS and encrypted backups, which it copies to S3 if MNEMON_SEAWEEDFS is set.

const assert = require("node:assert/strict");
const { execFileSync, spawn } = require("node:child_process");
const { once } = require("node:events");
const { mkdtempSync, readFileSync, rmSync, writeFileSync } = require("node:fs");
const { createServer } = require("node:net");
const { tmpdir } = require("node:os");
const { join } = require("node:path");
const { setInterval } = require("node:timers/promises");
const { DESK, agree, button, choose, logIn, newPage, open, row, step, withNode } = require("./console-driver.js");

const { PROGRAM, MNEMON_SEAWEEDFS } = process.env;
const PASSWORD = "correct-horse";
const CREDENTIALS = { AWS_ACCESS_KEY_ID: "test", AWS_SECRET_ACCESS_KEY: "test-secret" };

async function enter(page, url) {
  await logIn(page, url, "default", PASSWORD);
  await page.locator("#user", { hasText: "default" }).waitFor();
}

/** Runs a command on the page Commands, and checks its reply. */
async function expectReply(page, url, line, reply) {
  await open(page, url, "commands");
  await page.getByLabel("Command", { exact: true }).fill(line);
  await button(page, "Run").click();
  assert.equal(await page.locator(".output pre:not(:empty)").textContent(), JSON.stringify(reply));
}

async function restore(page, url, backup) {
  await open(page, url, "backups");
  await agree(button(row(page, backup), "Restore"));
  await page.getByText(/Done: restor/).waitFor();
  await expectReply(page, url, "GET greeting", "confidential");
}

async function encryptedBackup(page, { url }) {
  step("Over TLS, the session's cookie is secure and an encrypted backup is downloaded.");
  assert.match(url, /^https:/);
  await enter(page, url);
  assert.deepEqual((await page.context().cookies()).map((cookie) => cookie.secure), [true]);
  await expectReply(page, url, "SET greeting confidential", "OK");
  await open(page, url, "backups");
  await agree(button(page, "Take a backup"));
  const [file] = await Promise.all([page.waitForEvent("download"), page.getByRole("link", { name: "Download" }).first().click()]);
  const bytes = readFileSync(await file.path());
  assert.ok(!bytes.includes("confidential"));
  return bytes;
}

async function upload(page, { url }, bytes) {
  await enter(page, url);
  await open(page, url, "backups");
  await choose(page, "moved.backup", bytes);
}

async function freePorts(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const ports = servers.map((server) => server.address().port);
  await Promise.all(servers.map((server) => server[Symbol.asyncDispose]()));
  return ports;
}

/** Runs `work` with the variables that lead a node to a SeaweedFS on this machine, which has the bucket `backups`. */
async function withS3(directory, work) {
  const ports = await freePorts(8);
  const flags = ["s3", "master", "volume", "filer"].flatMap((service, at) => [`-${service}.port=${ports[2 * at]}`, `-${service}.port.grpc=${ports[2 * at + 1]}`]);
  const server = spawn(MNEMON_SEAWEEDFS, ["server", "-dir=.", "-s3", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.peers=none", "-master.telemetry=false",
    "-master.volumeSizeLimitMB=64", "-volume.max=30", "-s3.port.iceberg=0", ...flags], { cwd: directory, env: CREDENTIALS, stdio: "ignore" });
  const [ended, endpoint] = [once(server, "exit"), `http://127.0.0.1:${ports[0]}`];
  // A bucket is a directory of the filer.
  const createBucket = () => fetch(endpoint).then(() => fetch(`http://127.0.0.1:${ports[6]}/buckets/backups/`, { method: "POST" })).then(({ ok }) => ok, () => false);
  try {
    for await (const attempt of setInterval(200, createBucket, { signal: AbortSignal.timeout(60_000) })) if (await attempt()) break;
    await work({ ...CREDENTIALS, AWS_ENDPOINT: endpoint, AWS_ALLOW_HTTP: "true" });
  } finally {
    server.kill("SIGKILL");
    await ended;
  }
}

async function offsite(page, flags, bytes, variables) {
  step("A scheduled backup is copied to S3, and a new node restores it from there.");
  const copying = [...flags, "--backup-url", "s3://backups/shop"];
  let copied;
  await withNode([...copying, "--backup-every", "15"], async (node) => {
    await upload(page, node, bytes);
    await row(page, "moved").waitFor();
    await restore(page, node.url, "moved");
    await open(page, node.url, "backups");
    // The first scheduled backup is empty. The name of each has the time at which it began.
    const restoredAt = new Date().toISOString().replaceAll(/[-:Z]/g, "").replaceAll(/[T.]/g, "-");
    const later = await page.waitForFunction((time) => [...document.querySelectorAll("tbody tr")]
      .filter((of) => of.textContent.includes("s3://")).map((of) => of.textContent.match(/\d{8}-\d{6}-\d{3}/)[0])
      .find((name) => name > time), restoredAt, { timeout: 120_000 });
    copied = await later.jsonValue();
  }, variables);
  await withNode(copying, async ({ url }) => {
    await enter(page, url);
    await restore(page, url, copied);
  }, variables);
}

async function secure(browser) {
  const directory = mkdtempSync(join(tmpdir(), "mnemon-secure-"));
  const [certificate, privateKey, backupKey] = ["certificate.pem", "key.pem", "backup.key"].map((name) => join(directory, name));
  execFileSync("openssl", ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=localhost", "-keyout", privateKey, "-out", certificate], { stdio: "ignore" });
  writeFileSync(backupKey, execFileSync(PROGRAM, ["secret"]), { mode: 0o600 });
  const keyless = ["--password", PASSWORD, "--tls-cert", certificate, "--tls-key", privateKey];
  const flags = [...keyless, "--backup-key-file", backupKey];
  const page = await newPage(browser, { ...DESK, ignoreHTTPSErrors: true });
  try {
    let bytes;
    await withNode(flags, async (node) => { bytes = await encryptedBackup(page, node); });

    step("Another node restores it only if it has the key.");
    await withNode(keyless, async (node) => {
      await upload(page, node, bytes);
      await page.getByText(/is encrypted/).waitFor();
    });
    await withNode(flags, async (node) => {
      await upload(page, node, bytes);
      await row(page, "moved").waitFor();
      await restore(page, node.url, "moved");
    });
    if (MNEMON_SEAWEEDFS) await withS3(directory, (variables) => offsite(page, flags, bytes, variables));
    else step("S3 is not tested, because MNEMON_SEAWEEDFS is not set.");
  } finally {
    rmSync(directory, { recursive: true });
  }
}

module.exports = { secure };
