"""Runs schemathesis with all its checks: `fuzz.py URL USER:PASSWORD [EXAMPLES]`.

With EXAMPLES it also tries all boundary values, which takes three times as long. It sends requests only to URL, and writes
no reports.
"""

import sys

import schemathesis
from schemathesis.cli import schemathesis as command_line
from schemathesis.core.failures import AcceptedNegativeData, Failure, ServerError
from schemathesis.openapi.checks import RejectedPositiveData


@schemathesis.hook
def filter_failure(
    context: schemathesis.HookContext, failure: Failure, case: schemathesis.Case, response: schemathesis.Response
) -> bool:
    """Drops the failures for which no schema can say that the answer is right."""
    if response.status_code in (413, 431):
        # These are refusals too. And the limits are in bytes, while a schema counts characters.
        return not isinstance(failure, (AcceptedNegativeData, RejectedPositiveData))
    if isinstance(failure, RejectedPositiveData):
        # Only a server can make a context or a position, and the highest level and the namespaces depend on the cluster.
        causes = ('"bad_context"', '"bad_position"', '"no_such_namespace"', "keys have 3 replicas", "range within 0-16383")
        return not any(cause in response.text for cause in causes)
    if isinstance(failure, ServerError):
        # A deadline of a few milliseconds may pass.
        return not (response.status_code in (503, 504) and "timeout_ms" in (case.query or {}))
    return True


url, login, *examples = sys.argv[1:]
effort = ["--max-examples", *examples] if examples else ["--max-examples", "8", "--phases", "examples,fuzzing"]
command_line(
    ["--no-color", "run", url, "--auth", login, "--checks", "all", "--seed", "1", *effort]
    + ["--max-redirects", "0", "--request-timeout", "60", "--suppress-health-check", "too_slow"]
    + ["--generation-database", "none"]
)
