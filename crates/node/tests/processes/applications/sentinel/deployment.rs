//! Three servers with Sentinel ports, passwords and a namespace, each in its own network namespace; and their faults.

use crate::{
    chaos::Namespaces,
    harness::{HANG_GUARD, TestCluster, finish, namespace_password, skipped, text, wait_until},
    tls::Pki,
};
use clockwise_admin::{Credentials, client::Client};
use clockwise_tls::{CertificateRequest, client::Connector};
use std::{ffi::OsString, path::Path, process::Command};

pub const NAMESPACE: &str = "shop";
/// The master name of the sharded keyspace. Like a namespace, it has a user of the same name.
pub const SHARDED: &str = "default";
pub const SERVERS: usize = 3;
const SENTINEL_PORT: &str = "26379";

#[derive(Clone, Copy, Debug)]
pub enum Fault {
    Frozen,
    /// From its peers. Clients still reach it.
    CutOff,
    Killed,
    Stopped,
}

pub struct Deployment {
    cluster: TestCluster,
    network: Namespaces,
    pki: Option<Pki>,
}

fn password(user: &str) -> String {
    if user == SHARDED { "of-the-operator".to_owned() } else { namespace_password(user) }
}

impl Deployment {
    /// With `pki`, clients need TLS. Reports the test as skipped if the machine allows no network namespaces.
    pub fn start(test: &str, pki: Option<Pki>) -> Option<Deployment> {
        let network = Namespaces::new(SERVERS).inspect_err(|why| skipped(test, why)).ok()?;
        let mut flags = vec![format!("--password={}", password(SHARDED))];
        let mut init = [&["init".to_owned()], &flags[..]].concat();
        flags.push(format!("--sentinel-port={SENTINEL_PORT}"));
        if let Some(pki) = &pki {
            let hosts = Vec::from_iter(network.hosts.iter().map(ToString::to_string));
            let hosts = Vec::from_iter(hosts.iter().map(String::as_str));
            pki.issue("server", &CertificateRequest::new("server", &hosts));
            flags.push(format!("--tls-cert-file={}", pki.path("server.pem")));
            flags.push(format!("--tls-key-file={}", pki.path("server.key")));
            init.push(format!("--cacert={}", pki.path("ca.pem")));
        }
        let mut cluster = TestCluster::planned(SERVERS, 2, &Vec::from_iter(flags.iter().map(String::as_str)));
        cluster.ports.hosts.clone_from(&network.hosts);
        cluster.namespaces.clone_from(&network.names);
        for server in 0..SERVERS {
            cluster.start(server, &[]);
            init.push(format!("--server={}", cluster.cluster(server)));
        }
        let done = finish(init);
        assert_eq!(done.code, Some(0), "{done:?}\n{}", cluster.log(0));
        let deployment = Deployment { cluster, network, pki };
        deployment.wait_until_whole();
        wait_until("all servers know the namespace", || {
            deployment.call(
                0,
                SHARDED,
                &["CW.NAMESPACE", "ADD", NAMESPACE, "PASSWORD", &password(NAMESPACE)],
            );
            (0..SERVERS).all(|server| deployment.call(server, NAMESPACE, &["PING"]).is_some())
        });
        Some(deployment)
    }

    pub fn folder(&self) -> &Path {
        self.cluster.folder.path()
    }

    /// The text of the reply, or `None` after any error.
    pub fn call(&self, server: usize, user: &str, words: &[&str]) -> Option<String> {
        let credentials = Credentials {
            user: Some(user.to_owned()),
            password: Some(password(user)),
            tls: self.connector(),
            ..Credentials::default()
        };
        let mut client =
            Client::open(&self.cluster.plain(server).to_string(), &credentials, HANG_GUARD).ok()?;
        Some(text(&client.call_words(words).ok()?))
    }

    fn connector(&self) -> Option<Connector> {
        self.pki.as_ref().map(|pki| Connector::new(Some(Path::new(&pki.path("ca.pem"))), None).unwrap())
    }

    fn sentinel(&self, server: usize) -> String {
        format!("{}:{SENTINEL_PORT}", self.network.hosts[server])
    }

    /// The Sentinel addresses. That of the master is first, so that its fault also hits the Sentinel that clients ask first.
    pub fn sentinels(&self, name: &str) -> [String; SERVERS] {
        self.master_first(name).map(|server| self.sentinel(server))
    }

    /// All servers, beginning with the one that all Sentinels name.
    pub fn master_first(&self, name: &str) -> [usize; SERVERS] {
        let named_by = |server| {
            let mut client =
                Client::dial(&self.sentinel(server), self.connector().as_ref(), HANG_GUARD).ok()?;
            let reply = client.call_words(&["SENTINEL", "get-master-addr-by-name", name]).ok()?;
            (0..SERVERS)
                .find(|named| self.cluster.plain(*named).to_string() == text(&reply).replace(' ', ":"))
        };
        let mut master = None;
        wait_until("all Sentinels name the same server", || {
            master = named_by(0);
            master.is_some() && (1..SERVERS).all(|server| named_by(server) == master)
        });
        std::array::from_fn(|offset| (master.unwrap() + offset) % SERVERS)
    }

    /// The command for an application. `SHOP_PASSWORD` has the user's password, and `CA_FILE` is set with TLS.
    pub fn command(&self, words: &[OsString], user: &str) -> Command {
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).env("SHOP_PASSWORD", password(user));
        command.envs(self.pki.as_ref().map(|pki| ("CA_FILE", pki.path("ca.pem"))));
        command.env("PYTHONPYCACHEPREFIX", self.folder().join("bytecode"));
        command
    }

    pub fn inflict(&mut self, fault: Fault, server: usize) {
        match fault {
            Fault::Frozen => self.cluster.process(server).signal("-STOP"),
            Fault::CutOff => {
                for peer in (0..SERVERS).filter(|peer| *peer != server) {
                    self.network.set(server, peer, |direction| direction.silent = true);
                    self.network.set(peer, server, |direction| direction.silent = true);
                }
            }
            Fault::Killed => self.cluster.kill(server),
            Fault::Stopped => self.cluster.stop(server),
        }
    }

    /// Ends the fault, and waits until the cluster can bear the next.
    pub fn heal(&mut self, fault: Fault, server: usize) {
        match fault {
            Fault::Frozen => self.cluster.process(server).signal("-CONT"),
            Fault::CutOff => self.network.heal(),
            Fault::Killed | Fault::Stopped => self.cluster.start(server, &[]),
        }
        self.wait_until_whole();
    }

    fn wait_until_whole(&self) {
        self.cluster.wait_until_ready();
        wait_until("any server may stop", || {
            (0..SERVERS).all(|server| {
                // Unlike the health check, the status takes no turn to stop.
                self.call(server, SHARDED, &["CW.STATUS"])
                    .is_some_and(|it| it.contains(r#""not_safe_to_stop":null"#))
            })
        });
    }
}
