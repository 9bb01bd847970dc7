//! Renders the Helm chart, and checks what needs no cluster.

use super::{list, packaged, run, text, texts, tool};
use crate::harness::{Finished, has_tools};
use clockwise_wire::peer::PEER_VERSION;
use serde_json::{Value, json};
use std::{fs, path::Path};

pub const RELEASE: &str = "shop";
pub const NAMESPACE: &str = "data";

/// Values that switch every option on.
pub fn all_options() -> Value {
    json!({
        "image": { "repository": "registry.example/clockwise", "tag": "1", "pullPolicy": "Always", "pullSecrets": ["pull"] },
        "servers": 5,
        "autoscale": { "enabled": true, "min": 4, "max": 7 },
        "existingSecret": "secrets",
        "restartTogether": true,
        "settings": { "memory": "512MiB", "down-after-ms": 5_000, "hints": 2_000_000_000, "io-uring": false },
        "storage": { "size": "1Ti", "className": "fast" },
        "tls": { "existingSecret": "tls", "authClients": "yes", "clientSecret": "client" },
        "service": { "type": "LoadBalancer", "annotations": { "a": "b" } },
        "sentinel": { "enabled": true },
        "spreadOverNodes": "preferred",
        "nodeSelector": { "disk": "ssd" },
        "tolerations": [{ "key": "database", "operator": "Exists" }],
        "priorityClassName": "high",
        "podLabels": { "team": "shop" },
        "podAnnotations": { "a": "b" },
        "backup": {
            "enabled": true, "to": "s3://bucket/shop", "pace": "20MiB", "keySecret": "key", "serviceAccountName": "backup",
            "user": "nightly", "passwordSecret": "nightly",
            "s3": {
                "endpoint": "https://s3.example", "region": "here", "existingSecret": "s3", "caSecret": "s3-ca",
                "flags": ["--s3-virtual-host"],
            },
        },
        "serviceMonitor": { "enabled": true, "labels": { "release": "prometheus" } },
        "prometheusRule": { "enabled": true, "labels": { "release": "prometheus" } },
    })
}

/// Runs `helm` with the chart and these values.
pub fn helm(home: &Path, words: &[&str], values: &Value) -> Finished {
    let mut helm = tool("helm", home);
    helm.args(words).arg(packaged("helm/clockwise")).args(["--namespace", NAMESPACE, "--values", "-"]);
    run(helm.arg("--kubeconfig").arg(home.join("kubeconfig")), &values.to_string())
}

/// The objects of the chart.
pub struct Manifests(Vec<Value>);

impl Manifests {
    pub fn render(home: &Path, values: &Value) -> Manifests {
        fs::write(home.join("kubeconfig"), "").unwrap();
        let yaml = helm(home, &["template", RELEASE], values).assert_ok();
        // This converts the YAML, and contacts no server.
        let convert = ["patch", "--local", "--type=merge", "--patch={}", "--filename=-", "--output=json"];
        let json = run(tool("kubectl", home).args(convert), &yaml).assert_ok();
        Manifests(serde_json::Deserializer::from_str(&json).into_iter().map(Result::unwrap).collect())
    }

    /// The object of this kind and component.
    #[track_caller]
    pub fn get(&self, kind: &str, component: &str) -> &Value {
        let is_it = |object: &&Value| {
            object["kind"] == kind && object["metadata"]["labels"]["app.kubernetes.io/component"] == component
        };
        self.0.iter().find(is_it).unwrap_or_else(|| panic!("no {kind} for {component}"))
    }
}

/// Whether a pod has all labels of a selector.
fn selects(selector: &Value, labels: &Value) -> bool {
    selector.as_object().unwrap().iter().all(|(name, value)| labels[name] == *value)
}

fn a_continuous_backup_is_a_deployment(home: &Path) {
    let values = json!({ "enabled": true, "continuous": true, "keepWindow": "7d", "to": "s3://bucket/shop" });
    let continuous = Manifests::render(home, &json!({ "backup": values }));
    let deployment = &continuous.get("Deployment", "backup")["spec"];
    assert!(selects(&deployment["selector"]["matchLabels"], &deployment["template"]["metadata"]["labels"]));
    let pod = deployment["template"]["spec"].to_string();
    assert!(["--continuous", "\"Always\"", "\"7d\""].iter().all(|it| pod.contains(it)), "{pod}");
    assert!(continuous.0.iter().all(|object| object["kind"] != "CronJob"));
}

