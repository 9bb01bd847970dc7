//! A real API server of Kubernetes, on loopback, accepts the chart. It has no nodes and no controllers, so no pod runs.

use super::{
    chart::{NAMESPACE, RELEASE, all_options, helm},
    curl, list, retry, run, tool,
};
use crate::{
    harness::{Finished, Ports, Process, has_tools},
    tls::Pki,
};
use serde_json::{Value, json};
use std::{fs, path::Path, process::Command};
use tempfile::TempDir;

const TOKEN: &str = "token-of-the-test";

struct ApiServer {
    _processes: [Process; 2],
    folder: TempDir,
    _pki: Pki,
    _ports: Ports,
}

impl ApiServer {
    fn start() -> ApiServer {
        let (ports, folder, pki) = (Ports::reserve(), tempfile::tempdir().unwrap(), Pki::new());
        let home = folder.path();
        let [api, clients, peers, _] = ports.of(0);
        let mut etcd = tool("etcd", home);
        etcd.current_dir(home).arg(format!("--initial-cluster=default=http://{peers}"));
        etcd.args(
            ["listen-client", "advertise-client"].map(|flag| format!("--{flag}-urls=http://{clients}")),
        );
        etcd.args(
            ["listen-peer", "initial-advertise-peer"].map(|flag| format!("--{flag}-urls=http://{peers}")),
        );
        let etcd = Process::start(&mut etcd, &home.join("etcd.log"));
        retry("etcd answers", || {
            curl(&[&format!("http://{clients}/health")]).map_err(|why| why + &etcd.err())
        });

        fs::write(home.join("tokens"), format!("{TOKEN},test,1,system:masters\n")).unwrap();
        let mut server = tool("kube-apiserver", home);
        server.current_dir(home).args([
            format!("--etcd-servers=http://{clients}"),
            format!("--secure-port={}", api.port()),
            format!("--tls-cert-file={}", pki.path("server.pem")),
            format!("--tls-private-key-file={}", pki.path("server.key")),
            format!("--service-account-key-file={}", pki.path("server.pem")),
            format!("--service-account-signing-key-file={}", pki.path("server.key")),
        ]);
        server.args([
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
        ]);
        server.args(["--service-account-issuer=test", "--service-cluster-ip-range=192.0.2.0/24"]);
        server.args(["--token-auth-file=tokens", "--anonymous-auth=false", "--watch-cache=false"]);
        // Collecting garbage takes much of the time of a start.
        let server = Process::start(server.env("GOGC", "400"), &home.join("api-server.log"));
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{ "name": "test", "cluster": { "server": format!("https://{api}"), "certificate-authority": pki.path("ca.pem") } }],
            "users": [{ "name": "test", "user": { "token": TOKEN } }],
            "contexts": [{ "name": "test", "context": { "cluster": "test", "user": "test", "namespace": NAMESPACE } }],
        });
        fs::write(home.join("kubeconfig"), config.to_string()).unwrap();
        let ready =
            ["--cacert", &pki.path("ca.pem"), "--oauth2-bearer", TOKEN, &format!("https://{api}/readyz")];
        retry("the API server is ready", || curl(&ready).map_err(|why| why + &server.err()));
        ApiServer { _processes: [server, etcd], folder, _pki: pki, _ports: ports }
    }

    fn home(&self) -> &Path {
        self.folder.path()
    }

    fn kubectl(&self, words: &[&str], input: &str) -> Finished {
        let mut kubectl: Command = tool("kubectl", self.home());
        run(kubectl.arg("--kubeconfig").arg(self.home().join("kubeconfig")).args(words), input)
    }

    /// Whether the only job `init` may create a cluster.
    fn may_create(&self) -> bool {
        let jobs = ["get", "jobs", "--selector=app.kubernetes.io/component=init", "--output=json"];
        let jobs = self.kubectl(&jobs, "").json();
        let [job] = list(&jobs["items"]) else { panic!("{jobs}") };
        !job["spec"].to_string().contains("--no-create")
    }

    /// Does the part of the controller of jobs.
    fn complete_job(&self) {
        let jobs = ["get", "jobs", "--selector=app.kubernetes.io/component=init", "--output=name"];
        let job = self.kubectl(&jobs, "").assert_ok();
        let patch = r#"--patch={"status":{"succeeded":1}}"#;
        self.kubectl(&["patch", job.trim(), "--subresource=status", "--type=merge", patch], "").assert_ok();
    }

    fn password_of(&self, user: &str) -> String {
        let secret = format!("secret/shop-clockwise-user-{user}");
        self.kubectl(&["get", &secret, "--output=jsonpath={.data.password}"], "").assert_ok()
    }

    /// Validates objects without storing them. Pod security only warns of the pods in a template.
    fn validate(&self, manifests: &str) -> Finished {
        self.kubectl(
            &["create", "--dry-run=server", "--validate=strict", "--warnings-as-errors", "--filename=-"],
            manifests,
        )
    }
}

/// Stands in for a kind of the Prometheus Operator, and takes any `spec`.
fn custom_kind(kind: &str) -> Value {
    let (group, plural) = ("monitoring.coreos.com", kind.to_lowercase() + "s");
    let schema =
        json!({ "openAPIV3Schema": { "type": "object", "x-kubernetes-preserve-unknown-fields": true } });
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": { "name": format!("{plural}.{group}") },
        "spec": {
            "group": group, "scope": "Namespaced", "names": { "kind": kind, "plural": plural },
            "versions": [{ "name": "v1", "served": true, "storage": true, "schema": schema }],
        },
    })
}

