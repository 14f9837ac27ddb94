// Writes through a cluster client until standard input ends, then looks whether everything is there that was acknowledged.
const assert = require('assert');
const { Cluster } = require('ioredis');

async function main() {
  const port = Number(process.argv[process.argv.length - 1]);
  const client = new Cluster([{ host: '127.0.0.1', port }], { clusterRetryStrategy: () => 100 });
  assert.equal(await client.set('{tag}a', '1', 'EX', 1000), 'OK');
  assert.deepEqual(await client.mget('{tag}a', '{tag}b'), ['1', null]);
  assert.deepEqual(await client.pipeline().incr('{tag}a').get('{tag}a').exec(), [[null, 2], [null, '2']]);
  assert.equal(await client.del('{tag}a'), 1);
  console.log('ready');

  let ended = false;
  process.stdin.on('end', () => { ended = true; }).resume();
  let written = 0;
  while (!ended || written < 500) {
    try {
      await client.set(`js:${written}`, String(written));
      written += 1;
    } catch (refused) {
      console.error('refused:', refused.message);
    }
    // Leave CPU time for the nodes.
    if (!ended) await new Promise((resolve) => setTimeout(resolve, 10));
  }
  for (let number = 0; number < written; number += 1) {
    assert.equal(await client.get(`js:${number}`), String(number));
  }
  console.log('ok');
  client.disconnect();
}

main().catch((failure) => { console.error(failure); process.exit(1); });
