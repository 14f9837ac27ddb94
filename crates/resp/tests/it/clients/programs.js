// Programs that people run on Redis, each doing its usual work.
const port = Number(process.argv.at(-1));

async function jobs() {
  const { Queue, QueueEvents, Worker } = require('bullmq');
  const connection = { port, maxRetriesPerRequest: null };
  const queue = new Queue('jobs', { connection });
  const events = new QueueEvents('jobs', { connection });
  await events.waitUntilReady();
  const work = async (job) => {
    if (job.name === 'bad') throw new Error('it fails');
    return job.data.n * 2;
  };
  const worker = new Worker('jobs', work, { connection, concurrency: 2 });
  const first = await queue.add('first', { n: 2 });
  if ((await first.waitUntilFinished(events)) !== 4) throw new Error('a job has another result');
  const finished = new Promise((resolve) => {
    let left = 4;
    const count = () => --left || resolve();
    events.on('completed', count);
    events.on('failed', count);
  });
  await queue.addBulk([
    { name: 'plain', data: { n: 1 } },
    { name: 'late', data: { n: 1 }, opts: { delay: 20 } },
    { name: 'urgent', data: { n: 1 }, opts: { priority: 1 } },
    { name: 'bad', data: {}, opts: { attempts: 2, backoff: 10 } },
  ]);
  await finished;
  const { completed, failed } = await queue.getJobCounts();
  if (completed !== 4 || failed !== 1) throw new Error(`${completed} jobs are done, ${failed} have failed`);
  await worker.close();
  await events.close();
  await queue.obliterate({ force: true });
  await queue.close();
}

async function sessions() {
  const { createClient } = require('redis');
  const { RedisStore } = await import('connect-redis');
  const client = await createClient({ url: `redis://127.0.0.1:${port}` }).connect();
  const store = new RedisStore({ client });
  await store.set('one', { cookie: {}, name: 'Ada' });
  if ((await store.get('one')).name !== 'Ada') throw new Error('a session is not what it was');
  if ((await store.ids()).join() !== 'one') throw new Error('sessions are not found');
  await store.destroy('one');
  await client.close();
}

async function limits() {
  const Redis = require('ioredis');
  const { RateLimiterRedis } = require('rate-limiter-flexible');
  const storeClient = new Redis({ port });
  const limiter = new RateLimiterRedis({ storeClient, points: 2, duration: 60 });
  await limiter.consume('ada');
  await limiter.consume('ada');
  const third = await limiter.consume('ada').then(() => 'allowed', () => 'refused');
  if (third !== 'refused') throw new Error('a third call is allowed');
  await storeClient.quit();
}

jobs().then(sessions).then(limits).then(() => {
  console.log('ok');
  process.exit(0);
}, (error) => {
  console.error(error);
  process.exit(1);
});
