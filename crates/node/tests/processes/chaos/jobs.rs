//! Jobs that move by `BLMOVE` between lists of one hash tag. Every read must find each job exactly once, and in the end the jobs
//! must be where the confirmed moves have put them, as far as moves with an unknown outcome do not explain a difference.

use super::{
    answer::Said,
    roaming::{Roaming, eval, words},
};
use clockwise_wire::resp::Reply;

/// The last list begins empty, so that moves wait.
const LISTS: usize = 4;
/// Each other list begins with 300 jobs of 64 bytes, which are stored in several pages.
const JOBS: usize = 900;

const FILL: &str =
    "if redis.call('EXISTS', KEYS[1]) == 0 then redis.call('RPUSH', KEYS[1], unpack(ARGV)) end return 1";
const LIST: &str =
    "local all = {} for at, key in ipairs(KEYS) do all[at] = redis.call('LRANGE', key, 0, -1) end return all";

/// An operation that has had an effect or a result, or may have.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum JobEvent {
    Moved {
        job: usize,
        from: usize,
        to: usize,
    },
    /// Some job may have moved.
    Perhaps {
        from: usize,
        to: usize,
    },
    /// A read found every job once.
    Complete,
    Wrong(String),
}

fn keys() -> Vec<String> {
    (0..LISTS).map(|list| format!("{{jobs}}:{list}")).collect()
}

fn first_list(job: usize) -> usize {
    job % (LISTS - 1)
}

fn element(job: usize) -> String {
    format!("{job:064}")
}

fn job_of(reply: &Reply) -> Option<usize> {
    let text = std::str::from_utf8(reply.as_bytes()?).ok()?;
    text.parse().ok().filter(|job| *job < JOBS && element(*job) == text)
}

/// Creates the lists.
pub fn fill(client: &mut Roaming) -> Result<(), String> {
    (0..LISTS - 1).try_for_each(|list| {
        let jobs: Vec<String> = (0..JOBS).filter(|job| first_list(*job) == list).map(element).collect();
        client.insist(|client| client.call(eval(FILL, &keys()[list..=list], &jobs))).map(drop)
    })
}

/// Moves a job or reads all lists. `None` if that certainly had no effect.
pub fn act(client: &mut Roaming) -> Option<JobEvent> {
    if client.rng.u8(..6) == 0 {
        return match list(client) {
            Said::Done(reply) => Some(places(&reply).map_or_else(JobEvent::Wrong, |_| JobEvent::Complete)),
            Said::Wrong(what) => Some(JobEvent::Wrong(what)),
            _ => None,
        };
    }
    let from = client.rng.usize(..LISTS);
    let to = (from + client.rng.usize(1..LISTS)) % LISTS;
    // Mostly as in a queue, so that the jobs pass through all pages.
    let ends = ["RIGHT LEFT", "RIGHT LEFT", "RIGHT LEFT", "LEFT RIGHT", "LEFT LEFT"][client.rng.usize(..5)];
    let keys = keys();
    match client.call(words(&format!("BLMOVE {} {} {ends} 0.5", keys[from], keys[to]))) {
        Said::Done(Reply::Null | Reply::NullArray) | Said::No(_) => None,
        Said::Done(reply) => Some(match job_of(&reply) {
            Some(job) => JobEvent::Moved { job, from, to },
            None => JobEvent::Wrong(format!("BLMOVE answered {reply:?}")),
        }),
        Said::Perhaps | Said::Nothing => Some(JobEvent::Perhaps { from, to }),
        Said::Wrong(what) => Some(JobEvent::Wrong(what)),
    }
}

fn list(client: &mut Roaming) -> Said {
    let ranges: Vec<_> = keys().iter().map(|key| words(&format!("LRANGE {key} 0 -1"))).collect();
    if client.rng.bool() { client.call(eval(LIST, &keys(), &[])) } else { client.transact(&ranges) }
}

