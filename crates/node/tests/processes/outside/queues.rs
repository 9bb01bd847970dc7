//! Producers and blocking consumers on real servers at default settings, through kills, pauses, partitions and a join.

use super::{
    operator::Operator,
    plan,
    run::{Ending, Plan, start},
    schedule::{Menu, Schedule},
    world::World,
};
use crate::{
    chaos::FaultKind::{Bridge, Kill, OneWay, Pause, Reset, Restart, Split},
    harness::{Pipe, eventually},
};
use clockwise_sim::random::stream;
use clockwise_wire::resp::Reply;
use fastrand::Rng;
use std::{
    collections::BTreeSet,
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    thread,
    time::Duration,
};

const PRODUCERS: u64 = 20;
const CONSUMERS: u64 = 20;
const QUEUES: [&str; 3] = ["q0", "q1", "q2"];
/// Longer than any pause of a server, so that a client never gives up a reply that still comes.
const PATIENCE: Duration = Duration::from_secs(60);
const REFUSALS: [&str; 3] = ["TRYAGAIN", "CLUSTERDOWN", "OVERLOADED"];

/// What the clients saw.
#[derive(Debug, Default)]
struct Ledger {
    acknowledged: BTreeSet<i64>,
    /// Elements whose push may have been applied.
    doubtful: BTreeSet<i64>,
    received: Vec<i64>,
    /// Pops that have ended with `UNKNOWN` or with their server. Each explains one lost element.
    doubtful_pops: usize,
}

enum Answer {
    Reply(Reply),
    Refused,
    Doubtful,
}

/// A client that goes to another server after each failure.
struct Client<'a> {
    world: &'a World,
    rng: Rng,
    pipe: Option<Pipe>,
}

impl Client<'_> {
    fn call(&mut self, line: &str) -> Answer {
        let connect = || {
            let server = self.rng.choice(self.world.present())?;
            let pipe = Pipe::connect(self.world.plain[server]).ok()?;
            pipe.set_patience(PATIENCE).ok().map(|()| pipe)
        };
        let called = self.pipe.take().or_else(connect).map(|mut pipe| (pipe.say(line), pipe));
        let answer = match called {
            None => Answer::Refused,
            Some((Err(_), _)) => Answer::Doubtful,
            Some((Ok(Reply::Error(text)), _)) if text.starts_with(b"UNKNOWN") => Answer::Doubtful,
            Some((Ok(Reply::Error(text)), _)) => {
                assert!(REFUSALS.iter().any(|code| text.starts_with(code.as_bytes())), "{line}: {text:?}");
                Answer::Refused
            }
            Some((Ok(reply), pipe)) => {
                self.pipe = Some(pipe);
                return Answer::Reply(reply);
            }
        };
        thread::sleep(Duration::from_millis(50));
        answer
    }

    fn produce(mut self, ledger: &Mutex<Ledger>, is_enough: &AtomicBool) {
        while !is_enough.load(SeqCst) && !self.world.is_over() {
            let (queue, element) = (QUEUES[self.rng.usize(..QUEUES.len())], self.world.next_value());
            match self.call(&format!("RPUSH {queue} {element}")) {
                Answer::Reply(_) => _ = ledger.lock().unwrap().acknowledged.insert(element),
                Answer::Doubtful => _ = ledger.lock().unwrap().doubtful.insert(element),
                Answer::Refused => {}
            }
            thread::sleep(Duration::from_millis(self.rng.u64(..300)));
        }
    }

    fn consume(mut self, line: &str, ledger: &Mutex<Ledger>) {
        while !self.world.is_over() {
            match self.call(line) {
                Answer::Reply(Reply::Array(parts)) => {
                    let element = std::str::from_utf8(parts[1].as_bytes().unwrap()).unwrap().parse().unwrap();
                    ledger.lock().unwrap().received.push(element);
                }
                Answer::Doubtful => ledger.lock().unwrap().doubtful_pops += 1,
                Answer::Reply(_) | Answer::Refused => {}
            }
        }
    }
}

#[test]
#[ignore = "long: a cluster under faults for 12 seconds"]
fn queues_give_no_element_twice_and_lose_only_those_of_doubtful_pops() {
    let required = &[Kill, Restart, Pause, Split];
    let menu = Menu { required, more: &[Bridge, OneWay, Reset], changes_layout: true };
    let plan = Plan { menu, ..plan(4, true, 12) };
    let mut faults = start(plan);
    let world = World::new(&faults.cluster, faults.present());
    let mut operator = Operator::new(plan.servers, stream(plan.seed, "operator", 0)).beginning_with_join();
    let (ledger, is_enough) = (Mutex::new(Ledger::default()), AtomicBool::new(false));
    thread::scope(|scope| {
        let (world, ledger, is_enough, _ending) = (&world, &ledger, &is_enough, Ending(&world));
        let client = |role, number| Client { world, rng: stream(plan.seed, role, number), pipe: None };
        let produce = |number| scope.spawn(move || client("producer", number).produce(ledger, is_enough));
        let producers: Vec<_> = (0..PRODUCERS).map(produce).collect();
        for number in 0..CONSUMERS {
            let line = ["BLPOP q0 2", "BLPOP q1 2", "BRPOP q2 2", "BRPOP q2 q1 q0 0.5"][number as usize % 4];
            scope.spawn(move || client("consumer", number).consume(line, ledger));
        }
        let rng = stream(plan.seed, "schedule", 0);
        let mut schedule = Schedule { world, faults: &mut faults, operator: &mut operator, menu, rng };
        schedule.play(plan.length);
        assert_eq!(schedule.missing(), []);
        is_enough.store(true, SeqCst);
        producers.into_iter().for_each(|producer| producer.join().unwrap());
        let mut reader = client("reader", 0);
        eventually("the consumers empty the queues", PATIENCE, || {
            // A write that changes nothing: unlike a read, it is never answered by stand-ins.
            QUEUES.iter().all(|queue| {
                matches!(
                    reader.call(&format!("LINSERT {queue} BEFORE none 0")),
                    Answer::Reply(Reply::Integer(0))
                )
            })
        });
    });
    faults.tick();
    assert!(faults.died.is_empty() && operator.counts.contains_key("join"), "{:?}", faults.died);
    let Ledger { acknowledged, doubtful, received, doubtful_pops } = ledger.into_inner().unwrap();
    let distinct: BTreeSet<i64> = received.iter().copied().collect();
    assert_eq!(distinct.len(), received.len(), "an element was received twice");
    assert!(distinct.is_subset(&(&acknowledged | &doubtful)), "a refused push was applied");
    let lost = acknowledged.difference(&distinct).count();
    println!("{} received, {lost} lost, {doubtful_pops} doubtful pops, {:?}", received.len(), faults.counts);
    assert!(lost <= doubtful_pops && received.len() > 100);
}
