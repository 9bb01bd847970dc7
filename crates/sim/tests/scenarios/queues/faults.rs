//! Producers and blocking consumers under random faults and a join. `CLOCKWISE_QUEUE_SEEDS` sets the number of seeds.

use super::clients::{Clients, Ending};
use bytes::Bytes;
use clockwise_core::{
    base::ids::MemberNumber, bug::Bug, limits::AWAIT_MS, membership::layout_log::LayoutChange,
    placement::layout::Member,
};
use clockwise_sim::{
    event::Event,
    profile::{
        RunPlan,
        faults::{FaultKind, weights},
    },
    server::{MemberState, ProcessState},
};
use clockwise_wire::resp::Reply;
use fastrand::Rng;
use std::collections::{BTreeMap, BTreeSet};

const PRODUCERS: usize = 20;
const CONSUMERS: usize = 20;
const QUEUES: [&str; 3] = ["q0", "q1", "q2"];
const MEMBERS: usize = 5;
/// How long clients work under faults, and how long the consumers then have for the rest, in milliseconds.
const FAULTY_MS: u64 = 10_000;
const CALM_MS: u64 = 10_000;
const STEP_MS: u64 = 5;

/// What the clients of one queue saw.
#[derive(Clone, Debug, Default)]
struct Ledger {
    acknowledged: BTreeSet<u64>,
    /// Elements whose push may have been applied.
    doubtful: BTreeSet<u64>,
    received: Vec<u64>,
    /// Pops that may have been applied. Each explains one lost element.
    doubtful_pops: usize,
}

impl Ledger {
    fn check(&self) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        for element in &self.received {
            if !seen.insert(*element) {
                return Err(format!("{element} was received twice"));
            }
            if !self.acknowledged.contains(element) && !self.doubtful.contains(element) {
                return Err(format!("{element} was received, but its push was refused"));
            }
        }
        let lost: Vec<_> = self.acknowledged.difference(&seen).collect();
        if lost.len() > self.doubtful_pops {
            return Err(format!("{lost:?} were lost, with {} doubtful pops", self.doubtful_pops));
        }
        Ok(())
    }
}

struct Run {
    clients: Clients,
    rng: Rng,
    /// Each producer's command under way, with its queue and its element.
    pushes: [Option<(u64, Bytes, u64)>; PRODUCERS],
    /// Each consumer's command under way.
    pops: [Option<u64>; CONSUMERS],
    elements: u64,
    ledgers: BTreeMap<Bytes, Ledger>,
}

impl Run {
    fn new(seed: u64, bug: Bug) -> Run {
        use FaultKind::{Bridge, Kill, OneWay, Orderly, Pause, Split};
        let plan = RunPlan {
            seed,
            shards: vec![2; MEMBERS + 1],
            spares: 1,
            weights: weights(&[(Kill, 3), (Pause, 3), (Split, 2), (Bridge, 2), (OneWay, 2), (Orderly, 1)]),
            gap_us: 2_000_000,
            lasts_us: 2_500_000,
            long_per_mille: 0,
            ..RunPlan::quiet(MEMBERS + 1, bug)
        };
        let (pushes, pops, ledgers) = Default::default();
        Run { clients: Clients::new(plan), rng: Rng::with_seed(seed), pushes, pops, elements: 0, ledgers }
    }

    /// A member whose process runs.
    fn server(&mut self) -> Option<usize> {
        let server = self.rng.usize(..=MEMBERS);
        let host = &self.clients.world.servers[server];
        (host.state == ProcessState::Running && host.member_state == MemberState::Member).then_some(server)
    }

    fn produce(&mut self, producer: usize, may_begin: bool) {
        if let Some((number, queue, element)) = self.pushes[producer].clone() {
            let ledger = self.ledgers.entry(queue).or_default();
            match self.clients.ended.remove(&number) {
                None => return,
                Some(Ending::Reply(Reply::Integer(_))) => _ = ledger.acknowledged.insert(element),
                Some(Ending::Doubtful(_)) => _ = ledger.doubtful.insert(element),
                Some(ending) => assert_eq!(ending, Ending::Refused),
            }
        }
        self.pushes[producer] = self.server().filter(|_| may_begin && self.rng.u8(..20) == 0).map(|server| {
            let queue = QUEUES[self.rng.usize(..QUEUES.len())];
            self.elements += 1;
            let number = self.clients.send(server, &format!("RPUSH {queue} {}", self.elements));
            (number, queue.into(), self.elements)
        });
    }

