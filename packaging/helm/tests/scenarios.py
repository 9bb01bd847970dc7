"""scenarios.py NAME FOLDER: runs one scenario in the rig. FOLDER has the source of release 0.6, and gets the plot."""
import json
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import redis

import load
from clients import Writers
from release import (
    CHART, PASSWORD, SERVERS, application_login, attempt, await_stable, check_racks, clockwise, events, has_only, install, items, node_of,
    now, pod_ids, print_state, read, ready_pods, replicas, run, say, until, upgrade,
)

FOLDER = Path(sys.argv[2])
# The longest pause of a client while single pods restart in order.
MOST_PAUSE_S = 3
# And while all restart together.
MOST_PAUSE_TOGETHER_S = 30
# Volumes share the disk of the machine, which may be full of other files.
AUTOSCALE = "--set autoscale.enabled=true,autoscale.max=5,settings.autoscale-cool-down-ms=60s,settings.autoscale-disk=95"


def restart_all(flags=""):
    before = pod_ids()
    run(upgrade(f"--set-string podAnnotations.run={now():.0f} --wait --wait-for-jobs --timeout 15m {flags}"))
    assert not before & pod_ids()


def demand_servers(is_high):
    """Any load then exceeds the target, or none does."""
    run(clockwise(f"config set autoscale-operations {1 if is_high else 1_000_000}"))


def restarts():
    """Upgrades and drains, which clients must hardly notice."""
    install()
    writers = Writers()
    assert writers.namespace["url"].endswith("@clockwise.default.svc.cluster.local:7001")
    restart_all()
    writers.check_pauses(MOST_PAUSE_S)
    for _ in range(3):
        node = node_of(writers.master())
        run(f"kubectl drain {node} --timeout 150s && kubectl uncordon {node}")
        until("the disruption budget allows the next drain", lambda: ready_pods() == 3)
    writers.check_pauses(MOST_PAUSE_S)
    writers.check_writes()


def operations():
    """The manual's steps for resizing, a lost volume, a new installation on kept volumes, and the loss of all volumes."""
    install()
    writers = Writers()
    run(upgrade("--set servers=4 --wait"))
    await_stable(4)
    check_racks()
    assert not attempt(upgrade("--set servers=3"))[0] and "--remove s4" in read("kubectl logs job/clockwise-guard")
    run(clockwise("cluster plan --remove s4 --commit --wait"))
    run(upgrade("--set servers=3") + " && kubectl delete pvc data-clockwise-3")
    await_stable()
    run("kubectl delete pvc data-clockwise-1 --wait=false && kubectl delete pod clockwise-1")
    await_stable()
    assert "rejoined as s2" in read("kubectl logs clockwise-1")
    run("helm uninstall clockwise --wait")
    until("all pods have ended", lambda: not pod_ids(), 60)
    install()
    await_stable()
    writers.check_pauses(None)
    writers.check_writes()
    run(f"kubectl delete pvc --all --wait=false && kubectl delete pods {SERVERS} --grace-period 1")
    until("three empty servers run", lambda: read(f"kubectl get pods {SERVERS}").count("Running") == 3)
    # DNS may still have the addresses of the old pods.
    time.sleep(35)
    assert not attempt(upgrade(""))[0]
    run(clockwise(read("kubectl logs job/clockwise-guard").split("empty cluster: clockwise ")[1].strip()))
    await_stable()
    run(upgrade("--wait --wait-for-jobs"))
    check_application_user()


def check_application_user() -> None:
    client = redis.Redis("clockwise", 6001, **application_login())
    assert client.set("of the application", "value")
    try:
        client.execute_command("CW.NAMESPACE", "LIST")
    except redis.exceptions.NoPermissionError:
        return
    raise AssertionError("the application may administer")


