// Runs BullMQ jobs while a node is killed. `libraries.rs` describes the input and output.

const { Queue, QueueEvents, Worker } = require("bullmq");

// BullMQ takes up to a minute to retry a stalled job.
const JOB_DEADLINE_MS = 90_000;
const PROGRAM_DEADLINE_MS = 300_000;
const JOBS_PER_BATCH = 5;
const BATCHES_PER_PHASE = 3;

const connection = { host: "127.0.0.1", port: Number(process.argv[1]) };
const queue = new Queue("jobs", { connection });
const queueEvents = new QueueEvents("jobs", { connection });
const worker = new Worker("jobs", async (job) => job.data.number + 1, { connection });
const errors = new Map();
let phase = "before the kill";
let nextNumber = 0;

function record(action, error) {
  const message = `${action} ${phase}: ${error}`;
  errors.set(message, (errors.get(message) ?? 0) + 1);
}

function finish() {
  for (const [message, times] of errors) console.error(`${times} x ${message}`);
  if (errors.size === 0) console.log("ok");
  process.exit(errors.size === 0 ? 0 : 1);
}

// Submits jobs, and waits for each one that was acknowledged.
async function runBatch() {
  const jobs = [];
  for (let left = JOBS_PER_BATCH; left > 0; left--) {
    await queue.add("add", { number: nextNumber++ }).then((job) => jobs.push(job), (error) => record("submitting", error));
  }
  for (const job of jobs) {
    const value = await job.waitUntilFinished(queueEvents, JOB_DEADLINE_MS).catch(async (error) => {
      const state = await job.getState().catch((cause) => `unknown (${cause})`);
      throw new Error(`job ${job.id} was acknowledged, and its state is ${state}: ${error}`);
    });
    if (value !== job.data.number + 1) record("reading a result", `job ${job.id} returned ${value}`);
  }
}

async function runPhases() {
  let isKilled = false;
  let isRecovered = false;
  process.stdin.on("data", () => (isKilled = true)).on("end", () => (isKilled = isRecovered = true));
  await queueEvents.waitUntilReady();
  for (let left = BATCHES_PER_PHASE; left > 0; left--) await runBatch();
  process.stdout.write(".");
  phase = "up to the kill";
  while (!isKilled) await runBatch();
  phase = "during the failover";
  do await runBatch();
  while (!isRecovered);
  phase = "after the failover";
  for (let left = BATCHES_PER_PHASE; left > 0; left--) await runBatch();
}

for (const [name, emitter] of Object.entries({ queue, queueEvents, worker })) {
  emitter.on("error", (error) => record(`error event of ${name}`, error));
}
setTimeout(() => {
  record("stopped", `the program did not finish within ${PROGRAM_DEADLINE_MS} ms`);
  finish();
}, PROGRAM_DEADLINE_MS);
runPhases().catch((error) => record("stopped", error)).then(finish);