    fn consume(&mut self, consumer: usize) {
        match self.pops[consumer].map(|number| self.clients.ended.remove(&number)) {
            Some(None) => return,
            Some(Some(Ending::Reply(Reply::Array(parts)))) => {
                let [Reply::Bulk(queue), Reply::Bulk(element)] = &parts[..] else { panic!("{parts:?}") };
                let element = std::str::from_utf8(element).unwrap().parse().unwrap();
                self.ledgers.entry(queue.clone()).or_default().received.push(element);
            }
            Some(Some(Ending::Doubtful(queue))) => self.ledgers.entry(queue).or_default().doubtful_pops += 1,
            Some(Some(Ending::Reply(reply))) => assert_eq!(reply, Reply::NullArray),
            Some(Some(Ending::Refused)) | None => {}
        }
        // Some consumers of each queue wait without a timeout, so that only a wake-up or a probe serves them.
        let line = match consumer % 4 {
            0 => "BRPOP q2 q1 q0 0.3".to_owned(),
            _ => format!("BLPOP {} 0", QUEUES[consumer % QUEUES.len()]),
        };
        self.pops[consumer] = self.server().map(|server| self.clients.send(server, &line));
    }

    fn work(&mut self, span_ms: u64, produces: bool) {
        let until_ms = self.clients.now_ms() + span_ms;
        while self.clients.now_ms() < until_ms {
            (0..PRODUCERS).for_each(|producer| self.produce(producer, produces));
            (0..CONSUMERS).for_each(|consumer| self.consume(consumer));
            self.clients.run_ms(STEP_MS);
        }
    }

    fn begin_join(&mut self) {
        let world = &mut self.clients.world;
        let (on, mut wanted) = (world.record.epoch(), world.record.layout().spec().clone());
        let (number, node) = (MemberNumber(MEMBERS as u32 + 1), world.servers[MEMBERS].node);
        let (token_seed, rack) = (self.rng.u64(..), "new".to_owned());
        wanted.members.push(Member { number, node, token_seed, rack, ..wanted.members[0].clone() });
        world.change_layout(0, LayoutChange::Begin { on, wanted, dead: Vec::new() }).unwrap();
    }
}

/// Plays a seed, and returns the ledgers of its queues.
fn play(seed: u64, bug: Bug) -> Vec<Ledger> {
    let mut run = Run::new(seed, bug);
    run.clients.run_ms(AWAIT_MS + 200);
    run.begin_join();
    run.clients.world.queue.after(300_000, Event::Fault);
    run.work(FAULTY_MS, true);
    run.clients.world.healing = true;
    run.work(CALM_MS, false);
    let world = &run.clients.world;
    assert!(world.stats.faults >= 5, "seed {seed}: {} faults", world.stats.faults);
    assert_eq!(world.record.layout().spec().members.len(), MEMBERS + 1, "seed {seed}: the server has joined");
    for queue in QUEUES {
        let length = run.clients.send(0, &format!("LLEN {queue}"));
        run.clients.run_ms(500);
        let is_empty = run.clients.ended.remove(&length) == Some(Ending::Reply(Reply::Integer(0)));
        assert!(is_empty || bug != Bug::None, "seed {seed}: consumers wait beside the elements of {queue}");
    }
    run.ledgers.into_values().collect()
}

fn check_seeds(seeds: std::ops::RangeInclusive<u64>) {
    let mut totals = [0; 3];
    for seed in seeds {
        for ledger in play(seed, Bug::None) {
            assert_eq!(ledger.check(), Ok(()), "seed {seed}");
            assert!(ledger.received.len() > 50, "seed {seed}: {} elements", ledger.received.len());
            let lost =
                ledger.acknowledged.iter().filter(|element| !ledger.received.contains(element)).count();
            totals = [totals[0] + ledger.received.len(), totals[1] + ledger.doubtful_pops, totals[2] + lost];
        }
    }
    println!("received, doubtful pops, lost: {totals:?}");
}

#[test]
fn no_element_comes_twice_and_only_doubtful_pops_lose_one() {
    check_seeds(1..=1);
}

#[test]
#[ignore = "long: more seeds"]
fn queues_keep_their_elements_in_more_seeds() {
    check_seeds(2..=std::env::var("CLOCKWISE_QUEUE_SEEDS").map_or(3, |seeds| seeds.parse().unwrap()));
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn the_checker_finds_a_change_that_is_applied_twice() {
    let finds =
        |seed: &u64| play(*seed, Bug::BatchOutcomeGuessed).iter().any(|ledger| ledger.check().is_err());
    println!("seed {}", (1..=40).find(finds).expect("a seed finds the bug"));
}

#[test]
fn the_checker_refuses_doubled_invented_and_lost_elements() {
    let ledger = |received: &[u64], doubtful_pops| Ledger {
        acknowledged: [1, 2].into(),
        doubtful: [3].into(),
        received: received.to_vec(),
        doubtful_pops,
    };
    assert!([ledger(&[2, 1], 0), ledger(&[1, 3], 1)].iter().all(|ledger| ledger.check().is_ok()));
    assert!(
        [ledger(&[1, 2, 1], 9), ledger(&[1, 2, 4], 9), ledger(&[3], 1)].iter().all(|it| it.check().is_err())
    );
}