#[test]
#[ignore = "long: needs helm and kubectl"]
fn the_chart_passes_lint_and_refuses_bad_values() {
    if !has_tools("the values of the chart", &["helm", "kubectl", "promtool"]) {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let home = folder.path();
    let all = Manifests::render(home, &all_options());
    let job = &all.get("CronJob", "backup")["spec"]["jobTemplate"]["spec"];
    assert_eq!(job["podFailurePolicy"]["rules"][0]["onExitCodes"]["values"], json!([3]));
    a_continuous_backup_is_a_deployment(home);
    let login = json!({ "username": { "name": "m", "key": "u" }, "password": { "name": "m", "key": "p" } });
    let monitored =
        Manifests::render(home, &json!({ "serviceMonitor": { "enabled": true, "basicAuth": login } }));
    assert_eq!(monitored.get("ServiceMonitor", "monitoring")["spec"]["endpoints"][0]["basicAuth"], login);
    // With `--reuse-values`, an upgrade from an older chart lacks the value.
    let older = [json!({}), json!({ "sentinel": null })].map(|values| Manifests::render(home, &values));
    for (kind, component) in [("StatefulSet", "server"), ("Service", "server"), ("Service", "clients")] {
        let has_sentinel =
            |manifests: &Manifests| manifests.get(kind, component).to_string().contains("26379");
        assert!(has_sentinel(&all) && !older.iter().any(has_sentinel), "{kind}");
    }
    for values in [json!({}), all_options()] {
        helm(home, &["lint", "--strict"], &values).assert_ok();
    }
    for (values, reason) in [
        (json!({ "replicas": 5 }), "replicas"),
        (json!({ "servers": 0 }), "servers"),
        (json!({ "autoscale": { "enabled": true, "min": 7 } }), "more than autoscale.max"),
        (json!({ "servers": 7, "autoscale": { "enabled": true } }), "more than autoscale.max"),
        (json!({ "settings": { "password": "visible" } }), "password"),
        (json!({ "tls": { "authClients": "yes" } }), "set tls.existingSecret"),
        (json!({ "backup": { "enabled": true } }), "set backup.to or backup.existingClaim"),
        (json!({ "prometheusRule": { "enabled": true } }), "set serviceMonitor.enabled"),
    ] {
        let refused = helm(home, &["template", RELEASE], &values);
        assert!(refused.code == Some(1) && refused.err.contains(reason), "{values}: {refused:?}");
    }

    let set = all.get("StatefulSet", "server");
    assert_eq!(set["metadata"]["labels"]["app.kubernetes.io/version"], env!("CARGO_PKG_VERSION"));
    assert!(set.to_string().contains(r#""value":"2000000000""#), "large numbers keep their digits");
    let labels = |object: &Value| object["spec"]["template"]["metadata"]["labels"].clone();
    let jobs = [
        all.get("Job", "init"),
        all.get("Job", "guard"),
        &all.get("CronJob", "backup")["spec"]["jobTemplate"],
    ];
    for selector in [
        &all.get("Service", "server")["spec"]["selector"],
        &all.get("Service", "clients")["spec"]["selector"],
        &all.get("PodDisruptionBudget", "server")["spec"]["selector"]["matchLabels"],
    ] {
        assert!(selects(selector, &labels(set)) && !jobs.iter().any(|job| selects(selector, &labels(job))));
    }
    assert!(jobs[0]["metadata"]["annotations"].is_null(), "init is no hook");
    assert_eq!(jobs[2]["spec"]["activeDeadlineSeconds"], 23 * 3600, "a stuck backup blocks the next ones");

    let monitor = &all.get("ServiceMonitor", "monitoring")["spec"];
    let is_scraped = |component| {
        selects(&monitor["selector"]["matchLabels"], &all.get("Service", component)["metadata"]["labels"])
    };
    assert!(is_scraped("server") && !is_scraped("clients"));
    let job = format!("job=\"{}\"", text(&monitor["endpoints"][0]["relabelings"][0]["replacement"]));
    let rules = &all.get("PrometheusRule", "monitoring")["spec"];
    for rule in rules["groups"][0]["rules"].as_array().unwrap() {
        assert!(text(&rule["expr"]).contains(&job) && !text(&rule["expr"]).contains("job=~"), "{rule}");
    }
    assert!(rules.to_string().contains(r#"absent(up{namespace=\"data\", job="#), "{rules}");
    fs::write(home.join("rules.json"), rules.to_string()).unwrap();
    run(tool("promtool", home).args(["check", "rules"]).arg(home.join("rules.json")), "").assert_ok();
}

#[test]
#[ignore = "long: needs helm and kubectl"]
fn the_values_reach_the_hooks_and_jobs() {
    if !has_tools("the hooks of the chart", &["helm", "kubectl"]) {
        return;
    }
    let home = tempfile::tempdir().unwrap();
    let mut values = all_options();
    values["restore"] = json!({ "enabled": true, "flags": ["--merge"] });
    // A null removes the default, as `--reuse-values` does after an older chart.
    let repair = json!({
        "copies": 1, "drainSeconds": null, "restore": null, "applicationUser": null, "mayCreateCluster": null,
        "guard": { "allowMembersDown": true },
    });
    let bare = json!({ "applicationUser": false, "mayCreateCluster": false });
    let [default, again, bare, repair, all] =
        [json!({}), json!({ "initRun": 1 }), bare, repair, values.clone()]
            .map(|values| Manifests::render(home.path(), &values));
    let pod = |owner: &Value| owner["spec"]["template"]["spec"].clone();
    for (chart, rest) in [(&default, "safe-to-stop --timeout 120s"), (&repair, "ready --timeout 1s")] {
        let server = pod(chart.get("StatefulSet", "server"));
        let hook = texts(&server["containers"][0]["lifecycle"]["preStop"]["exec"]["command"]);
        assert_eq!(hook.join(" "), format!("clockwise wait --at-least 10s --for {rest}"));
        assert_eq!(server["terminationGracePeriodSeconds"], 160);
    }
    let args = |job: &Value| texts(&pod(job)["containers"][0]["args"]).join(" ");
    let guards = [default.get("Job", "guard"), default.get("Job", "guard-back"), repair.get("Job", "guard")];
    assert_eq!(guards.map(|job| args(job).contains("--all-up")), [true, false, false]);
    assert!(
        guards
            .iter()
            .all(|job| job["spec"]["activeDeadlineSeconds"] == 300 && args(job).contains("--no-create"))
    );
    let have_flag =
        |flag| [&default, &bare, &repair].map(|chart| args(chart.get("Job", "init")).contains(flag));
    assert_eq!(
        ["--no-create", "--add-user write="].map(have_flag),
        [[false, true, false], [true, false, true]]
    );
    assert_ne!(default.get("Job", "init")["metadata"]["name"], again.get("Job", "init")["metadata"]["name"]);

    let jobs = [&all.get("CronJob", "backup")["spec"]["jobTemplate"], all.get("Job", "restore")];
    assert_eq!(
        jobs.map(args),
        ["backup --s3-virtual-host", "restore --from s3://bucket/shop --merge --s3-virtual-host"]
    );
    let have = |text: &str| jobs.map(|job| job.to_string().contains(text));
    assert_eq!(["\"s3-ca\"", "\"/etc/clockwise/s3\"", "/etc/clockwise/s3/ca.crt"].map(have), [[true; 2]; 3]);
    assert_eq!(["nightly", "cluster-secret"].map(have), [[true, false], [false, true]]);
    let refused = helm(home.path(), &["template", "--is-upgrade", RELEASE], &values);
    assert!(refused.err.contains("would restore again"), "{refused:?}");
}

#[test]
#[ignore = "long: needs helm and kubectl"]
fn automatic_scaling_can_change_nothing_that_the_chart_owns() {
    if !has_tools("the rights of the chart", &["helm", "kubectl"]) {
        return;
    }
    let home = tempfile::tempdir().unwrap();
    let values = json!({ "servers": 4, "autoscale": { "enabled": true, "min": 5, "max": 9 } });
    let chart = Manifests::render(home.path(), &values);
    assert_eq!(chart.get("StatefulSet", "server")["spec"]["replicas"], 4);
    assert_eq!(chart.0.iter().filter(|object| object["kind"] == "StatefulSet").count(), 1);
    let changes = |account| {
        let rules = list(&chart.get("Role", account)["rules"]).iter();
        let changing =
            rules.filter(|rule| texts(&rule["verbs"]).iter().any(|it| it != "get" && it != "list"));
        Vec::from_iter(changing.map(|rule| {
            let names = texts(&rule["resourceNames"]);
            assert!(names.iter().all(|name| name.contains("shop-clockwise-extra")), "{rule}");
            format!("{} {}", text(&rule["resources"][0]), names.len())
        }))
    };
    assert_eq!(changes("autoscale"), ["statefulsets/scale 1", "persistentvolumeclaims 64", "events 0"]);
    assert_eq!(changes("grow"), ["statefulsets/scale 1", "statefulsets 1"]);
    let args =
        |job| texts(&chart.get("Job", job)["spec"]["template"]["spec"]["containers"][0]["args"]).join(" ");
    assert_eq!(args("grow"), "kubernetes grow --at-least 5 --statefulset shop-clockwise");
    assert!(args("init").contains(",shop-clockwise-extra-0.") && !args("init").contains("extra-1"));
    assert!(
        args("guard").contains("--ends shop-clockwise-4.")
            && args("guard").contains("--keeps shop-clockwise-extra- ")
    );
    assert!(
        args("together").contains("--servers 4"),
        "a tool that only renders may be upgrading a grown release of 0.6"
    );

    // Tools that only render the chart run a job again if its name changes.
    let mut changed = values.clone();
    changed["settings"] = json!({ "memory": "100MiB" });
    let name = |chart: &Manifests| chart.get("Job", "grow")["metadata"]["name"].clone();
    assert_ne!(name(&chart), name(&Manifests::render(home.path(), &changed)));
}

#[test]
#[ignore = "long: needs helm and kubectl"]
fn zones_are_read_wherever_servers_outnumber_copies() {
    if !has_tools("the zones of the chart", &["helm", "kubectl"]) {
        return;
    }
    let home = tempfile::tempdir().unwrap();
    for (values, accounts) in [
        (json!({}), [None, None]),
        (json!({ "servers": 4, "settings": { "rack": "mine" } }), [None, None]),
        (json!({ "servers": 4 }), [Some("init"), None]),
        (json!({ "autoscale": { "enabled": true } }), [Some("init"), Some("autoscale")]),
    ] {
        let chart = Manifests::render(home.path(), &values);
        let pods = [chart.get("Job", "init"), chart.get("StatefulSet", "server")]
            .map(|it| &it["spec"]["template"]["spec"]);
        let flag = "--zones-from shop-clockwise-servers.data.svc.cluster.local";
        assert_eq!(
            pods.map(|pod| texts(&pod["containers"][0]["args"]).join(" ").contains(flag)),
            accounts.map(|it| it.is_some()),
            "{values}"
        );
        let names = accounts.map(|account| json!(account.map(|it| format!("shop-clockwise-{it}"))));
        assert_eq!(pods.map(|pod| pod["serviceAccountName"].clone()), names, "{values}");
        for account in accounts.into_iter().flatten() {
            assert!(chart.get("Role", account).to_string().contains("endpointslices"));
        }
        assert_eq!(chart.0.iter().any(|object| object["kind"] == "Role"), accounts[0].is_some(), "{values}");
    }
}

#[test]
#[ignore = "long: needs helm and kubectl"]
fn the_restart_of_all_pods_follows_the_guard_and_has_rights_only_to_them() {
    if !has_tools("the restart of all pods", &["helm", "kubectl"]) {
        return;
    }
    let home = tempfile::tempdir().unwrap();
    let chart = Manifests::render(home.path(), &json!({ "restartTogether": true }));
    let pod = &chart.get("StatefulSet", "server")["spec"]["template"];
    assert_eq!(pod["metadata"]["annotations"]["clockwise/peer-protocol"], PEER_VERSION.to_string());
    let (role, job) = (chart.get("Role", "together"), chart.get("Job", "together"));
    let image = text(&pod["spec"]["containers"][0]["image"]);
    assert_eq!(
        texts(&job["spec"]["template"]["spec"]["containers"][0]["args"]).join(" "),
        format!("kubernetes restart-together --image {image} --servers 3 --statefulset shop-clockwise")
    );
    assert_eq!(
        role["rules"][1]["resourceNames"],
        json!(["shop-clockwise-0", "shop-clockwise-1", "shop-clockwise-2"])
    );
    let weight = |hook: &Value| hook["metadata"]["annotations"]["helm.sh/hook-weight"].clone();
    assert_eq!([chart.get("Job", "guard"), role, job].map(weight), [Value::Null, json!("3"), json!("4")]);
}
