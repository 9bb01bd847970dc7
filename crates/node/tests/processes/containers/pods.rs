//! The pods that the chart renders form a cluster, grow, and survive a lost volume.

use super::{
    chart::{Manifests, NAMESPACE},
    curl, list, retry,
    runtime::{Container, RedisCli, Running, Runtime},
    text, texts,
};
use crate::harness::Finished;
use clockwise_tls::{Authority, CertificateRequest};
use serde_json::{Value, json};
use std::{collections::BTreeMap, fs, path::PathBuf};

const PASSWORD: &str = "password-of-the-chart";
const JOB_HOST: usize = 0;

/// Does the part of Kubernetes for one release.
struct Release {
    /// The host and the process of each pod.
    pods: BTreeMap<usize, (usize, Running)>,
    runtime: Runtime,
    manifests: Manifests,
    /// Contents by secret and key.
    secrets: BTreeMap<(&'static str, &'static str), String>,
}

impl Release {
    fn new(test: &str, hosts: usize, values: &Value) -> Option<Release> {
        let runtime = Runtime::new(test, hosts, &["helm", "kubectl"])?;
        let manifests = Manifests::render(runtime.folder.path(), values);
        let authority = Authority::new("test").unwrap();
        let names = ["*.shop-clockwise-servers.data.svc.cluster.local"];
        let [server, client] =
            [&names[..], &[]].map(|names| authority.issue(&CertificateRequest::new("test", names)).unwrap());
        let secrets = BTreeMap::from([
            (("shop-clockwise", "cluster-secret"), "the secret of the chart".to_owned()),
            (("shop-clockwise", "password"), PASSWORD.to_owned()),
            (("tls", "ca.crt"), authority.certificate_pem()),
            (("tls", "tls.crt"), server.certificate_pem),
            (("tls", "tls.key"), server.key_pem),
            (("client", "tls.crt"), client.certificate_pem),
            (("client", "tls.key"), client.key_pem),
            (("key", "key"), "the key with which the backups are encrypted".to_owned()),
        ]);
        Some(Release { pods: BTreeMap::new(), runtime, manifests, secrets })
    }

    fn set(&self) -> &Value {
        self.manifests.get("StatefulSet", "server")
    }

    fn pod_name(&self, ordinal: usize) -> String {
        format!("{}-{ordinal}", text(&self.set()["metadata"]["name"]))
    }

    /// The only container of a pod.
    fn container(&self, owner: &Value, pod: &str) -> Container {
        let (image, spec) = (&self.runtime.image, &owner["spec"]["template"]["spec"]);
        let ids = ["runAsUser", "fsGroup"].map(|id| spec["securityContext"][id].as_u64().unwrap() as u32);
        assert_eq!(image.user(), ids.into());
        let [described] = list(&spec["containers"]) else { panic!("{spec}") };
        let mut container = Container::of(image, &texts(&described["args"]));
        for variable in list(&described["env"]) {
            let is_name = variable["valueFrom"]["fieldRef"]["fieldPath"] == "metadata.name";
            let value = if is_name { pod } else { text(&variable["value"]) }.to_owned();
            let value = container
                .variables
                .iter()
                .fold(value, |value, (name, it)| value.replace(&format!("$({name})"), it));
            container.set(text(&variable["name"]), &value);
        }
        for mount in list(&described["volumeMounts"]) {
            container
                .mounts
                .push((self.volume(owner, pod, &mount["name"]), text(&mount["mountPath"]).to_owned()));
        }
        container
    }