#[test]
#[ignore = "long: needs kube-apiserver, etcd, kubectl and helm"]
fn an_api_server_accepts_the_chart_and_its_upgrades() {
    if !has_tools("the API server", &["kube-apiserver", "etcd", "kubectl", "helm", "curl"]) {
        return;
    }
    let api = ApiServer::start();
    let labels = json!({ "pod-security.kubernetes.io/enforce": "restricted", "pod-security.kubernetes.io/warn": "restricted" });
    let namespace = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": NAMESPACE, "labels": labels } });
    let objects =
        format!("{namespace}\n{}\n{}", custom_kind("ServiceMonitor"), custom_kind("PrometheusRule"));
    api.kubectl(&["create", "--validate=false", "--filename=-"], &objects).assert_ok();
    api.kubectl(&["wait", "--for=condition=Established", "--timeout=2m", "crd", "--all"], "").assert_ok();

    let mut with_restore = all_options();
    with_restore["restore"] = json!({ "enabled": true });
    let [default, all] =
        [json!({}), with_restore].map(|values| helm(api.home(), &["template", RELEASE], &values).assert_ok());
    api.validate(&default).assert_ok();
    retry("the new kinds are served", || {
        Some(api.validate(&all)).filter(|done| done.code != Some(0)).map_or(Ok(()), |done| Err(done.err))
    });
    let wrong = default
        .replace("minReadySeconds", "minReadySecond")
        .replace("allowPrivilegeEscalation: false", "allowPrivilegeEscalation: true");
    let refused = api.validate(&wrong);
    assert!(
        refused.code == Some(1)
            && refused.err.contains("unknown field")
            && refused.err.contains("PodSecurity"),
        "{refused:?}"
    );

    let notes = helm(api.home(), &["install", RELEASE], &json!({})).assert_ok();
    assert!(notes.contains("kubectl -n data exec shop-clockwise-0 -- clockwise status"), "{notes}");
    let jobs = || api.kubectl(&["get", "jobs", "--output=name"], "").assert_ok();
    let first = jobs();
    // Everything may change but the volumes. Nothing here would run the guard.
    let mut values = all_options();
    values.as_object_mut().unwrap().remove("storage");
    helm(api.home(), &["upgrade", "--no-hooks", RELEASE], &values).assert_ok();
    let second = jobs();
    assert!(
        first.contains("-init-") && second.contains("-init-") && !second.contains(&first),
        "{first} {second}"
    );
    check_another_protocol(&api);
    check_refusals(&api);
    check_later_revisions(&api);
}

/// Helm adds the hook that restarts all pods only if the installed pods have another peer protocol.
fn check_another_protocol(api: &ApiServer) {
    let has_hook = || {
        let words = ["upgrade", "--dry-run=server", RELEASE];
        helm(api.home(), &words, &json!({ "servers": 5 })).assert_ok().contains("restart-together")
    };
    assert!(!has_hook());
    let patch =
        r#"--patch={"spec":{"template":{"metadata":{"annotations":{"clockwise/peer-protocol":null}}}}}"#;
    api.kubectl(&["patch", "statefulset/shop-clockwise", "--type=merge", patch], "").assert_ok();
    assert!(has_hook());
}

/// Even without hooks, no upgrade ends pods that the guard could not ask about, or abandons those of automatic scaling. Begins with
/// five pods of another peer protocol.
fn check_refusals(api: &ApiServer) {
    let upgrade = |values| helm(api.home(), &["upgrade", "--no-hooks", "--dry-run=server", RELEASE], &values);
    upgrade(json!({ "autoscale": { "enabled": true } })).assert_err(1, "set servers=5");
    let mut extra = api.kubectl(&["get", "statefulset/shop-clockwise", "--output=json"], "").json();
    extra["metadata"] = json!({ "name": "shop-clockwise-extra" });
    api.kubectl(&["create", "--filename=-"], &extra.to_string()).assert_ok();
    upgrade(json!({ "servers": 5, "autoscale": { "enabled": true } })).assert_ok();
    upgrade(json!({ "servers": 5 })).assert_err(1, "automatic scaling has added 5 pods");
    api.kubectl(&["delete", "statefulset/shop-clockwise-extra"], "").assert_ok();
}

/// Begins with a release whose jobs have never run.
fn check_later_revisions(api: &ApiServer) {
    let install = |release, values| helm(api.home(), &["install", release], &values).assert_ok();
    let uninstall = || {
        run(tool("helm", api.home()).args(["uninstall", RELEASE, "--namespace", NAMESPACE]), "").assert_ok()
    };
    let password = api.password_of("app");
    assert!(api.may_create(), "an upgrade repairs the installation");
    api.complete_job();
    helm(api.home(), &["upgrade", "--no-hooks", RELEASE], &json!({ "servers": 5 })).assert_ok();
    assert!(!api.may_create(), "the cluster has existed");

    uninstall();
    install(RELEASE, json!({ "serviceMonitor": { "enabled": true } }));
    assert!(!api.may_create(), "the volumes outlive the release");
    assert!(
        password.len() > 40 && password == api.password_of("app") && password != api.password_of("metrics")
    );
    let monitor = api.kubectl(&["get", "servicemonitor/shop-clockwise", "--output=json"], "").json();
    assert_eq!(
        monitor["spec"]["endpoints"][0]["basicAuth"]["password"]["name"],
        "shop-clockwise-user-metrics"
    );

    uninstall();
    let notes = install("renamed", json!({ "existingSecret": "shop-clockwise" }));
    assert!(!api.may_create() && notes.contains("creates no empty one"), "{notes}");
}
