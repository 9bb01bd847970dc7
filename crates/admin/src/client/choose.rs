//! Connects to one server of a list. The servers must belong to one cluster.

use super::{Client, unreachable};
use crate::{
    Credentials,
    error::{ErrorKind, Result, bail, err},
};
use std::{
    cmp::Reverse,
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

/// Longest wait for a connection, in milliseconds; answers may take as long as the command's own deadline.
const CONNECT_MS: u64 = 3_000;
/// Longest deadline that a server accepts, plus time for the answer to arrive, in milliseconds.
const ANSWER_MS: u64 = clockwise_core::limits::MAX_TIMEOUT_MS + 2_000;
/// Once one member has answered, the other servers of the list get this long, so that a hung server does not delay every command.
const GRACE: Duration = Duration::from_millis(300);

/// Connects to a server, or to one of several that are separated by commas.
pub fn connect(server: &str, credentials: &Credentials) -> Result<Client> {
    let client = match server.contains(',') {
        true => choose(server, greet_all(server, credentials))?,
        false => Client::open(server, credentials, Duration::from_millis(CONNECT_MS))?,
    };
    client.wait_up_to(Duration::from_millis(ANSWER_MS))
}

/// A server's cluster, if it has one, and the epoch of its layout.
struct Membership {
    cluster: Option<String>,
    epoch: u64,
}

type Greeting = Result<(Client, Membership)>;

/// Asks with `INFO`, which the roles for keys may use too. A user without that right may have `CW.IDENTIFY`.
fn greet(mut client: Client) -> Greeting {
    let info = match client.text(&["INFO", "clockwise"]) {
        Err(error) if error.reply().is_none() => return Err(error),
        info => info.unwrap_or_default(),
    };
    let field = |name: &str| info.lines().find_map(|line| line.strip_prefix(name));
    let (cluster, epoch) = match (field("cluster_id:"), field("epoch:").and_then(|epoch| epoch.parse().ok()))
    {
        (Some(cluster), Some(epoch)) => ((!cluster.is_empty()).then(|| cluster.to_owned()), epoch),
        _ => client.identify().map(|identified| (identified.cluster, identified.epoch))?,
    };
    Ok((client, Membership { cluster, epoch }))
}

/// Greets all servers of a list concurrently. Returns the answers in the order of the list.
fn greet_all(list: &str, credentials: &Credentials) -> Vec<Greeting> {
    let (send, arrived) = mpsc::channel();
    let mut answers: Vec<(usize, Greeting)> = Vec::new();
    for (at, address) in list.split(',').enumerate() {
        let (send, server, credentials) = (send.clone(), address.to_owned(), credentials.clone());
        let ask = move || {
            let client = Client::open(&server, &credentials, Duration::from_millis(CONNECT_MS));
            // The receiver is gone if the caller has already chosen another server.
            let _ = send.send((at, client.and_then(greet)));
        };
        if let Err(error) = thread::Builder::new().spawn(ask) {
            answers.push((at, Err(unreachable(address, &error))));
        }
    }
    drop(send);
    let mut end: Option<Instant> = None;
    loop {
        let next = match end {
            Some(end) => arrived.recv_timeout(end.saturating_duration_since(Instant::now())).ok(),
            None => arrived.recv().ok(),
        };
        let Some((at, answer)) = next else { break };
        if answer.as_ref().is_ok_and(|(_, server)| server.cluster.is_some()) {
            end.get_or_insert_with(|| Instant::now() + GRACE);
        }
        answers.push((at, answer));
    }
    answers.sort_by_key(|(at, _)| *at);
    answers.into_iter().map(|(_, answer)| answer).collect()
}

/// The first server with the newest layout. Fails if the servers belong to several clusters: which cluster a command
/// changes must not depend on which servers are up.
fn choose(list: &str, answers: Vec<Greeting>) -> Result<Client> {
    let mut members =
        answers.iter().flatten().filter_map(|(client, server)| Some((client, server.cluster.as_ref()?)));
    if let Some((first, one)) = members.next()
        && let Some((second, other)) = members.find(|(_, cluster)| *cluster != one)
    {
        bail!(
            WrongServer,
            "{} belongs to cluster {one} and {} to cluster {other}: give --server the servers of one cluster",
            first.address(),
            second.address()
        );
    }
    let (mut up, mut reasons, mut refusal) = (Vec::new(), Vec::new(), None);
    for answer in answers {
        match answer {
            Ok(server) => up.push(server),
            Err(error) if error.reply().is_some() || error.kind == ErrorKind::Tls => {
                refusal = refusal.or(Some(error))
            }
            Err(error) => reasons.push(error.to_string()),
        }
    }
    let best = up.into_iter().min_by_key(|(_, server)| Reverse(server.epoch));
    let none = || err!(Unavailable, "{list}: none of these servers answers: {}", reasons.join("; "));
    best.map(|(client, _)| client).ok_or_else(|| refusal.unwrap_or_else(none))
}
