"""Huey with default settings and its own consumer. No job runs twice, and a job is lost only with an error of the consumer."""

import logging
import time
from collections import Counter

import redis
from huey import RedisHuey
from huey.api import Result
from huey.exceptions import ResultTimeout

from scenario import ADDRESSES, repeat

[(host, port)] = ADDRESSES
huey = RedisHuey("shop", url=f"redis://{host}:{port}")
# The numbers of the jobs whose push was confirmed, and of those that ran.
confirmed: set[int] = set()
runs: list[int] = []


class Errors(logging.Handler):
    """Collects the errors of the consumer."""

    def __init__(self) -> None:
        super().__init__(logging.ERROR)
        self.messages: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        self.messages.append(self.format(record))


@huey.task()
def double(number: int) -> int:
    runs.append(number)
    return 2 * number


def check_result(number: int, result: Result, timeout_s: float) -> None:
    value = result.get(blocking=True, timeout=timeout_s)
    assert value == 2 * number, (number, value)


def step(number: int) -> None:
    """Enqueues two jobs, one for each worker, and waits for the result of the second."""
    for job in (2 * number, 2 * number + 1):
        result = double(job)
        confirmed.add(job)
    check_result(job, result, 2)


def lost() -> set[int]:
    return confirmed - set(runs)


errors = Errors()
logging.getLogger("huey").addHandler(errors)
consumer = huey.create_consumer(workers=2)
consumer.start()

# A job for later goes through a sorted set and a script.
check_result(1, double.schedule((1,), delay=1), 50)
repeat(step, (redis.RedisError, ResultTimeout))
check_result(-1, double.schedule((-1,), delay=1), 20)

deadline = time.monotonic() + 5
while lost() and time.monotonic() < deadline:
    time.sleep(0.05)
twice = [number for number, times in Counter(runs).items() if times > 1]
assert not twice, f"these jobs ran twice: {twice}"
# A worker that gets an error instead of a reply may have popped one job. After a pop it asks whether the job is
# revoked, and drops the job if that fails.
failed_pops = sum(message.startswith("Error reading from queue") or "in is_revoked" in message for message in errors.messages)
assert len(lost()) <= failed_pops, f"these jobs are lost: {lost()}\n" + "\n".join(errors.messages)
print(f"{len(confirmed)} jobs, {len(lost())} lost, {failed_pops} failed pops")
