//! A client that pushes numbers to a list, each once, and notes what was acknowledged.

use crate::{
    network::{HOSTS, Network},
    system::{System, data_client, named_master},
};
use anyhow::{Context, Result, ensure};
use harness::client::Client;
use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

/// Between a reply and the next write.
const THINK_TIME: Duration = Duration::from_millis(20);

/// How a writer finds its server.
#[derive(Clone, Copy, Debug)]
pub enum Route {
    /// After each error it asks the Sentinels, beginning with that of this host.
    Sentinel(usize),
    /// It stays with this host.
    Fixed(usize),
}

/// What a writer has seen.
#[derive(Default)]
pub struct History {
    pub key: String,
    pub acknowledged: Vec<u64>,
    pub errors: usize,
    /// The longest time from a write to the next acknowledgement, of that write or of a later one.
    pub pause: Duration,
}

impl History {
    /// How many acknowledged writes the list lacks.
    pub fn lost(&self, stored: &[String]) -> usize {
        let stored = BTreeSet::from_iter(stored);
        self.acknowledged.iter().filter(|number| !stored.contains(&number.to_string())).count()
    }
}

pub struct Writer {
    system: System,
    network: Network,
    route: Route,
    connection: Option<Client>,
}

impl Writer {
    pub fn new(system: System, network: Network, route: Route) -> Writer {
        Writer { system, network, route, connection: None }
    }

    pub fn run(mut self, is_over: &AtomicBool) -> History {
        let mut history = History { key: format!("{:?}", self.route), ..History::default() };
        let mut waiting_since = None;
        for number in (0..).take_while(|_| !is_over.load(Relaxed)) {
            let since = *waiting_since.get_or_insert_with(Instant::now);
            if self.push(&history.key, number).is_ok() {
                history.acknowledged.push(number);
                waiting_since = None;
            } else {
                history.errors += 1;
            }
            history.pause = history.pause.max(since.elapsed());
            thread::sleep(THINK_TIME);
        }
        history
    }

    /// Any error closes the connection.
    fn push(&mut self, key: &str, number: u64) -> Result<()> {
        let mut client = self.connection.take().map_or_else(|| self.connect(), Ok)?;
        client.must(&["RPUSH", key, &number.to_string()])?;
        if self.system == System::RedisWait {
            ensure!(client.must(&["WAIT", "1", "1000"])? != "0", "no replica has the write");
        }
        self.connection = Some(client);
        Ok(())
    }

    fn connect(&mut self) -> Result<Client> {
        let host = match &mut self.route {
            Route::Fixed(host) => Some(*host),
            // The Sentinels take turns, because one of Redis that is cut off keeps naming the old master.
            Route::Sentinel(next) => (0..HOSTS).find_map(|_| {
                let asked = std::mem::replace(next, (*next + 1) % HOSTS);
                named_master(self.network, asked).ok()
            }),
        };
        data_client(self.network, host.context("no Sentinel names a master")?)
    }
}

#[cfg(test)]
mod tests {
    use super::History;

    #[test]
    fn only_acknowledged_writes_count_as_lost() {
        let history = History { acknowledged: vec![0, 1, 4], ..History::default() };
        assert_eq!(history.lost(&["0", "2", "4"].map(str::to_owned)), 1);
    }
}
