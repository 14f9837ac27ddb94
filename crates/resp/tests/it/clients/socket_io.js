// Socket.IO on two servers that reach each other's clients through Redis: with messages, and with a stream.
const { createServer } = require('node:http');
const { once } = require('node:events');
const { createClient } = require('redis');
const { Server } = require('socket.io');
const { io: connect } = require('socket.io-client');
const messages = require('@socket.io/redis-adapter');
const stream = require('@socket.io/redis-streams-adapter');

const url = `redis://127.0.0.1:${Number(process.argv.at(-1))}`;

function check(is, text) {
  if (!is) throw new Error(text);
}

async function until(condition, text) {
  const deadline = Date.now() + 30_000;
  while (!(await condition())) {
    check(Date.now() < deadline, text);
    await new Promise(setImmediate);
  }
}

async function byMessages() {
  const [pub, sub] = await Promise.all([createClient({ url }).connect(), createClient({ url }).connect()]);
  return { adapter: messages.createAdapter(pub, sub), close: () => Promise.all([pub.close(), sub.close()]) };
}

async function byStream() {
  const client = await createClient({ url }).connect();
  return { adapter: stream.createAdapter(client), close: () => client.close() };
}

async function start(make) {
  const { adapter, close } = await make();
  const http = createServer().listen(0, '127.0.0.1');
  await once(http, 'listening');
  const io = new Server(http, { adapter, connectionStateRecovery: { maxDisconnectionDuration: 60_000 } });
  io.on('connection', (socket) => socket.on('join', (room, done) => Promise.resolve(socket.join(room)).then(done)));
  const client = connect(`http://127.0.0.1:${http.address().port}`, { transports: ['websocket'], reconnectionDelay: 10 });
  await once(client, 'connect');
  return { io, client, close };
}

async function talks(make) {
  const [one, two] = [await start(make), await start(make)];
  await until(async () => (await one.io.fetchSockets()).length === 2, 'a server does not find the clients of the other');

  const news = once(two.client, 'news');
  one.io.emit('news', { n: 1 }, Buffer.from([0, 255]));
  const [value, bytes] = await news;
  check(value.n === 1 && Buffer.from(bytes).equals(Buffer.from([0, 255])), 'a message is not what was sent');

  await two.client.emitWithAck('join', 'room');
  one.client.on('only', () => check(false, 'a client hears what is said in a room that it is not in'));
  const only = once(two.client, 'only');
  one.io.to('room').emit('only');
  await only;

  for (const { client } of [one, two]) client.on('sum', (n, answer) => answer(n + 1));
  const answers = await one.io.timeout(10_000).emitWithAck('sum', 2);
  check(answers.join() === '3,3', `the clients have answered ${answers}`);

  two.io.on('ask', (question, answer) => answer(question.length));
  check((await one.io.serverSideEmitWithAck('ask', 'abc')).join() === '3', 'a server does not answer the other');

  if (make === byStream) await recovers(one, two);
  const gone = once(two.client, 'disconnect');
  one.io.in('room').disconnectSockets(true);
  await gone;
  for (const { io, client, close } of [one, two]) {
    client.close();
    await io.close();
    await close();
  }
}

// Messages sent while a client was disconnected are in the stream.
async function recovers(one, two) {
  const left = new Promise((resolve) => {
    for (const socket of two.io.sockets.sockets.values()) socket.once('disconnect', resolve);
  });
  const missed = once(two.client, 'missed');
  const back = once(two.client, 'connect');
  two.client.io.engine.close();
  await left;
  one.io.to('room').emit('missed', 7);
  await back;
  check(two.client.recovered, 'a client that was away for a moment is a new one');
  check((await missed)[0] === 7, 'a client misses what was said while it was away');
}

talks(byMessages).then(() => talks(byStream)).then(() => {
  console.log('ok');
  process.exit(0);
}, (error) => {
  console.error(error);
  process.exit(1);
});
