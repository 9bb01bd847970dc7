"""RQ with default settings: see `job_queue.py`."""

import sys

from redis import Redis
from rq import Queue

from job_queue import run

queues = {url: Queue(connection=Redis.from_url(url)) for url in sys.argv[2:]}
run(
    worker=lambda url: ["-m", "rq.cli", "worker", "--quiet", "--url", url],
    add=lambda url, number: queues[url].enqueue("os.write", 1, b"ran %d\n" % number),
    waiting=lambda: queues[sys.argv[-1]].count,
)
