// @ts-check
// Three BullMQ workers that share a queue. Each finished job adds the next. `queues.rs` describes the arguments.

const { Queue, Worker } = require("bullmq");

const WORKERS = 3;

/**
 * @param {string} name
 * @param {number} consumers
 * @param {number} seconds
 * @param {number[]} ports
 * @returns {Promise<number[]>} The time from adding each job to its completion, in µs.
 */
async function measure(name, consumers, seconds, ports) {
  /** @type {number[]} */
  const latencies = [];
  let isOver = false;
  const sides = Array.from({ length: WORKERS }, (_, index) => {
    const connection = { host: "127.0.0.1", port: ports[index % ports.length] };
    const queue = new Queue(name, { connection });
    const add = () => queue.add("job", { added: performance.now() }, { removeOnComplete: true }).catch(fail);
    const worker = new Worker(name, async () => "done", { connection, concurrency: consumers / WORKERS });
    worker.on("error", fail);
    worker.on("completed", (job) => {
      if (isOver) return;
      latencies.push(Math.round((performance.now() - job.data.added) * 1000));
      add();
    });
    return { add, ready: Promise.all([queue.waitUntilReady(), worker.waitUntilReady()]) };
  });
  await Promise.all(sides.map((side) => side.ready));
  for (let job = 0; job < consumers; job++) sides[job % WORKERS].add();
  await new Promise((resolve) => setTimeout(resolve, seconds * 1000));
  isOver = true;
  return latencies;
}

/** @param {unknown} error */
function fail(error) {
  console.error(error);
  process.exit(1);
}

const [name, ...numbers] = process.argv.slice(2);
const [consumers, seconds, ...ports] = numbers.map(Number);
measure(name, consumers, seconds, ports).then((latencies) => {
  process.stdout.write(`${JSON.stringify(latencies)}\n`, () => process.exit(0));
}, fail);
