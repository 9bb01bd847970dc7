//! Counters, and locks with fencing numbers, under all faults: every change takes effect exactly once, and no two workers
//! hold a lock at the same time.

use super::{
    clocks::SKEW_MS,
    harness::{Pipe, setting, skipped},
    plan,
    run::Run,
};
use clockwise_wire::resp::Reply;
use std::{
    collections::BTreeSet,
    net::SocketAddr,
    thread,
    time::{Duration, Instant},
};

const COUNTERS: usize = 50;
const WORKERS: usize = 20;
/// How long a lock is given.
const LEASE: Duration = Duration::from_secs(3);
/// How long a client tries to get an answer that is certain.
const LIMIT: Duration = Duration::from_secs(120);

/// Notes a unit of work if nobody with a later lock has noted one, and answers how many units there are.
const WORK: &str = "
local last, count = string.match(redis.call('GET', KEYS[1]) or '0 0', '(%d+) (%d+)')
if tonumber(ARGV[1]) <= tonumber(last) then return 0 end
redis.call('SET', KEYS[1], ARGV[1] .. ' ' .. count + 1)
return count + 1";
/// Gives a lock back, if it is still that of the worker.
const RELEASE: &str =
    "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0";

/// A connection to one server after the other.
struct Caller {
    servers: Vec<SocketAddr>,
    at: usize,
    pipe: Option<Pipe>,
}

impl Caller {
    fn new(servers: &[SocketAddr], at: usize) -> Caller {
        Caller { servers: servers.to_vec(), at, pipe: None }
    }

    /// The answer to a command. An error says why there is no certain one.
    fn call(&mut self, command: &[&str]) -> Result<Reply, String> {
        let server = self.servers[self.at % self.servers.len()];
        let pipe = self.pipe.take().map_or_else(|| Pipe::connect(server), Ok);
        let answered = pipe.and_then(|mut pipe| {
            pipe.set_patience(Duration::from_secs(2))?;
            pipe.call_words(command).map(|reply| (pipe, reply))
        });
        match answered {
            Ok((pipe, Reply::Error(text))) => {
                self.pipe = Some(pipe);
                Err(String::from_utf8_lossy(&text).into_owned())
            }
            Ok((pipe, reply)) => {
                self.pipe = Some(pipe);
                Ok(reply)
            }
            Err(error) => {
                self.at += 1;
                Err(error.to_string())
            }
        }
    }

    /// Sends a command that may be repeated until there is an answer.
    fn insist(&mut self, command: &[&str]) -> Reply {
        let began = Instant::now();
        loop {
            match self.call(command) {
                Ok(reply) => return reply,
                Err(error) => assert!(began.elapsed() < LIMIT, "{command:?}: {error}"),
            }
            thread::sleep(Duration::from_millis(20));
        }
    }

    /// The answer to a command that answers a number.
    fn number(&mut self, command: &[&str]) -> i64 {
        match self.insist(command) {
            Reply::Integer(number) => number,
            other => panic!("{command:?}: {other:?}"),
        }
    }

    fn token(&mut self) -> String {
        match self.insist(&["CW.TOKEN"]) {
            Reply::Bulk(token) => String::from_utf8_lossy(&token).into_owned(),
            other => panic!("CW.TOKEN: {other:?}"),
        }
    }
}

/// Counts with tokens. Returns the answers.
fn count(mut caller: Caller, times: u64) -> Vec<i64> {
    let token = caller.token();
    (1..=times).map(|at| caller.number(&["CW.ONCE", &format!("{token}:{at}"), "INCR", "counter"])).collect()
}

/// What a worker did with the lock once.
struct Turn {
    /// From when until when it certainly had the lock.
    held: (Instant, Instant),
    fence: i64,
    /// The number of its unit of work; 0 if somebody with a later lock came first.
    unit: i64,
}

/// Works under the lock until the time is over.
fn work(mut caller: Caller, me: usize, until: Instant) -> Vec<Turn> {
    let (token, mut turns) = (caller.token(), Vec::new());
    let lease_ms = LEASE.as_millis().to_string();
    for at in 1.. {
        if Instant::now() >= until {
            break;
        }
        let name = format!("{me}:{at}");
        let asked = Instant::now();
        // Without an answer, the lock may be given to this name, and nobody uses it until the lease ends.
        if caller.call(&["SET", "lock", &name, "NX", "PX", &lease_ms]) != Ok(Reply::Simple("OK".into())) {
            thread::sleep(Duration::from_millis(20));
            continue;
        }
        let got = Instant::now();
        let fence = caller.number(&["INCR", "fence"]);
        let token = format!("{token}:{at}");
        let unit = caller.number(&["CW.ONCE", &token, "EVAL", WORK, "1", "work", &fence.to_string()]);
        let ends = asked + LEASE - Duration::from_millis(2 * SKEW_MS as u64);
        turns.push(Turn { held: (got, Instant::now().min(ends)), fence, unit });
        let _ = caller.call(&["EVAL", RELEASE, "1", "lock", &name]);
    }
    turns
}

#[test]
#[ignore = "long: three minutes of faults"]
fn soak_counters_and_fenced_locks_are_exact_under_faults() {
    let times = setting("CLOCKWISE_COUNT", 100_000).div_ceil(COUNTERS as u64);
    let plan = plan(120, false);
    let mut run = match Run::new(plan) {
        Ok(run) => run,
        Err(why) => return skipped("exact", &why),
    };
    let servers = run.plain_ports();
    let until = Instant::now() + plan.faulty + Duration::from_secs(5);
    let (numbers, mut turns) = thread::scope(|scope| {
        let caller = |at| Caller::new(&servers, at);
        let counters: Vec<_> =
            (0..COUNTERS).map(|me| scope.spawn(move || count(caller(me), times))).collect();
        let workers: Vec<_> =
            (0..WORKERS).map(|me| scope.spawn(move || work(caller(me), me, until))).collect();
        run.disturb();
        let numbers: Vec<i64> = counters.into_iter().flat_map(|it| it.join().expect("it counts")).collect();
        let turns: Vec<Turn> = workers.into_iter().flat_map(|it| it.join().expect("it works")).collect();
        (numbers, turns)
    });

    let distinct: BTreeSet<i64> = numbers.iter().copied().collect();
    let all = COUNTERS as i64 * times as i64;
    assert_eq!((distinct.len(), distinct.first(), distinct.last()), (all as usize, Some(&1), Some(&all)));
    for at in 0..servers.len() {
        let counted = Caller::new(&servers, at).insist(&["GET", "counter"]);
        assert_eq!(counted, Reply::Bulk(all.to_string().into()), "at server {at}");
    }

    turns.sort_by_key(|turn| turn.held.0);
    for pair in turns.windows(2) {
        let (ends, begins) = (pair[0].held.1, pair[1].held.0);
        assert!(ends <= begins, "two workers held the lock at the same time, for {:?}", ends - begins);
    }
    turns.retain(|turn| turn.unit > 0);
    turns.sort_by_key(|turn| turn.fence);
    let units: Vec<i64> = turns.iter().map(|turn| turn.unit).collect();
    assert_eq!(
        units,
        (1..=units.len() as i64).collect::<Vec<_>>(),
        "work is done once, in the order of the locks"
    );
    assert!(units.len() > 100, "only {} units of work were done", units.len());
    let last = format!("{} {}", turns[turns.len() - 1].fence, units.len());
    assert_eq!(Caller::new(&servers, 0).insist(&["GET", "work"]), Reply::Bulk(last.into()));
    println!("{all} counted, {} units of work, faults: {:?}", units.len(), run.faults());
}
