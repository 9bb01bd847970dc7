//! The services that Compose reads from the Compose file form a cluster.

use super::{
    list, packaged, run,
    runtime::{Container, RedisCli, Running, Runtime},
    text, texts, tool,
};
use serde_json::Value;
use std::fs;

const SERVERS: [&str; 3] = ["s1", "s2", "s3"];
const INIT_HOST: usize = 3;
const PASSWORD: &str = "password-of-compose";

struct Project {
    runtime: Runtime,
    config: Value,
}

impl Project {
    fn new(runtime: Runtime) -> Project {
        let file = runtime.write(
            "compose.yaml",
            &fs::read_to_string(packaged("compose/compose.yaml")).unwrap(),
            0o644,
        );
        runtime.write("secrets/cluster-secret", "the secret of the Compose file\n", 0o644);
        runtime.write("secrets/password", &format!("{PASSWORD}\n"), 0o644);
        let mut compose = tool("docker-compose", runtime.folder.path());
        let config =
            run(compose.arg("--file").arg(file).args(["config", "--format", "json"]), "").assert_ok();
        let config: Value = serde_json::from_str(&config).unwrap();
        assert_eq!(config["services"].as_object().unwrap().len(), SERVERS.len() + 1);
        runtime.name_hosts(&Vec::from_iter(SERVERS.map(str::to_owned).into_iter().enumerate()));
        Project { runtime, config }
    }

    fn container(&self, name: &str) -> Container {
        let service = &self.config["services"][name];
        assert_eq!(service["image"], "localhost/clockwise");
        let mut container = Container::of(&self.runtime.image, &texts(&service["command"]));
        for (name, value) in service["environment"].as_object().unwrap() {
            container.set(name, text(value));
        }
        for secret in list(&service["secrets"]) {
            let file = text(&self.config["secrets"][text(&secret["source"])]["file"]);
            container.mounts.push((file.into(), format!("/run/secrets/{}", text(&secret["source"]))));
        }
        for volume in list(&service["volumes"]) {
            // The runtime has only the image's user, so a folder that this user may write stands in for one of the host.
            let source = if volume["type"] == "bind" { "host" } else { text(&volume["source"]) };
            container.mounts.push((self.runtime.volume(source), text(&volume["target"]).to_owned()));
        }
        container
    }

    /// Like `up --wait`. The last server starts first, while no other answers.
    fn up(&self) -> [Running; 3] {
        let [third, second, first] =
            [2, 1, 0].map(|host| self.runtime.start(host, &self.container(SERVERS[host])));
        self.runtime.until_it_succeeds(INIT_HOST, &self.container("init"));
        for (host, name) in SERVERS.iter().enumerate() {
            self.runtime
                .until_it_succeeds(host, &self.container(name).exec(&self.runtime.image.health_check()));
        }
        [first, second, third]
    }

    /// A client of the container's port that is published as `6001 + host`.
    fn client(&self, host: usize) -> RedisCli {
        let ports = list(&self.config["services"][SERVERS[host]]["ports"]);
        assert!(ports.iter().all(|port| port["host_ip"] == "127.0.0.1"), "{ports:?}");
        let port = ports.iter().find(|port| text(&port["published"]) == (6_001 + host).to_string()).unwrap();
        RedisCli::new(self.runtime.address(host), &port["target"].to_string(), PASSWORD)
    }
}

#[test]
#[ignore = "long: needs root, buildah, bubblewrap and docker-compose"]
fn the_compose_file_forms_a_cluster_that_survives_a_lost_volume() {
    let Some(runtime) = Runtime::new("the Compose file", 4, &["docker-compose"]) else { return };
    let project = Project::new(runtime);
    let servers = project.up();
    project.client(0).write_keys();
    project.client(1).assert_keys("GET KEY");

    servers.into_iter().for_each(|server| drop(server.stop()));
    fs::remove_dir_all(project.runtime.volume("s3")).unwrap();
    let [first, second, third] = project.up();
    let wait = project.container("s1").exec(&["clockwise", "wait", "--for", "stable", "--timeout", "30s"]);
    project.runtime.until_it_succeeds(0, &wait);
    first.kill();
    second.kill();
    project.client(2).assert_keys("CW.GET KEY R 1");
    let log = third.stop();
    assert!(log.contains("rejoined as s3") && !log.contains("no such setting"), "{log}");

    SERVERS.iter().for_each(|name| fs::remove_dir_all(project.runtime.volume(name)).unwrap());
    let _empty = [0, 1, 2].map(|host| project.runtime.start(host, &project.container(SERVERS[host])));
    project.runtime.run(INIT_HOST, &project.container("init")).assert_says(1, "their data folders are empty");
}
