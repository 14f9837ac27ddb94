# Writes through a cluster client until standard input ends, then looks whether everything is there that was acknowledged.
import sys
import threading
from redis.cluster import RedisCluster
from redis.exceptions import RedisError

client = RedisCluster(host='127.0.0.1', port=int(sys.argv[1]), decode_responses=True)
assert client.keyslot('{a}b') == client.keyslot('a')
client.mset_nonatomic({'x': 1, 'y': 2})
assert client.mget_nonatomic('x', 'y', 'none') == ['1', '2', None]
client.hset('h', 'f', 'v')
assert client.hgetall('h') == {'f': 'v'}
with client.lock('lock', timeout=60):
    assert not client.lock('lock').acquire(blocking=False)
client.mset_nonatomic({f'scanned:{number}': 1 for number in range(100)})
assert len(set(client.scan_iter('scanned:*', count=1000))) == 100
assert not client.get_replicas()
client.set('{tag}a', 1, ex=1000)
assert client.mget('{tag}a', '{tag}b') == ['1', None]
assert client.delete('x', 'y', 'h', '{tag}a') == 4
print('ready', flush=True)

ended = threading.Event()
threading.Thread(target=lambda: (sys.stdin.read(), ended.set()), daemon=True).start()
written = 0
while not ended.is_set() or written < 500:
    try:
        client.set(f'key:{written}', written)
        written += 1
    except RedisError as refused:
        # A node has gone, and another one has not taken its place yet.
        print('refused:', type(refused).__name__, refused, file=sys.stderr)
    # Leave CPU time for the nodes.
    ended.wait(0.01)
for number in range(written):
    found = client.get(f'key:{number}')
    assert found == str(number), (number, found)
print('ok')
