// Typical use of ioredis, with checks of the results that programs rely on.
const assert = require('assert');
const Redis = require('ioredis');

const port = Number(process.argv[process.argv.length - 1]);

async function main() {
  const r = new Redis({ port, connectionName: 'ioredis' });
  assert.equal(await r.set('k', 'v', 'EX', 100), 'OK');
  assert.equal(await r.get('k'), 'v');
  assert.deepEqual(await r.mget('k', 'none'), ['v', null]);
  await r.hset('h', { x: '1', y: '2' });
  assert.deepEqual(await r.hgetall('h'), { x: '1', y: '2' });
  const piped = await r.pipeline().incr('n').incr('n').get('none').exec();
  assert.deepEqual(piped, [[null, 1], [null, 2], [null, null]]);
  const multi = await r.multi().set('m', '1').incr('m').exec();
  assert.deepEqual(multi, [[null, 'OK'], [null, 2]]);
  await assert.rejects(r.incr('h'), /WRONGTYPE/);

  assert.deepEqual([await r.pfadd('monday', 'x', 'y'), await r.pfadd('monday', 'x')], [1, 0]);
  await r.pfadd('tuesday', 'y', 'z');
  assert.equal(await r.pfmerge('week', 'monday', 'tuesday'), 'OK');
  assert.equal(await r.pfcount('week'), 3);

  assert.deepEqual(await r.hscan('h', 0, 'NOVALUES'), ['0', ['x', 'y']]);
  await r.zadd('scores', 1.5, 'ada');
  assert.deepEqual(await r.zrank('scores', 'ada', 'WITHSCORE'), [0, '1.5']);
  const id = await r.xadd('events', '*', 'f', 'v');
  assert.deepEqual(await r.xread('STREAMS', 'events', '+'), [['events', [[id, ['f', 'v']]]]]);

  const sub = r.duplicate();
  const heard = new Promise((done) => {
    const all = [];
    const note = (...message) => { all.push(message); if (all.length === 2) done(all); };
    sub.on('message', note);
    sub.on('pmessage', note);
  });
  assert.equal(await sub.subscribe('news'), 1);
  assert.equal(await sub.psubscribe('n*'), 2);
  assert.equal(await r.publish('news', 'hello'), 2);
  assert.deepEqual(await heard, [['news', 'hello'], ['n*', 'news', 'hello']]);
  assert.equal(await sub.unsubscribe('news'), 1);
  assert.equal(await sub.punsubscribe('n*'), 0);
  assert.equal(await sub.get('k'), 'v');

  // Clients look for these fields in INFO when they connect.
  for (const name of ['loading', 'role', 'redis_version']) await r.call('T.CREATE', name);
  const follower = r.duplicate();
  const followed = await follower.call('T.SUBSCRIBE', 'db0');
  assert.deepEqual(followed.slice(0, 3), ['t.subscribe', 'db0', 1]);
  await r.set('k', 'v');
  assert.deepEqual(await Promise.all([follower.get('k'), follower.echo('x')]), ['v', 'x']);
  assert.deepEqual(await follower.call('T.UNSUBSCRIBE'), ['t.unsubscribe', 'db0', 0]);
  assert.equal(await follower.get('k'), 'v');

  assert.match(await r.client('LIST'), /name=ioredis /);
  assert.match(await r.info(), /redis_version:7\.4\.0/);
  assert.deepEqual(await r.config('GET', 'databases'), ['databases', '16']);

  const ada = new Redis({ port, username: 'ada', password: 'pw', lazyConnect: true });
  ada.on('error', () => {});
  await ada.connect();
  assert.equal(await ada.get('k'), 'v');
  await assert.rejects(ada.set('k', 'x'), /NOPERM/);
  for (const client of [r, sub, follower, ada]) await client.quit();
  console.log('ok');
}

main().catch((error) => { console.error(error); process.exit(1); });
