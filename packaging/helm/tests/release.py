"""One release of the chart, through helm and kubectl, as the manual describes it."""
import base64
import json
import secrets
import subprocess
import time
from pathlib import Path

CHART = Path(__file__).resolve().parent.parent / "clockwise"
SERVERS = "-l app.kubernetes.io/component=server"
PASSWORD = secrets.token_hex(16)
BEGAN = time.monotonic()


def now():
    return time.monotonic() - BEGAN


def say(text):
    print(f"{now():5.0f} s  {text}", flush=True)


def attempt(command, stdin=""):
    """Returns whether the command has succeeded, and its output."""
    done = subprocess.run(["bash", "-o", "pipefail", "-c", command], input=stdin, text=True, capture_output=True)
    return done.returncode == 0, done.stdout + (done.stderr if done.returncode else "")


def read(command, stdin=""):
    has_succeeded, output = attempt(command, stdin)
    assert has_succeeded, f"{command}\n{output}"
    return output


def run(command, stdin=""):
    say(command.replace(str(CHART), "CHART")[:180])
    return read(command, stdin)


def until(what, holds, seconds=180):
    began = now()
    while not holds():
        assert now() - began < seconds, f"not within {seconds} s: {what}"
        time.sleep(2)
    say(f"{what}, after {now() - began:.0f} s")


def clockwise(words):
    return f"kubectl exec clockwise-0 -- clockwise {words}"


def upgrade(flags):
    return f"helm upgrade clockwise {CHART} --reuse-values {flags}"


def items(selection):
    return json.loads(read(f"kubectl get {selection} -o json"))["items"]


def is_ready(pod):
    states = pod["status"].get("containerStatuses", [{"ready": False}])
    return "deletionTimestamp" not in pod["metadata"] and all(state["ready"] for state in states)


def ready_pods():
    return sum(map(is_ready, items(f"pods {SERVERS}")))


def pod_ids():
    return {pod["metadata"]["uid"] for pod in items(f"pods {SERVERS}")}


def replicas() -> int:
    """Of the chart's StatefulSet and of the scaler's together."""
    return sum(found["spec"]["replicas"] for found in items("statefulsets"))


def node_of(pod):
    return read(f"kubectl get pod {pod} -o jsonpath={{.spec.nodeName}}")


def application_login() -> dict[str, str]:
    data = json.loads(read("kubectl get secret clockwise-user-app -o json"))["data"]
    return {key: base64.b64decode(value).decode() for key, value in data.items()}


def check_racks() -> None:
    """Each member's rack is the zone of its pod's node."""
    zones = {node["metadata"]["name"]: node["metadata"]["labels"]["topology.kubernetes.io/zone"] for node in items("nodes")}
    for member in json.loads(read(clockwise("status --json")))["status"]["members"]:
        assert member["rack"] == zones[node_of(member["addresses"]["cluster"].split(".")[0])], member


def events():
    return [event["message"] for event in items("events --field-selector involvedObject.kind=StatefulSet")]


def has_only(size):
    """Whether there are so many pods and claims of servers, and no more."""
    claims = [claim for claim in items("pvc") if claim["metadata"]["name"].startswith("data-")]
    return len(pod_ids()) == len(claims) == replicas() == size


def await_stable(size=3, seconds=180):
    until(f"{size} servers are ready, and nothing else is left", lambda: ready_pods() == size and has_only(size), seconds)
    until("the cluster is stable", lambda: attempt(clockwise("wait --for stable --timeout 5s"))[0], seconds)


def install(flags="", chart=CHART):
    if not attempt("kubectl get secret clockwise")[0]:
        read(f"kubectl create secret generic clockwise --from-literal=cluster-secret={secrets.token_hex(32)} --from-literal=password={PASSWORD}")
    run(f"helm install clockwise {chart} --set sentinel.enabled=true {flags} --wait --wait-for-jobs")


def print_state():
    for command in [
        "kubectl get statefulsets,pods,pvc,jobs -o wide",
        "kubectl get events --sort-by lastTimestamp | tail -25",
        "kubectl logs -l app.kubernetes.io/name=clockwise --all-containers --prefix --tail 15",
        clockwise("status"),
        clockwise("autoscale explain"),
    ]:
        print(f"$ {command}\n{attempt(command)[1]}", flush=True)
