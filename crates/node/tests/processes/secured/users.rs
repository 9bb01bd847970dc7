//! `clockwise user`, and the other commands as users with roles. One cluster with TLS goes through all steps.

use super::{Files, PASSWORD, PATIENCE, fails, generated, json, run, succeeds, with_variables, words};
use crate::harness::{TestCluster, eventually};
use serde_json::json;

const NAG: &str = "clockwise user secure";

struct Scene {
    cluster: TestCluster,
    files: Files,
}

impl Scene {
    /// The flags with which a user reaches a server.
    fn at(&self, server: usize, user: &str, password: &str) -> String {
        let (address, ca) = (self.cluster.cluster(server), self.files.path("ca.crt"));
        format!("--server rediss://{user}:{password}@{address} --cacert {ca}")
    }

    /// The same with a list of all members.
    fn at_any(&self, user: &str, password: &str) -> String {
        let list = [0, 1, 2].map(|server| self.cluster.cluster(server).to_string()).join(",");
        format!("--server {list} --cacert {} --user {user} --password {password}", self.files.path("ca.crt"))
    }

    /// Adds a user. Returns the password once all members have the user.
    fn add(&self, admin: &str, name: &str, flags: &str) -> String {
        let password = generated(&format!("user add {name} {flags} {admin}"));
        self.wait_until_spread(admin);
        password
    }

