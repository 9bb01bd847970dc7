//! Backups at random moments of random changes of the layout, under load.

use super::{FLAGS, back_up, names, restore, text};
use crate::{
    cluster::{done, run},
    harness::{Acknowledged, TestCluster, Writers, eventually, finish, ok},
};
use clockwise_wire::resp::Reply;
use fastrand::Rng;
use serde_json::Value;
use std::{
    fs,
    path::Path,
    thread::sleep,
    time::{Duration, Instant},
};

/// Servers that can run at a time. The cluster has three to five members.
const PLACES: usize = 6;
const PATIENCE: Duration = Duration::from_secs(120);

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{name} is no number")))
}

/// The cluster that is backed up. Its first server never leaves.
struct Live {
    cluster: TestCluster,
    random: Rng,
    /// What was acknowledged before the present round's first backup.
    told: Vec<Acknowledged>,
    deleted: Vec<String>,
}

impl Live {
    /// The members with their servers, and the number of replicas.
    fn layout(&self) -> (Vec<(String, usize)>, u64) {
        let status: Value = self.cluster.json(0, &["CW.STATUS"]);
        let member = |member: &Value| {
            let at =
                |server: &usize| member["addresses"]["cluster"] == self.cluster.cluster(*server).to_string();
            (member["member"].as_str().unwrap().to_owned(), (0..PLACES).find(at).unwrap())
        };
        (
            status["members"].as_array().unwrap().iter().map(member).collect(),
            status["replicas"].as_u64().unwrap(),
        )
    }

    fn running(&self) -> Vec<usize> {
        (0..PLACES).filter(|server| self.cluster.servers[*server].is_some()).collect()
    }

    fn start_new(&mut self) -> String {
        let server = (0..PLACES).find(|server| self.cluster.servers[*server].is_none()).unwrap();
        self.cluster.start(server, &[]);
        self.cluster.wait_until_it_answers(server);
        self.cluster.cluster(server).to_string()
    }

    /// The flags of `cluster plan` for a random change. Starts the server that the change adds.
    fn choose_change(&mut self, round: u64) -> Vec<String> {
        let (mut members, replicas) = self.layout();
        self.random.shuffle(&mut members[1..]);
        let name = |at: usize| members[at].0.clone();
        match self.random.usize(..6) {
            0 | 1 if members.len() < 5 => vec![format!("--add={}", self.start_new())],
            0..=2 if members.len() > 3 => (1..=self.random.usize(1..=members.len() - 3))
                .map(|at| format!("--remove={}", name(at)))
                .collect(),
            3 => vec![format!("--replace={}={}", name(1), self.start_new())],
            4 => vec![format!("--replicas={}", if replicas == 3 { self.random.u8(1..=2) } else { 3 })],
            _ => vec![format!("--weight={}={}", name(1), 2 + round % 3)],
        }
    }

    fn write(&mut self, round: u64) {
        let writers =
            Writers::resting(&format!("{round}"), 2, &[self.cluster.cluster(0)], Duration::from_millis(5));
        writers.wait_for(300);
        self.told.extend(writers.finish());
        // A value that is older than the last change is deleted.
        assert_eq!(self.cluster.call_when_able(0, &["SET", &format!("gone-{}", round + 1), "v"]), ok());
        let key = format!("gone-{round}");
        assert!(matches!(self.cluster.call_when_able(0, &["DEL", &key]), Reply::Integer(_)));
        self.deleted.push(key);
    }

    /// Makes a change, and backs up before, during and after it. Returns what was done, and whether `backup --all` has
    /// promised that the copies can be restored.
    fn change_and_back_up(&mut self, round: u64, to: &Path) -> (String, bool) {
        let change = self.choose_change(round);
        let at_once = round.is_multiple_of(3);
        let mut moments: Vec<(u8, usize)> = match at_once {
            true => vec![(1, 0)],
            false => self.running().into_iter().map(|server| (self.random.u8(..3), server)).collect(),
        };
        self.random.shuffle(&mut moments);
        let (mut late, mut promised) = (Vec::new(), false);
        for phase in 0..3 {
            if phase == 1 {
                let words = ["plan", "--commit"].into_iter().chain(change.iter().map(String::as_str));
                let planned = run(&self.cluster, 0, &words.collect::<Vec<_>>());
                let is_no_change = change[0].starts_with("--weight") && planned.err.contains("nothing");
                assert!(planned.code == Some(0) || is_no_change, "{change:?}: {planned:?}");
            } else if phase == 2 {
                self.end_change();
            }
            let due = moments.iter().filter(|(at, _)| *at == phase).map(|(_, server)| *server);
            for server in due.chain(late.drain(..if phase == 2 { late.len() } else { 0 })).collect::<Vec<_>>()
            {
                if phase == 1 {
                    sleep(Duration::from_millis(self.random.u64(..if at_once { 2_000 } else { 1_000 })));
                }
                let done = back_up(&self.cluster, server, to, if at_once { &["--all"] } else { &[] });
                assert!(done.code == Some(0) || !at_once, "{change:?}: {done:?}");
                promised = at_once;
                // A server that is joining has no backup yet, and one that has left has none any more.
                if done.code != Some(0) {
                    let is_member = self.layout().0.iter().any(|(_, at)| *at == server);
                    assert!(phase < 2 || !is_member, "{change:?}: {done:?}");
                    late.push(server);
                }
            }
        }
        (format!("{change:?}, backups at (phase, server) {moments:?}"), promised)
    }