/// The list of each job, from a read of all lists. The error names a job that is not there exactly once.
fn places(reply: &Reply) -> Result<Vec<usize>, String> {
    let lists = reply.as_elements().filter(|lists| lists.len() == LISTS);
    let lists = lists.ok_or_else(|| format!("a read of all lists answered {reply:?}"))?;
    let mut places = vec![None; JOBS];
    for (list, elements) in lists.iter().enumerate() {
        for element in elements.as_elements().ok_or_else(|| format!("list {list} is {elements:?}"))? {
            let job = job_of(element).ok_or_else(|| format!("list {list} holds {element:?}"))?;
            if let Some(other) = places[job].replace(list) {
                return Err(format!("job {job} is in list {other} and in list {list}"));
            }
        }
    }
    places
        .into_iter()
        .enumerate()
        .map(|(job, place)| place.ok_or(format!("job {job} is in no list")))
        .collect()
}

/// The read after the faults: the list of each job.
pub fn last_places(client: &mut Roaming) -> Result<Vec<usize>, String> {
    places(&client.insist(list)?)
}

/// How many operations there were of each kind. All but the last kind are successes.
pub fn tally(events: &[JobEvent]) -> [(&'static str, usize); 3] {
    let count = |is: fn(&&JobEvent) -> bool| events.iter().filter(is).count();
    [
        ("moves", count(|event| matches!(event, JobEvent::Moved { .. }))),
        ("reads", count(|event| **event == JobEvent::Complete)),
        ("unknown", count(|event| matches!(event, JobEvent::Perhaps { .. }))),
    ]
}

/// The violations in the events of all clients. `places`: the list of each job in the end.
pub fn check(events: &[JobEvent], places: &[usize]) -> Vec<String> {
    // For each job and list: arrivals less departures. The start counts as an arrival, and the end as a departure.
    let mut balances = vec![[0_i64; LISTS]; places.len()];
    for (job, place) in places.iter().enumerate() {
        balances[job][first_list(job)] += 1;
        balances[job][*place] -= 1;
    }
    let (mut found, mut unknown_from, mut unknown_to) = (Vec::new(), [0; LISTS], [0; LISTS]);
    for event in events {
        match event {
            JobEvent::Moved { job, from, to } => {
                balances[*job][*from] -= 1;
                balances[*job][*to] += 1;
            }
            JobEvent::Perhaps { from, to } => {
                unknown_from[*from] += 1;
                unknown_to[*to] += 1;
            }
            JobEvent::Complete => {}
            JobEvent::Wrong(what) => found.push(what.clone()),
        }
    }
    for list in 0..LISTS {
        for (sign, verb, unknown) in [(1, "left", unknown_from[list]), (-1, "entered", unknown_to[list])] {
            let moves: i64 = balances.iter().map(|balance| (sign * balance[list]).max(0)).sum();
            if moves > unknown {
                found.push(format!(
                    "{moves} jobs {verb} list {list} without a reply, but only {unknown} moves may have"
                ));
            }
        }
    }
    found
}

#[test]
fn a_read_must_have_each_job_once() {
    let read = |more: &[usize], from: usize| {
        let list =
            |jobs: &[usize]| Reply::Array(jobs.iter().map(|job| Reply::Bulk(element(*job).into())).collect());
        places(&Reply::Array(vec![list(&(from..JOBS).collect::<Vec<_>>()), list(&[]), list(more), list(&[])]))
    };
    assert_eq!(read(&[0], 1).unwrap()[..2], [2, 0]);
    assert_eq!(read(&[], 1).unwrap_err(), "job 0 is in no list");
    assert_eq!(read(&[7], 0).unwrap_err(), "job 7 is in list 0 and in list 2");
    assert!(read(&[JOBS], 0).unwrap_err().starts_with("list 2 holds"));
}

#[test]
fn moves_must_explain_where_the_jobs_are() {
    let moved = || JobEvent::Moved { job: 0, from: 0, to: 3 };
    let holds = |events: &[JobEvent], place: usize| check(events, &[place, 1]).is_empty();
    assert!(holds(&[], 0) && holds(&[moved()], 3));
    assert!(!holds(&[moved()], 0), "a confirmed move is lost");
    assert!(!holds(&[], 3), "a refused move has taken effect");
    assert!(!holds(&[moved(), moved()], 3), "two clients got the same job");
    for place in [0, 3] {
        assert!(holds(&[JobEvent::Perhaps { from: 0, to: 3 }], place));
        assert!(holds(&[moved(), JobEvent::Perhaps { from: 3, to: 0 }], place));
    }
    assert!(!holds(&[JobEvent::Perhaps { from: 0, to: 2 }], 3));
}
