"""A Sentinel client with a client-side cache. Prints its node's port and the value of a key for each line of input."""

import sys

from redis.cache import CacheConfig
from redis.exceptions import RedisError
from redis.sentinel import Sentinel

nodes = [("127.0.0.1", int(port)) for port in sys.argv[1:]]
sentinel = Sentinel(nodes, sentinel_kwargs={"socket_timeout": 1, "retry": None})
client = sentinel.master_for("shop", protocol=3, cache_config=CacheConfig(), decode_responses=True)
for _ in sys.stdin:
    try:
        print(client.info("server")["tcp_port"], client.get("k"), flush=True)
    except RedisError as error:
        print(repr(error), flush=True)