    /// Waits for the end of the change, or sometimes gives it up, and removes the servers that are no members.
    fn end_change(&mut self) {
        if self.random.usize(..8) == 0 {
            // It is refused if the change is complete already.
            run(&self.cluster, 0, &["abort"]);
        }
        let stage = |server| {
            let status: Value =
                serde_json::from_str(&done(&self.cluster, server, &["status", "--json"])).unwrap();
            status["stage"] == "stable"
        };
        eventually("the change ends", PATIENCE, || {
            sleep(Duration::from_millis(100));
            stage(0)
        });
        let epoch = |server| {
            let Reply::Bulk(identity) = self.cluster.call(server, &["CW.IDENTIFY"]) else {
                panic!("no identity")
            };
            serde_json::from_slice::<Value>(&identity).unwrap()["epoch"].as_u64()
        };
        let members = self.layout().0;
        eventually("all members follow", PATIENCE, || {
            members.iter().all(|(_, server)| epoch(*server) == epoch(0))
        });
        for server in self.running().into_iter().filter(|server| members.iter().all(|(_, at)| at != server)) {
            self.cluster.kill(server);
            fs::remove_dir_all(self.cluster.data(server)).unwrap();
        }
    }

    /// With one server down a read may fail, but must not be wrong. With all servers, everything is there.
    fn check(&mut self, restored: &mut TestCluster, mut servers: Vec<usize>) {
        self.random.shuffle(&mut servers);
        let last = servers.pop().unwrap();
        servers.iter().for_each(|server| restored.start(*server, &[]));
        let written = self.told.iter().flat_map(|told| &told.once);
        let written = written.map(|(key, value)| (key, Reply::Bulk(value.clone().into())));
        let mut wanted: Vec<_> = written.chain(self.deleted.iter().map(|key| (key, Reply::Null))).collect();
        self.random.shuffle(&mut wanted);
        restored.wait_until_it_answers(servers[0]);
        // Requests for slots without a quorum may take their whole time limit, so this part has a limit too.
        let (began, mut pipe) = (Instant::now(), restored.pipe(servers[0]));
        pipe.call(&[b"CW.SESSION", b"TIMEOUT", b"200"]).unwrap();
        for some in wanted.chunks(50).cycle().take_while(|_| began.elapsed() < Duration::from_millis(1_500)) {
            pipe.send(&some.iter().map(|(key, _)| vec![&b"GET"[..], key.as_bytes()]).collect::<Vec<_>>())
                .unwrap();
            for (key, value) in some {
                let found = pipe.receive().unwrap();
                assert!(
                    found == *value || matches!(found, Reply::Error(_)),
                    "{key} is {found:?}, not {value:?}"
                );
            }
            sleep(Duration::from_millis(10));
        }
        restored.start(last, &[]);
        restored.wait_until_it_answers(last);
        let mut pipe = restored.pipe(last);
        pipe.set_patience(PATIENCE).unwrap();
        eventually("every key is read", PATIENCE, || {
            let mut failed = Vec::new();
            for some in wanted.chunks(200) {
                pipe.send(&some.iter().map(|(key, _)| vec![&b"GET"[..], key.as_bytes()]).collect::<Vec<_>>())
                    .unwrap();
                for (key, value) in some {
                    match pipe.receive().unwrap() {
                        Reply::Error(_) => failed.push((*key, value.clone())),
                        found => assert_eq!(found, *value, "{key}"),
                    }
                }
            }
            wanted = failed;
            sleep(Duration::from_millis(50));
            wanted.is_empty()
        });
        self.told.iter().for_each(|told| told.check(&mut pipe).unwrap());
    }
}

/// `CLOCKWISE_BACKUP_CHANGES` sets the number of changes, and `CLOCKWISE_BACKUP_SEED` the seed.
#[test]
#[ignore = "long: each change and its restore take some seconds"]
fn backups_around_random_changes_are_restored_with_every_write_or_refused() {
    let changes = variable("CLOCKWISE_BACKUP_CHANGES").unwrap_or(3);
    let seed = variable("CLOCKWISE_BACKUP_SEED").unwrap_or(1);
    let mut cluster = TestCluster::ready(4, &FLAGS);
    cluster.servers.resize_with(PLACES, || None);
    let mut live = Live { cluster, random: Rng::with_seed(seed), told: Vec::new(), deleted: Vec::new() };
    let mut refusals = 0;
    for round in 0..changes {
        let (began, copies) = (Instant::now(), live.cluster.folder.path().join(format!("copies-{round}")));
        live.write(round);
        let addresses: Vec<_> =
            live.running().into_iter().map(|server| live.cluster.cluster(server)).collect();
        let load = Writers::resting(&format!("load-{round}"), 2, &addresses, Duration::from_millis(100));
        let (what, promised) = live.change_and_back_up(round, &copies);
        let during = load.finish();
        println!("seed {seed}, round {round}: {what}, copies of {:?}", names(&copies));
        let checked = finish(["check", text(&copies)]);
        match restore(&copies, &[]) {
            Ok((mut restored, servers)) => {
                assert_eq!(checked.code, Some(0), "{checked:?}");
                live.check(&mut restored, servers);
                println!("    restored after {:?}", began.elapsed());
            }
            Err(refused) => {
                let says_why = ["may lack acknowledged writes", "there is no copy of"]
                    .map(|why| refused.err.contains(why));
                assert!(!promised && says_why.contains(&true), "{refused:?}");
                assert_eq!(checked.code, Some(1), "{checked:?}");
                println!("    refused: {}", refused.err.trim());
                refusals += 1;
            }
        }
        live.told.extend(during);
        fs::remove_dir_all(copies).unwrap();
    }
    println!("{} restored, {refusals} refused", changes - refusals);
    assert!(refusals < changes, "all were refused");
}
