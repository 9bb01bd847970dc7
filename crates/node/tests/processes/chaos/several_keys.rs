//! Runs the clients whose commands cover several keys, `transfers`, `jobs` and `orders`, and judges what they saw.

use super::{
    clients::World,
    jobs::{self, JobEvent},
    orders::{self, OrderEvent},
    roaming::Roaming,
    transfers::{self, Booking},
};
use clockwise_sim::random::stream;
use std::{
    net::SocketAddr,
    sync::{Arc, atomic::Ordering::SeqCst},
    thread::{self, JoinHandle},
    time::Duration,
};

/// Clients of each workload.
const CLIENTS: u64 = 4;
/// Each kind of operation must succeed once in so many seconds, on average.
const SECONDS_PER_SUCCESS: u64 = 10;

/// Clients that run until `stop`.
#[derive(Debug)]
pub struct SlotClients {
    tellers: Vec<JoinHandle<Vec<Booking>>>,
    movers: Vec<JoinHandle<Vec<JobEvent>>>,
    buyers: Vec<JoinHandle<Vec<OrderEvent>>>,
    /// The client that creates the keys, and reads them in the end.
    owner: Roaming,
}

/// What the clients saw.
#[derive(Debug)]
pub struct SlotHistory {
    bookings: Vec<Booking>,
    events: Vec<JobEvent>,
    orders: Vec<OrderEvent>,
    owner: Roaming,
}

impl SlotClients {
    /// Creates the keys and starts the clients. `servers`: the plain ports.
    pub fn start(world: &Arc<World>, servers: &[SocketAddr]) -> SlotClients {
        let mut owner = Roaming::new(servers, stream(world.seed, "owner", 0));
        transfers::open(&mut owner).and_then(|()| jobs::fill(&mut owner)).expect("there are no faults yet");
        let tellers = spawn(world, servers, "teller", transfers::act);
        SlotClients {
            tellers,
            movers: spawn(world, servers, "mover", jobs::act),
            buyers: spawn(world, servers, "buyer", orders::act),
            owner,
        }
    }

    /// Waits for the end of the clients.
    pub fn join(self) -> SlotHistory {
        SlotHistory {
            bookings: join(self.tellers),
            events: join(self.movers),
            orders: join(self.buyers),
            owner: self.owner,
        }
    }
}

impl SlotHistory {
    /// Reads all keys once more. Returns the violations, and a line for the report.
    pub fn judge(mut self, faulty: Duration) -> (Vec<String>, String) {
        self.bookings.push(transfers::close(&mut self.owner));
        let of_jobs = match jobs::last_places(&mut self.owner) {
            Ok(places) => jobs::check(&self.events, &places),
            Err(why) => vec![format!("the last read: {why}")],
        };
        let of_orders = match orders::last_lists(&mut self.owner, &self.orders) {
            Ok(lists) => orders::check(&self.orders, &lists),
            Err(why) => vec![format!("the last read: {why}")],
        };
        let workloads = [
            ("orders", of_orders, &orders::tally(&self.orders)[..]),
            ("transfers", transfers::check(&self.bookings), &transfers::tally(&self.bookings)[..]),
            ("jobs", of_jobs, &jobs::tally(&self.events)[..]),
        ];
        let (mut violations, mut report) = (Vec::new(), Vec::new());
        for (name, found, tally) in workloads {
            violations.extend(found.iter().map(|what| format!("[{name}] {what}")));
            let least = faulty.as_secs() / SECONDS_PER_SUCCESS;
            let rare = tally[..tally.len() - 1].iter().filter(|(_, count)| (*count as u64) < least);
            violations.extend(rare.map(|(kind, count)| format!("[{name}] only {count} {kind}")));
            let counts: Vec<String> = tally.iter().map(|(kind, count)| format!("{count} {kind}")).collect();
            report.push(format!("{name}: {}", counts.join(", ")));
        }
        (violations, report.join("; "))
    }
}

fn spawn<T: Send + 'static>(
    world: &Arc<World>,
    servers: &[SocketAddr],
    name: &str,
    act: fn(&mut Roaming) -> Option<T>,
) -> Vec<JoinHandle<Vec<T>>> {
    let start = |number| {
        let (world, mut client) =
            (Arc::clone(world), Roaming::new(servers, stream(world.seed, name, number)));
        thread::spawn(move || {
            let mut seen = Vec::new();
            while !world.stop.load(SeqCst) {
                if client.think() {
                    seen.extend(act(&mut client));
                }
            }
            seen
        })
    };
    (0..CLIENTS).map(start).collect()
}

fn join<T>(clients: Vec<JoinHandle<Vec<T>>>) -> Vec<T> {
    clients.into_iter().flat_map(|client| client.join().expect("a client does not panic")).collect()
}
