"""Three Celery workers that share a queue. Each task adds the next. `queues.rs` describes the arguments."""

import json
import os
import subprocess
import sys
import time
from pathlib import Path

from celery import Celery

WORKERS = 3
LATENCIES = Path("latencies")

app = Celery("celery_jobs", broker=os.environ.get("BROKER"))
# With a prefetch limit, the thread pool pauses for two seconds whenever it is reached.
app.conf.update(worker_prefetch_multiplier=0, broker_connection_retry_on_startup=True)


def job(queue: str, added: float, until: float) -> None:
    now = time.time()
    if now < until:
        with LATENCIES.open("a") as latencies:
            latencies.write(f"{round((now - added) * 1e6)}\n")
        app.send_task("job", (queue, time.time(), until), queue=queue)


app.task(name="job")(job)


def start_worker(name: str, queue: str, threads: int, url: str) -> subprocess.Popen[bytes]:
    command = [sys.executable, "-m", "celery", "--quiet", "--app", "celery_jobs", "worker", "--hostname", name]
    command += ["--queues", queue, "--pool", "threads", "--concurrency", str(threads), "--loglevel", "error"]
    command += ["--without-gossip", "--without-mingle", "--without-heartbeat"]
    return subprocess.Popen(command, env={**os.environ, "BROKER": url})


def measure(queue: str, consumers: int, seconds: float, urls: list[str]) -> list[int]:
    """Returns the time from adding each task to its start, in µs."""
    workers = [start_worker(f"w{n}", queue, consumers // WORKERS, urls[n % len(urls)]) for n in range(WORKERS)]
    try:
        client = Celery("client", broker=urls[0])
        if not any(len(client.control.ping(timeout=1, limit=WORKERS)) == WORKERS for _ in range(60)):
            sys.exit("the workers have not started")
        LATENCIES.touch()
        until = time.time() + seconds
        for _ in range(consumers):
            client.send_task("job", (queue, time.time(), until), queue=queue)
        time.sleep(max(0, until - time.time()))
        if any(worker.poll() is not None for worker in workers):
            sys.exit("a worker has exited")
    finally:
        for worker in workers:
            worker.kill()
            worker.wait()
    return [int(line) for line in LATENCIES.read_text().split()]


if __name__ == "__main__":
    brokers = [f"redis://127.0.0.1:{port}/0" for port in sys.argv[4:]]
    print(json.dumps(measure(sys.argv[1], int(sys.argv[2]), float(sys.argv[3]), brokers)))
