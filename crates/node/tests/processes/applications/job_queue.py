"""Sends numbered jobs through worker processes. `job_queues.rs` describes the arguments and the output, and judges the output."""

import os
import subprocess
import sys
import time
from collections.abc import Callable

import redis

# The producer waits while so many jobs do, so that it is still at work when a server is killed.
BACKLOG = 50


def say(line: str) -> None:
    """Prints with one system call, because all processes share the file."""
    os.write(1, f"{line}\n".encode())


def run(
    worker: Callable[[str], list[str]],
    add: Callable[[str, int], object],
    waiting: Callable[[], int],
    errors: tuple[type[Exception], ...] = (),
) -> None:
    """`worker` gives Python's arguments for a worker at a URL, which is also in its variable `WORKER_TARGET`. `add` may fail with
    `errors`, and with those of redis-py."""
    jobs, urls, parent = int(sys.argv[1]), sys.argv[2:], os.getppid()

    def start(url: str) -> subprocess.Popen[bytes]:
        words = ["setpriv", "--pdeathsig", "KILL", sys.executable, *worker(url)]
        return subprocess.Popen(words, cwd=os.path.dirname(__file__), env={**os.environ, "WORKER_TARGET": url})

    def wait_for_backlog(most: int) -> None:
        while True:
            if os.getppid() != parent:
                sys.exit("the test has ended")
            for url, process in workers.items():
                # As a service manager would.
                if process.poll() is not None:
                    say(f"restarted {urls.index(url)}")
                    workers[url] = start(url)
            try:
                if waiting() <= most:
                    return
            except redis.RedisError as error:
                print(repr(error), file=sys.stderr)
            time.sleep(0.02)

    workers = {url: start(url) for url in urls}
    say("ready")
    number = added = 0
    while added < jobs:
        number += 1
        if number % 10 == 0:
            wait_for_backlog(BACKLOG)
        try:
            add(urls[number % len(urls)], number)
        except (redis.RedisError, *errors) as error:
            print(repr(error), file=sys.stderr)
            say(f"failed {number}")
            time.sleep(0.1)
        else:
            say(f"added {number}")
            added += 1
    wait_for_backlog(0)
    # A job that has just left the queue may not have begun.
    time.sleep(2)
    for process in workers.values():
        process.terminate()
    for process in workers.values():
        process.wait(60)
