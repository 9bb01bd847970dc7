"""Repeats what an application does until standard input ends, while the test kills a server.

Arguments: `plain` or `cluster`, and the addresses that the application knows. With the variable `CA_FILE`, an application
connects with TLS, as the user `shop` with the password in `SHOP_PASSWORD`.
"""

import os
import pathlib
import select
import sys
import time

MODE = sys.argv[1]
ADDRESSES = [(host, int(port)) for host, port in (address.rsplit(":", 1) for address in sys.argv[2:])]
# A cluster client may ask for the map before the servers have noticed that one of them is gone. By default it asks again after
# a second.
CLUSTER_OPTIONS = {"topology_refresh_min_interval": 0.1}
CA_FILE = os.environ.get("CA_FILE")
PASSWORD = os.environ.get("SHOP_PASSWORD")
# For the keys of this process.
NAME = f"{pathlib.Path(sys.argv[0]).stem}-{MODE}"
# How often a library may have sent an INCR again whose connection was lost, so that it counted twice.
REPEATED = 5


def repeat(step, errors):
    """Calls `step` with 1, 2, 3 … and returns the last number. `errors` are the exceptions that an application has to
    expect. Prints `worked` and the number after each success, and in the end the longest time without one, in ms, then the
    number of steps and of errors."""
    print("ready", flush=True)
    last, longest, number, failed = time.monotonic(), 0, 0, 0
    while not select.select([sys.stdin], [], [], 0.03)[0]:
        number += 1
        try:
            step(number)
        except errors as error:
            failed += 1
            print(repr(error), file=sys.stderr)
        else:
            now = time.monotonic()
            last, longest = now, max(longest, now - last)
            print("worked", number, flush=True)
    longest = max(longest, time.monotonic() - last)
    print(f"done {longest * 1000:.0f} {number} {failed}", flush=True)
    return number


def write_and_count(client, errors):
    """Writes numbered values, reads each, and counts. In the end all acknowledged values must be there."""
    written, counted = [], 0

    def step(number):
        nonlocal counted
        assert client.set(f"{NAME}:{number}", number, ex=1000)
        written.append(number)
        value = client.get(f"{NAME}:{number}")
        assert value == b"%d" % number, (number, value)
        count = client.incr(f"{NAME}:count")
        assert count > counted, (count, counted)
        counted = count

    steps = repeat(step, errors)
    for number in written:
        value = client.get(f"{NAME}:{number}")
        assert value == b"%d" % number, (number, value)
    count = int(client.get(f"{NAME}:count"))
    assert counted <= count <= steps + REPEATED, (counted, count, steps)