def locked():
    """TLS with client certificates, users, an encrypted backup, growth, and a new installation that finds its fourth member."""
    new_key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
    read(f"openssl req -x509 {new_key} -subj /CN=ca -addext keyUsage=critical,keyCertSign -keyout ca.key -out ca.crt")
    names = "subjectAltName=DNS:*.clockwise-servers.default.svc.cluster.local,DNS:clockwise.default.svc.cluster.local"
    for name in ["server", "client"]:
        read(
            f"openssl req -x509 {new_key} -subj /CN={name} -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:false -addext '{names}' "
            f"-keyout {name}.key -out {name}.crt && "
            f"kubectl create secret generic {name} --from-file=tls.crt={name}.crt --from-file=tls.key={name}.key --from-file=ca.crt"
        )
    read("kubectl create secret generic key --from-file=key=<(openssl rand -hex 32)")
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    values = f"--set tls.existingSecret=server,tls.authClients=yes,tls.clientSecret=client {AUTOSCALE},autoscale.max=4"
    install(values)
    tls = {"ssl": True, "ssl_ca_certs": "ca.crt", "ssl_certfile": "client.crt", "ssl_keyfile": "client.key"}
    client = redis.Redis("clockwise.default.svc.cluster.local", 6001, password=PASSWORD, **tls)
    client.set("precious", "value")
    run(clockwise("user secure"))
    password = json.loads(run(clockwise("user add nightly --role backup --json")))["password"]
    read(f"kubectl create secret generic nightly --from-literal=password={password}")
    read("kubectl create -f -", json.dumps({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"}, "spec": claim}))
    run(upgrade("--set backup.enabled=true,backup.existingClaim=backups,backup.keySecret=key,backup.user=nightly,backup.passwordSecret=nightly"))
    run("kubectl create job nightly --from cronjob/clockwise-backup && kubectl wait --for condition=complete job/nightly --timeout 2m")
    client.delete("precious")
    run(f"helm get values clockwise -o yaml | helm template clockwise {CHART} -f - -s templates/restore.yaml --set restore.enabled=true | kubectl create -f -")
    run("kubectl wait --for jsonpath='{.status.conditions}' job/clockwise-restore --timeout 2m")
    say(read("kubectl logs job/clockwise-restore").splitlines()[-1])
    demand_servers(True)
    # DNS may hide the new pod for 30 seconds. If the load ended meanwhile, the pod would be stopped again.
    until("a fourth server joins", lambda: all(client.get("precious") for _ in range(50)) and ready_pods() == 4)
    await_stable(4)
    check_racks()
    run("helm uninstall clockwise --wait")
    until("all pods have ended", lambda: not pod_ids(), 60)
    install(values)
    await_stable(4)
    assert client.get("precious") == b"value"


def from_release() -> None:
    """The chart of 0.6 is upgraded under load, with its values unchanged. The next upgrade rolls, and switches automatic scaling on."""
    install(chart=FOLDER / "0.6/packaging/helm/clockwise")
    writers, before = Writers(), pod_ids()
    run(upgrade("--wait --wait-for-jobs"))
    read("kubectl rollout status statefulset/clockwise --timeout 10m")
    assert not before & pod_ids()
    await_stable()
    writers.check_pauses(MOST_PAUSE_TOGETHER_S)
    writers.check_writes()
    check_application_user()
    assert not items("jobs,serviceaccounts,roles,rolebindings -l app.kubernetes.io/component=together")
    assert "restart-together" not in read(upgrade("--set-string image.tag=later --dry-run=server"))
    switch_autoscale_on()
    run("helm rollback clockwise")
    assert replicas() == 4
    writers.check_writes()


def switch_autoscale_on():
    run(upgrade(f"{AUTOSCALE} --set autoscale.max=4,drainSeconds=1"))
    assert replicas() == 3
    read("kubectl rollout status statefulset/clockwise --timeout 10m")
    demand_servers(True)
    await_stable(4)
    before = pod_ids()
    run(upgrade("--set initRun=1"))
    assert (replicas(), pod_ids()) == (4, before)


def client_side():
    """Releases of Helm 3 are applied client-side."""
    install("--server-side=false")
    writers = Writers()
    switch_autoscale_on()
    assert not attempt("helm rollback clockwise 1")[0] and "--remove s4" in read("kubectl logs job/clockwise-guard-back")
    assert replicas() == 4
    writers.check_writes()


def extra_pods() -> None:
    """The pods that automatic scaling adds are upgraded in turn, and outlast every way of applying the chart."""
    values = f"{AUTOSCALE},autoscale.min=4,drainSeconds=1,dnsCacheSeconds=5"
    install(values)
    await_stable(4)
    run(clockwise("autoscale pause"))
    writers, before = Writers(), pod_ids()
    assert read("kubectl get pdb clockwise -o jsonpath={.status.expectedPods}") == "4"
    run(upgrade("--server-side=false --force-replace --wait --wait-for-jobs"))
    for way in ["", "--server-side --force-conflicts --field-manager another-tool"]:
        run(f"helm template clockwise {CHART} --set sentinel.enabled=true {values} --no-hooks -s templates/statefulset.yaml | kubectl apply {way} -f -")
    assert "before you switch it off" in attempt(upgrade("--set autoscale.enabled=false"))[1]
    run("kubectl delete statefulset clockwise --cascade=orphan")
    run(upgrade("--set storage.size=5Gi --wait --wait-for-jobs"))
    assert read("kubectl get statefulset clockwise-extra -o jsonpath={..storage}") == "5Gi"
    await_stable(4)
    assert pod_ids() == before

    with ThreadPoolExecutor() as pool:
        restart = pool.submit(restart_all, "--set settings.memory=200MiB,autoscale.min=3")
        while not restart.done():
            assert ready_pods() >= 3, "both StatefulSets restart a pod at the same time"
            time.sleep(1)
        restart.result()
    assert "200MiB" in read("kubectl get pod clockwise-extra-0 -o json")
    run(clockwise("autoscale resume"))
    await_stable(3, 600)
    writers.check_pauses(None)
    writers.check_writes()
    run("helm uninstall clockwise --wait")
    until("both StatefulSets are gone", lambda: not items("statefulsets") and not pod_ids(), 90)


def autoscale():
    """Rising load takes the cluster to five servers, and it returns to three."""
    install(f"{AUTOSCALE} --set resources.requests.cpu=250m,resources.limits.cpu=250m")
    run(clockwise("autoscale pause"))
    load.store_data()
    writers, traffic, servers, status = Writers(), load.Load(50), [], {"permille": 0}

    def watch():
        while traffic.is_running:
            has_answered, output = attempt(clockwise("autoscale status --json"))
            if has_answered and (view := json.loads(output)["s1"]["scaling"])["loads"]:
                servers.append((now(), view["servers"]))
                status.update(view["loads"][0])
            time.sleep(4)

    threading.Thread(target=watch, daemon=True).start()
    until("the load of storing the data is over", lambda: 0 < status["permille"] < 800, 300)
    run(clockwise("autoscale resume"))

    def rises():
        # Machines differ, so the rate follows the load, and stays below the limit of the pods.
        traffic.rate += 15 if status["permille"] < 1_400 else 0
        return replicas() == 5

    until("five pods are ordered", rises, 600)
    await_stable(5, 600)
    began = now()
    restart_all()
    ended = now()
    assert replicas() == 5
    # With the first rate, three servers are so near 70 % of the target that the fourth may rightly stay.
    traffic.rate = 10
    await_stable(3, 900)
    time.sleep(20)
    # The checks read all data, which is load enough to order servers again.
    run(clockwise("autoscale pause"))
    assert replicas() == 3
    traffic.stop()
    (FOLDER / "autoscale-kubernetes.svg").write_text(traffic.plot(servers, (began, ended)))
    writers.check_pauses(None)
    load.check_data()
    writers.check_writes()
    print_events()


def scaler_faults():
    """A refusing API server, a pending pod, and scalers that die."""
    install(f"{AUTOSCALE} --set settings.autoscale-timeout-ms=60s")
    writers = Writers()
    account = "--as system:serviceaccount:default:clockwise-autoscale"
    for right in [
        "delete pvc/data-clockwise-2", "get secrets", "patch statefulset/clockwise --subresource scale", "patch statefulset/clockwise-extra",
        "delete pod/clockwise-extra-0",
    ]:
        assert not attempt(f"kubectl auth can-i {right} {account}")[0], right

    def explains(text):
        return text in attempt(clockwise("autoscale explain"))[1]

    def kill(pod):
        say(f"the server in {pod} is killed")
        read(f"kubectl delete pod {pod} --grace-period 1")

    manifest = read("helm get manifest clockwise")
    run("kubectl delete rolebinding clockwise-autoscale")
    demand_servers(True)
    until("the refusal is explained", lambda: explains("the provider failed") and explains("403 Forbidden"))
    assert has_only(3)

    spare = sorted({f"node{number}" for number in range(1, 6)} - {node_of(f"clockwise-{number}") for number in range(3)})[0]
    run(f"kubectl cordon {spare}")
    attempt("kubectl create -f -", manifest)
    until("an event names the pending pod", lambda: any("clockwise-extra-1 is pending" in event for event in events()), 240)
    until("the pending pod and its claim are gone", lambda: has_only(4))

    run(f"kubectl uncordon {spare}")
    until("a pod is ordered", lambda: replicas() == 5, 300)
    kill(last_actor("asks the provider"))
    await_stable(5, 300)

    run("kubectl scale statefulset clockwise-extra --replicas 1")
    until("the member has its pod again", lambda: replicas() == 5, 60)
    await_stable(5)

    demand_servers(False)
    until("a member leaves", lambda: any(event.startswith("removes") for event in events()), 400)
    kill(last_actor("removes"))
    await_stable(3, 600)
    writers.check_pauses(None)
    writers.check_writes()
    print_events()


def print_events():
    say("\n".join(["events:", *[event for event in events() if "StatefulSet clockwise" not in event]]))


def last_actor(message):
    """The pod that has recorded the latest event with this beginning."""
    found = json.loads(read("kubectl get events --field-selector reason=Autoscale --sort-by lastTimestamp -o json"))["items"]
    return next(event["source"]["component"] for event in reversed(found) if event["message"].startswith(message))


try:
    globals()[sys.argv[1].replace("-", "_")]()
    assert "no such setting" not in read(f"kubectl logs {SERVERS} --tail -1")
    say(f"{sys.argv[1]} has passed")
except BaseException:
    print_state()
    raise
