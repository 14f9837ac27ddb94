"""Runs jobs with one library while a node is killed. `libraries.rs` describes the input and output.

Each library yields two functions. The first submits a job that adds 1 to a number. The second returns the job's
result, or None if the job has not finished within a second.
"""

import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from contextlib import contextmanager
from itertools import count, islice
from pathlib import Path

URL = f"redis://127.0.0.1:{sys.argv[1]}/0"
JOB_DEADLINE_S = 60
PROGRAM_DEADLINE_S = 300
JOBS_PER_BATCH = 5
BATCHES_PER_PHASE = 3

CELERY_TASKS = f"""
from celery import Celery
app = Celery("tasks", broker="{URL}", backend="{URL}")
@app.task(name="add")
def add(a, b):
    return a + b
"""

DRAMATIQ_TASKS = f"""
import dramatiq
from dramatiq.brokers.redis import RedisBroker
from dramatiq.results import Results
from dramatiq.results.backends import RedisBackend
broker = RedisBroker(url="{URL}")
broker.add_middleware(Results(backend=RedisBackend(url="{URL}")))
dramatiq.set_broker(broker)
@dramatiq.actor(store_results=True)
def add(a, b):
    return a + b
"""

errors = Counter()
numbers = count()
killed, recovered = threading.Event(), threading.Event()


@contextmanager
def worker(*arguments, tasks=""):
    """Runs a worker process, which can import the source `tasks`. Reports its log if it logs an error or exits early."""
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "tasks.py").write_text(tasks)
        log = Path(directory, "log")
        with log.open("w") as output:
            command = [sys.executable, "-m", *arguments]
            process = subprocess.Popen(command, cwd=directory, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        try:
            yield
        finally:
            status, text = process.poll(), log.read_text()
            if status is not None or any(word in text for word in ("Traceback", "ERROR", "CRITICAL")):
                state = "is running" if status is None else f"exited with status {status}"
                errors[f"the worker {state}, and logged:\n{text}"] += 1
            process.terminate()
            try:
                process.wait(30)
            except subprocess.TimeoutExpired:
                process.kill()


@contextmanager
def celery_tasks():
    from celery import Celery, exceptions

    app = Celery("client", broker=URL, backend=URL)

    def result(task):
        try:
            return task.get(timeout=1)
        except exceptions.TimeoutError:
            return None

    with worker("celery", "-A", "tasks", "worker", "--concurrency", "2", tasks=CELERY_TASKS):
        yield lambda number: app.send_task("add", (number, 1)), result


@contextmanager
def rq_jobs():
    from redis import Redis
    from rq import Queue

    queue = Queue(connection=Redis.from_url(URL))

    def result(job):
        latest = job.latest_result(timeout=1)
        return None if latest is None else latest.return_value or latest.exc_string

    with worker("rq.cli", "worker", "--url", URL, "--quiet"):
        yield lambda number: queue.enqueue("operator.add", number, 1), result


@contextmanager
def dramatiq_actors():
    from dramatiq.results import ResultTimeout

    tasks = {"__name__": "tasks"}
    exec(DRAMATIQ_TASKS, tasks)

    def result(message):
        try:
            return message.get_result(block=True, timeout=1000)
        except ResultTimeout:
            return None

    with worker("dramatiq", "tasks", "--processes", "1", tasks=DRAMATIQ_TASKS):
        yield lambda number: tasks["add"].send(number, 1), result


@contextmanager
def django_cache():
    import django
    from django.conf import settings

    settings.configure(CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": URL}})
    django.setup()
    from django.core.cache import cache

    def submit(number):
        keys = [f"left:{number}", f"right:{number}"]
        cache.set_many({keys[0]: number, keys[1]: 0})
        cache.incr(keys[1])
        return keys

    yield submit, lambda keys: sum(cache.get_many(keys).values())


def attempt(action, function, argument):
    """Returns the function's value, or records its error and returns None."""
    try:
        return function(argument)
    except Exception as error:
        errors[f"{action}: {type(error).__module__}.{type(error).__name__}: {error}"] += 1
        return None


def run_batch(phase, submit, result):
    """Submits jobs, and waits for each one that was acknowledged."""
    jobs = {number: attempt(f"submitting {phase}", submit, number) for number in islice(numbers, JOBS_PER_BATCH)}
    for number, job in jobs.items():
        if job is None:
            continue
        deadline = time.monotonic() + JOB_DEADLINE_S
        while (value := attempt(f"reading a result {phase}", result, job)) is None:
            if time.monotonic() > deadline:
                sys.exit(f"job {number} was acknowledged {phase}, but did not finish within {JOB_DEADLINE_S} s")
        if value != number + 1:
            errors[f"job {number} returned {value!r} {phase}"] += 1


def follow_input():
    # A daemon thread that blocks on buffered input can abort the interpreter at exit.
    sys.stdin.buffer.raw.readline()
    killed.set()
    sys.stdin.buffer.raw.readall()
    recovered.set()


def run_phases(*library):
    for _ in range(BATCHES_PER_PHASE):
        run_batch("before the kill", *library)
    threading.Thread(target=follow_input, daemon=True).start()
    print(".", end="", flush=True)
    while not killed.is_set():
        run_batch("up to the kill", *library)
    while True:
        run_batch("during the failover", *library)
        if recovered.is_set():
            break
    for _ in range(BATCHES_PER_PHASE):
        run_batch("after the failover", *library)


LIBRARIES = {"celery": celery_tasks, "rq": rq_jobs, "dramatiq": dramatiq_actors, "django-redis": django_cache}

signal.signal(signal.SIGALRM, lambda *_: sys.exit(f"the program did not finish within {PROGRAM_DEADLINE_S} s"))
signal.alarm(PROGRAM_DEADLINE_S)
try:
    with LIBRARIES[sys.argv[2]]() as functions:
        run_phases(*functions)
finally:
    for message, times in errors.items():
        print(f"{times} x {message}", file=sys.stderr)
if errors:
    sys.exit("every acknowledged job finished, but with the errors above")
print("ok")
