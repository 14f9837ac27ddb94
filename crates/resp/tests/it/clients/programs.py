"""Programs that people run on Redis, each doing its usual work."""

import os
import subprocess
import sys
import tempfile

import redis

port = int(sys.argv[1])
url = f"redis://127.0.0.1:{port}"
r = redis.Redis(port=port)


def locks():
    with r.lock("lock", timeout=30) as lock:
        assert not r.lock("lock", timeout=30).acquire(blocking=False)
        lock.extend(10)
        lock.reacquire()
    assert r.get("lock") is None
    pair = r.register_script("return {KEYS[1], ARGV[1]}")
    assert pair(keys=["a"], args=["b"]) == [b"a", b"b"]


def limits_calls():
    from limits import parse, storage, strategies

    store = storage.storage_from_string(url)
    for strategy in (strategies.FixedWindowRateLimiter, strategies.MovingWindowRateLimiter):
        limiter, limit = strategy(store), parse("3/hour")
        assert [limiter.hit(limit, strategy.__name__) for _ in range(4)] == [True, True, True, False]


def limits_requests_of_flask():
    from flask import Flask
    from flask_limiter import Limiter

    app = Flask("shop")
    Limiter(lambda: "ada", app=app, storage_uri=url, default_limits=["2/hour"], strategy="moving-window")
    app.add_url_rule("/", "home", lambda: "hello")
    assert [app.test_client().get("/").status_code for _ in range(3)] == [200, 200, 429]
    assert r.keys("LIMITS*ada*")


def caches_for_django():
    import django
    from django.conf import settings

    cache = {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": f"{url}/1"}
    settings.configure(CACHES={"default": cache})
    django.setup()
    from django.core.cache import cache

    cache.set("a", {"x": 1}, 30)
    assert cache.get("a") == {"x": 1} and 0 < cache.ttl("a") <= 30
    cache.set_many({"b": 1, "c": 2})
    assert cache.get_many(["b", "c"]) == {"b": 1, "c": 2} and cache.incr("b", 5) == 6
    with cache.lock("lock"):
        pass
    assert cache.delete_pattern("*") == 3


def works_off_a_queue():
    from rq import Queue, SimpleWorker

    queue = Queue(connection=r)
    job = queue.enqueue("operator.add", 2, 3)
    after = queue.enqueue("operator.mul", 2, 3, depends_on=job)
    failing = queue.enqueue("operator.truediv", 1, 0)
    SimpleWorker([queue], connection=r).work(burst=True, logging_level="ERROR")
    assert job.return_value() == 5 and after.return_value() == 6
    assert failing.get_status(refresh=True).value == "failed"


TASKS = """
from celery import Celery
app = Celery("tasks", broker="{url}/2", backend="{url}/3")
app.conf.broker_connection_retry_on_startup = True
@app.task(name="add")
def add(a, b):
    return a + b
@app.task(name="total")
def total(numbers):
    return sum(numbers)
"""


def runs_tasks():
    from celery import Celery, chord, signature

    with tempfile.TemporaryDirectory() as directory:
        with open(os.path.join(directory, "tasks.py"), "w") as tasks:
            tasks.write(TASKS.format(url=url))
        command = [sys.executable, "-m", "celery", "-A", "tasks", "worker", "-c", "1", "-P", "solo", "-l", "error"]
        worker = subprocess.Popen(command, cwd=directory, stdout=sys.stderr)
        try:
            app = Celery("client", broker=f"{url}/2", backend=f"{url}/3")
            assert app.send_task("add", (2, 3)).get(timeout=60) == 5
            parts = [signature("add", (n, n), app=app) for n in range(3)]
            assert chord(parts, app=app)(signature("total", app=app)).get(timeout=60) == 6
        finally:
            worker.terminate()
            worker.wait(60)


for program in (locks, limits_calls, limits_requests_of_flask, caches_for_django, works_off_a_queue, runs_tasks):
    program()
print("ok")