    fn volume(&self, owner: &Value, pod: &str, name: &Value) -> PathBuf {
        let folder = format!("{}-{pod}", text(name));
        let volumes = list(&owner["spec"]["template"]["spec"]["volumes"]);
        let Some(volume) = volumes.iter().find(|volume| volume["name"] == *name) else {
            assert_eq!(owner["spec"]["volumeClaimTemplates"][0]["metadata"]["name"], *name);
            return self.runtime.volume(&folder);
        };
        if volume["emptyDir"].is_object() {
            return self.runtime.volume(&folder);
        }
        if let Some(claim) = volume["persistentVolumeClaim"]["claimName"].as_str() {
            return self.runtime.volume(claim);
        }
        let (secret, path) = (&volume["secret"], self.runtime.folder.path().join(&folder));
        let files =
            self.secrets.iter().filter(|((name, _), _)| secret["secretName"] == *name && !path.exists());
        for ((_, key), contents) in Vec::from_iter(files) {
            let item = list(&secret["items"]).iter().find(|item| item["key"] == *key);
            let file =
                if secret["items"].is_null() { Some(*key) } else { item.map(|item| text(&item["path"])) };
            if let Some(file) = file {
                self.runtime.write(
                    &format!("{folder}/{file}"),
                    contents,
                    secret["defaultMode"].as_u64().unwrap() as u32,
                );
            }
        }
        path
    }

    fn server(&self, ordinal: usize) -> Container {
        self.container(self.set(), &self.pod_name(ordinal))
    }

    /// Starts a pod, and enters its address into the names of the headless service.
    fn start(&mut self, ordinal: usize, host: usize) {
        let service = self.manifests.get("Service", "server");
        assert_eq!(service["metadata"]["name"], self.set()["spec"]["serviceName"]);
        assert!(
            service["spec"]["clusterIP"] == "None" && service["spec"]["publishNotReadyAddresses"] == true
        );
        let domain = format!("{}.{NAMESPACE}.svc.cluster.local", text(&service["metadata"]["name"]));
        let pods = self.pods.iter().map(|(ordinal, (host, _))| (*ordinal, *host)).chain([(ordinal, host)]);
        let names = pods.map(|(ordinal, host)| (host, format!("{}.{domain}", self.pod_name(ordinal))));
        self.runtime.name_hosts(&Vec::from_iter(names));
        self.pods.insert(ordinal, (host, self.runtime.start(host, &self.server(ordinal))));
    }

    /// Starts the pods that are missing, and runs the job `init`.
    fn apply(&mut self) {
        for ordinal in 0..self.set()["spec"]["replicas"].as_u64().unwrap() as usize {
            if !self.pods.contains_key(&ordinal) {
                self.start(ordinal, ordinal + 1);
                self.probe(ordinal, "livenessProbe");
            }
        }
        self.job("init").assert_ok();
        self.pods.keys().for_each(|ordinal| self.probe(*ordinal, "readinessProbe"));
    }

    fn job(&self, component: &str) -> Finished {
        self.runtime.run(JOB_HOST, &self.container(self.manifests.get("Job", component), component))
    }

    /// The number of a port that the container names.
    fn port(&self, name: &Value) -> String {
        let ports = list(&self.set()["spec"]["template"]["spec"]["containers"][0]["ports"]);
        ports.iter().find(|port| port["name"] == *name).unwrap()["containerPort"].to_string()
    }

    /// Waits until a probe succeeds.
    fn probe(&self, ordinal: usize, probe: &str) {
        let get = &self.set()["spec"]["template"]["spec"]["containers"][0][probe]["httpGet"];
        let address = self.runtime.address(self.pods[&ordinal].0);
        let url = format!("http://{address}:{}{}", self.port(&get["port"]), text(&get["path"]));
        retry(probe, || curl(&[&url]));
    }

    /// `kubectl exec` in the first pod.
    fn exec(&self, words: &[&str]) -> String {
        self.runtime
            .until_it_succeeds(self.pods[&0].0, &self.server(0).exec(&[&["clockwise"], words].concat()))
    }

    /// Deletes a pod in order.
    fn delete(&mut self, ordinal: usize) -> String {
        let hook = &self.set()["spec"]["template"]["spec"]["containers"][0]["lifecycle"]["preStop"]["exec"];
        self.runtime
            .run(self.pods[&ordinal].0, &self.server(ordinal).exec(&texts(&hook["command"])))
            .assert_ok();
        self.pods.remove(&ordinal).unwrap().1.stop()
    }