    fn wait_until_spread(&self, admin: &str) {
        eventually("all members have the users", PATIENCE, || {
            let status = json(&format!("status {admin}"));
            let servers = status["servers"].as_array().unwrap();
            servers
                .iter()
                .all(|server| server["status"]["policy_version"] == status["status"]["policy_version"])
        });
    }
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn a_cluster_is_secured_and_run_by_users_with_roles() {
    let files = Files::new();
    let mut scene = Scene { cluster: TestCluster::planned(4, 1, &words(&files.server_flags())), files };
    (0..3).for_each(|server| scene.cluster.start(server, &[]));
    succeeds(&format!("init --timeout-ms 60s --replicas 3 {}", scene.at_any("default", PASSWORD)));
    succeeds(&format!("wait {}", scene.at(0, "", PASSWORD)));
    let admin = secure(&scene);
    roles(&scene, &admin);
    rotation(&scene, &admin);
    let admin = reset_admin(&scene, &admin);
    new_server(&mut scene, &admin);

    scene.cluster.kill(2);
    let removed = json(&format!("user remove shop {admin}"));
    assert!(removed["lacking"].as_array().unwrap().contains(&json!("s3")), "{removed}");
    fails(&format!("user remove shop {admin}"), &["no user shop"]);
    let added = succeeds(&format!("user add late --role read {admin}"));
    assert!(added.out.contains("shown only this once") && added.err.contains("s3"), "{added:?}");
    let folder = scene.files.path("rejoined");
    succeeds(&format!("rejoin s3 --data {folder} {admin}"));
}

/// Returns the flags of the administrator.
fn secure(scene: &Scene) -> String {
    let default = scene.at(0, "", PASSWORD);
    assert!(succeeds(&format!("status {default}")).out.contains(NAG));
    assert!(!run(&format!("status --check {default}")).out.contains(NAG));
    let password = generated(&format!("user secure {default}"));
    let admin = scene.at(0, "admin", &password);
    scene.wait_until_spread(&admin);
    assert!(!succeeds(&format!("status {admin}")).out.contains(NAG));
    assert!(succeeds(&format!("user secure {admin}")).out.contains("nothing to do"));
    succeeds(&format!("put a 1 {default}"));
    fails(&format!("status {default}"), &["NOPERM", "--user", "monitor"]);
    fails(&format!("wait {default}"), &["NOPERM"]);
    fails(&format!("status {}", scene.at(0, "admin", PASSWORD)), &["WRONGPASS", "--user", "--password-file"]);
    fails(&format!("user remove admin {admin}"), &["administrator"]);
    succeeds(&format!("meet {}", scene.at_any("admin", &password)));
    let (url, ca) = (format!("{}", scene.cluster.cluster(1)), scene.files.path("ca.crt"));
    let file = scene.files.write("admin-password", &format!("\u{feff}{password}\r\n"));
    let variables = [
        ("CLOCKWISE_SERVER", &url[..]),
        ("CLOCKWISE_USER", "admin"),
        ("CLOCKWISE_CACERT", &ca),
        ("CLOCKWISE_PASSWORD_FILE", &file),
        ("CLOCKWISE_TLS", "required"),
    ];
    assert_eq!(with_variables("user list", &variables), Some(0));
    succeeds(&format!("user list --server rediss://admin@{url} --cacert {ca} --password-file {file}"));
    admin
}

fn roles(scene: &Scene, admin: &str) {
    let shop = scene.at_any("shop", &scene.add(admin, "shop", "--role write --keys cart:* --keys tax"));
    let reader = scene.at_any("reader", &scene.add(admin, "reader", "--role read"));
    let monitor = scene.at_any("eye", &scene.add(admin, "eye", "--role monitor"));
    let backup = scene.at_any("copier", &scene.add(admin, "copier", "--role backup"));
    succeeds(&format!("put cart:1 apples {shop}"));
    assert!(succeeds(&format!("get cart:1 {reader}")).out.contains("apples"));
    succeeds(&format!("explain cart:1 {reader}"));
    fails(&format!("put other 1 {shop}"), &["NOPERM", "keys of each user"]);
    fails(&format!("del cart:1 {reader}"), &["NOPERM"]);
    succeeds(&format!("del cart:1 {shop}"));
    for command in ["wait", "status", "cluster status", "autoscale status", "autoscale explain"] {
        succeeds(&format!("{command} {monitor}"));
    }
    for command in ["get a", "user list", "cluster abort", "autoscale pause"] {
        assert_eq!(run(&format!("{command} {monitor}")).code, Some(1), "{command}");
    }
    succeeds(&format!("backup --all {} {backup}", scene.files.path("backup")));

    fails(&format!("user add reader --role admin {admin}"), &["exists", "--replace"]);
    fails(&format!("user add other --role monitor --keys a* {admin}"), &["--keys"]);
    assert_eq!(
        json(&format!("user add reader --role read --keys b* --replace {admin}"))["password"],
        json!(null)
    );
    scene.wait_until_spread(admin);
    fails(&format!("get a {reader}"), &["NOPERM"]);
    let shown = json(&format!("user show shop {admin}"));
    assert_eq!(
        [&shown["role"], &shown["keys"], &shown["passwords"]],
        [&json!("write"), &json!(["~cart:*", "~tax"]), &json!(1)]
    );
    fails(&format!("user add other --role read --channels a* {admin}"), &["--channels"]);
    for (flags, rules) in
        [("--channels a* --channels b", "resetchannels &a* &b "), ("--channels * --channels c", "&* ")]
    {
        succeeds(&format!("user add reader --role write --replace {flags} {admin}"));
        let shown = json(&format!("user show reader {admin}"));
        assert!(shown["rules"].as_str().unwrap().contains(rules), "{shown}");
    }
    succeeds(&format!("user add reader --role read --keys b* --replace {admin}"));
    let list = succeeds(&format!("user list {admin}")).out;
    let roles: Vec<String> = list.lines().map(|line| words(line)[..2].join(" ")).collect();
    assert_eq!(
        roles,
        [
            "user role",
            "admin admin",
            "copier backup",
            "default write",
            "eye monitor",
            "reader read",
            "shop write"
        ]
    );
    assert!(!format!("{shown}{list}").contains('#'), "hashes are not shown");
}

/// The old password works until it is dropped, also the start-up password of `default`.
fn rotation(scene: &Scene, admin: &str) {
    let logs_in =
        |user, password: &str| run(&format!("put tax 1 {}", scene.at(0, user, password))).code == Some(0);
    let file = scene.files.write("chosen", "chosen-by-the-operator\n");
    let replaced = json(&format!("user password shop --replace --new-password-file {file} {admin}"));
    assert_eq!(replaced["password"], json!(null));
    for (user, old) in [("shop", "chosen-by-the-operator"), ("default", PASSWORD)] {
        let new = generated(&format!("user password {user} {admin}"));
        assert!(logs_in(user, old) && logs_in(user, &new), "{user}");
        json(&format!("user password {user} --drop-old {admin}"));
        assert!(logs_in(user, &new) && !logs_in(user, old), "{user}");
    }
    let empty = scene.files.write("empty", "\n");
    fails(&format!("user password shop --new-password-file {empty} {admin}"), &["one line"]);
}

/// Returns the new flags of the administrator.
fn reset_admin(scene: &Scene, old: &str) -> String {
    let server = format!("--server {} --cacert {}", scene.cluster.cluster(0), scene.files.path("ca.crt"));
    let wrong = scene.files.write("wrong-secret", "the secret of another cluster");
    fails(&format!("user reset-admin --cluster-secret-file {wrong} {server}"), &["another cluster secret"]);
    let secret = scene.cluster.folder.path().join("secret");
    let password =
        generated(&format!("user reset-admin --cluster-secret-file {} {server}", secret.display()));
    let admin = scene.at(0, "admin", &password);
    scene.wait_until_spread(&admin);
    fails(&format!("user list {old}"), &["WRONGPASS"]);
    admin
}

/// A server that is no member yet knows only its start-up password.
fn new_server(scene: &mut Scene, admin: &str) {
    scene.cluster.start(3, &[]);
    scene.cluster.wait_until_it_answers(3);
    let plan = format!("cluster plan --add {} --commit --wait {admin}", scene.cluster.cluster(3));
    fails(&plan, &["--startup-password-file"]);
    succeeds(&format!("{plan} --startup-password-file {}", scene.files.path("password")));
    succeeds(&format!("wait --for stable {admin}"));
}
