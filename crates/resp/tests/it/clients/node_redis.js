// Typical use of node-redis in both protocol versions, with checks of the results that programs rely on.
const assert = require('assert');
const { createClient } = require('redis');

const port = Number(process.argv[process.argv.length - 1]);

async function main(RESP) {
  const r = createClient({ socket: { host: '127.0.0.1', port }, RESP, name: 'node-redis' });
  r.on('error', (error) => { throw error; });
  await r.connect();
  await r.flushAll();
  assert.equal(await r.set('k', 'v', { EX: 100 }), 'OK');
  assert.equal(await r.get('k'), 'v');
  await r.hSet('h', { x: '1', y: '2' });
  assert.deepEqual({ ...(await r.hGetAll('h')) }, { x: '1', y: '2' });
  assert.deepEqual(await r.hExpire('h', ['x', 'none'], 100, 'NX'), [1, -2]);
  assert.ok((await r.hTTL('h', 'x'))[0] > 0);
  assert.deepEqual(await r.hPersist('h', ['x', 'y']), [1, -1]);
  assert.deepEqual(await r.hpExpireAt('h', 'y', 1), [2]);
  assert.deepEqual(await r.multi().set('n', '1').incr('n').get('none').exec(), ['OK', 2, null]);
  assert.deepEqual(await Promise.all([r.incr('p'), r.incr('p'), r.incr('p')]), [1, 2, 3]);
  await assert.rejects(r.incr('h'), /WRONGTYPE/);

  const sub = r.duplicate();
  sub.on('error', (error) => { throw error; });
  await sub.connect();
  const all = [];
  let done;
  const heard = new Promise((resolve) => { done = resolve; });
  const note = (message, channel) => { all.push([channel, message]); if (all.length === 2) done(); };
  await sub.subscribe('news', note);
  await sub.pSubscribe('n*', note);
  assert.equal(await r.publish('news', 'hello'), 2);
  await heard;
  assert.deepEqual(all, [['news', 'hello'], ['news', 'hello']]);
  await sub.unsubscribe('news');
  await sub.pUnsubscribe('n*');

  const next = new Promise((resolve) => { done = resolve; });
  await sub.subscribe('__mnemon__:table:db0', (message) => done(message));
  await r.set('followed', 'x');
  assert.equal(JSON.parse(await next).key, 'followed');
  await sub.unsubscribe('__mnemon__:table:db0');

  const follower = r.duplicate();
  follower.on('error', (error) => { throw error; });
  await follower.connect();
  const followed = await follower.sendCommand(['T.SUBSCRIBE', 'db0']);
  assert.deepEqual(followed.slice(0, 3), ['t.subscribe', 'db0', 1]);
  if (RESP === 3) {
    await r.set('k', 'v');
    assert.deepEqual(await Promise.all([follower.get('k'), follower.echo('x')]), ['v', 'x']);
  }
  assert.deepEqual(await follower.sendCommand(['T.UNSUBSCRIBE']), ['t.unsubscribe', 'db0', 0]);
  assert.equal(await follower.get('k'), 'v');
  await follower.close();

  assert.match(await r.sendCommand(['CLIENT', 'LIST']), /name=node-redis /);
  assert.equal(await r.aclWhoAmI(), 'default');
  assert.deepEqual({ ...(await r.configGet('databases')) }, { databases: '16' });
  await sub.close();
  await r.close();
}

main(2).then(() => main(3)).then(() => console.log('ok'))
  .catch((error) => { console.error(error); process.exit(1); });