    /// A client that the port 6001 of the service has led to this pod.
    fn client(&self, ordinal: usize, with_tls: bool) -> RedisCli {
        let ports = list(&self.manifests.get("Service", "clients")["spec"]["ports"]);
        let port = self.port(&ports.iter().find(|port| port["port"] == 6_001).unwrap()["targetPort"]);
        let mut client = RedisCli::new(self.runtime.address(self.pods[&ordinal].0), &port, PASSWORD);
        if with_tls {
            client.0.push("--tls".to_owned());
            for (flag, key) in [
                ("--cacert", ("tls", "ca.crt")),
                ("--cert", ("client", "tls.crt")),
                ("--key", ("client", "tls.key")),
            ] {
                let file = self.runtime.write(key.1, &self.secrets[&key], 0o600);
                client.0.extend([flag.to_owned(), file.to_str().unwrap().to_owned()]);
            }
        }
        client
    }

    /// Runs the pod of the CronJob.
    fn back_up(&self) {
        let job = &self.manifests.get("CronJob", "backup")["spec"]["jobTemplate"];
        let backup = self.container(job, "backup");
        self.runtime.until_it_succeeds(JOB_HOST, &backup);
        let verify =
            backup.exec(&["clockwise", "backups", "verify", &backup.variables["CLOCKWISE_BACKUP_TO"]]);
        self.runtime.run(JOB_HOST, &verify).assert_ok();
    }
}

#[test]
#[ignore = "long: needs root, buildah, bubblewrap, helm and kubectl"]
fn the_default_chart_forms_a_cluster_that_survives_a_lost_volume() {
    let Some(mut release) = Release::new("the default chart", 5, &json!({})) else { return };
    release.apply();
    release.client(0, false).write_keys();

    // The new pod has another address too.
    release.pods.remove(&1).unwrap().1.kill();
    fs::remove_dir_all(release.runtime.volume("data-shop-clockwise-1")).unwrap();
    release.start(1, 4);
    release.probe(1, "readinessProbe");
    for ordinal in [0, 2] {
        release.pods.remove(&ordinal).unwrap().1.kill();
    }
    release.client(1, false).assert_keys("CW.GET KEY R 1");
    let log = release.pods.remove(&1).unwrap().1.stop();
    assert!(log.contains("rejoined as s2") && !log.contains("no such setting"), "{log}");
}

#[test]
#[ignore = "long: needs root, buildah, bubblewrap, helm and kubectl"]
fn a_locked_chart_grows_rejoins_backs_up_and_keeps_its_members() {
    let values = |servers: usize| {
        json!({
            "servers": servers,
            "settings": { "shards": 1 },
            "drainSeconds": 1,
            "restore": { "enabled": true },
            "tls": { "existingSecret": "tls", "authClients": "yes", "clientSecret": "client" },
            "backup": { "enabled": true, "existingClaim": "backups", "keySecret": "key", "user": "nightly", "passwordSecret": "nightly" },
        })
    };
    let Some(mut release) = Release::new("the locked chart", 5, &values(3)) else { return };
    release.apply();
    release.client(0, true).write_keys();
    release.exec(&["user", "secure"]);
    let added: Value =
        serde_json::from_str(&release.exec(&["user", "add", "nightly", "--role", "backup", "--json"]))
            .unwrap();
    release.secrets.insert(("nightly", "password"), text(&added["password"]).to_owned());
    release.back_up();
    release.exec(&["del", "key-0"]);
    release.job("restore").assert_ok();
    release.client(0, true).assert_keys("GET KEY");

    let grown = Manifests::render(release.runtime.folder.path(), &values(4));
    let before = std::mem::replace(&mut release.manifests, grown);
    assert!(release.job("guard").assert_ok().contains("all 3 members"));
    release.apply();
    release.client(3, true).assert_keys("GET KEY");

    release.delete(3);
    fs::remove_dir_all(release.runtime.volume("data-shop-clockwise-3")).unwrap();
    release.apply();
    release.client(3, true).assert_keys("GET KEY");

    release.manifests = before;
    release.job("guard").assert_err(1, "--remove s4 ");
    let log = release.delete(3);
    assert!(log.contains("rejoined as s4") && !log.contains("no such setting"), "{log}");
}
