//! Servers with default settings, operated by the commands of the manual. Server 0 is the member `s1`.

use crate::harness::{HANG_GUARD, Process, TestCluster, clockwise, comes_true};
use clockwise_admin::{Credentials, members::Members};
use clockwise_core::records::{key::Namespace, slot::Slot};
use serde_json::Value;
use std::{collections::BTreeMap, fs, net::SocketAddr, thread, time::Duration};

pub struct Fleet {
    pub cluster: TestCluster,
    /// How long one step may take.
    pub patience: Duration,
    commands: usize,
}

impl Fleet {
    pub fn start(servers: usize, patience: Duration) -> Fleet {
        // The test kit always names the shards. This is their default.
        let shards = thread::available_parallelism().unwrap().get().min(16) as u16;
        Fleet { cluster: TestCluster::ready_sharded(servers, shards, &[]), patience, commands: 0 }
    }

    pub fn running(&self) -> Vec<usize> {
        (0..self.cluster.servers.len()).filter(|server| self.cluster.servers[*server].is_some()).collect()
    }

    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.running().into_iter().map(|server| self.cluster.plain(server)).collect()
    }

    fn contact(&self) -> String {
        self.cluster.cluster(self.running()[0]).to_string()
    }

    /// Fails at once if a server ends meanwhile.
    pub fn wait_until(&mut self, what: &str, mut question: impl FnMut(&Fleet) -> bool) {
        let is_true = comes_true(self.patience, || {
            for process in self.cluster.servers.iter_mut().flatten() {
                assert!(process.is_running(), "a server has ended:\n{}", process.err());
            }
            question(self)
        });
        assert!(is_true, "not within {:?}: {what}", self.patience);
    }

    /// The output of a subcommand that must succeed.
    pub fn run(&mut self, arguments: &[&str]) -> String {
        self.commands += 1;
        let (folder, mut command) = (self.cluster.folder.path(), clockwise());
        command.args(arguments).args(["--server", &self.contact()]).env("XDG_STATE_HOME", folder);
        let mut process = Process::start(&mut command, &folder.join(format!("command{}.log", self.commands)));
        self.wait_until(&arguments.join(" "), |_| !process.is_running());
        let status = process.wait(HANG_GUARD);
        assert!(status.success(), "{arguments:?}: {status}\n{}{}", process.out(), process.err());
        process.out()
    }

    fn await_stable(&mut self) {
        self.run(&["wait", "--for", "stable", "--timeout-ms", &self.patience.as_millis().to_string()]);
    }

    pub fn restart(&mut self, server: usize) {
        self.cluster.start(server, &[]);
        self.await_stable();
    }

    pub fn lose_disk(&mut self, server: usize) {
        let data = self.cluster.data(server);
        self.cluster.kill(server);
        fs::remove_dir_all(&data).unwrap();
        self.run(&["rejoin", &format!("s{}", server + 1), "--data", data.to_str().unwrap()]);
        self.restart(server);
    }

    pub fn add(&mut self, count: usize) {
        let mut plan = "cluster plan --commit --wait".to_owned();
        for server in (self.cluster.servers.len()..).take(count) {
            self.cluster.servers.push(None);
            self.cluster.start(server, &[]);
            self.cluster.wait_until_it_answers(server);
            plan += &format!(" --add {}", self.cluster.cluster(server));
        }
        self.run(&Vec::from_iter(plan.split(' ')));
        self.await_stable();
    }

    pub fn remove(&mut self, server: usize) {
        let mut leaving = self.cluster.servers[server].take().unwrap();
        self.run(&["cluster", "plan", "--commit", "--wait", "--remove", &format!("s{}", server + 1)]);
        assert!(leaving.wait(self.patience).success(), "{}", leaving.err());
        self.await_stable();
    }

    pub fn has_collected(&self) -> bool {
        self.running().into_iter().any(|it| self.cluster.metric(it, "clockwise_collect_records_total") > 0.0)
    }

    pub fn namespaces(&mut self) -> BTreeMap<String, Namespace> {
        let rows: Vec<Value> = serde_json::from_str(&self.run(&["namespace", "list", "--json"])).unwrap();
        let parse = |row: &Value| {
            let namespace = Namespace::new(row["id"].as_u64()? as u32, row["slot"].as_u64()? as u16)?;
            Some((row["name"].as_str()?.to_owned(), namespace))
        };
        rows.iter().map(|row| parse(row).unwrap()).collect()
    }

    /// Gives the servers that own a slot now.
    pub fn placement(&self) -> impl Fn(Slot) -> Vec<usize> + use<> {
        let record = Members::of(&self.contact(), Credentials::default()).unwrap().record;
        move |slot| record.layout().owners(slot).iter().map(|member| member.0 as usize - 1).collect()
    }

    pub fn owners(&mut self, namespace: &str) -> Vec<usize> {
        self.placement()(self.namespaces()[namespace].into())
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        // The seed does not repeat the timing, so the evidence must stay.
        if thread::panicking() {
            self.cluster.folder.disable_cleanup(true);
            println!("logs and data are kept in {}", self.cluster.folder.path().display());
        }
    }
}
