//! Orders on keys of several slots. A transaction draws a ticket under `WATCH`, stores the order and pushes it to an inbox, which other
//! clients `RENAME` away. No ticket is drawn twice, and each order ends in one list, with its data.

use super::{
    answer::{Said, said},
    roaming::{Roaming, words},
};
use clockwise_wire::resp::Reply;
use std::collections::{BTreeMap, BTreeSet};

const INBOX: &str = "orders:inbox";
const TICKET: &str = "orders:ticket";

/// What a client saw.
#[derive(Clone, Debug)]
pub enum OrderEvent {
    /// With the ticket if that was confirmed, and the result of the push.
    Ordered {
        name: String,
        ticket: Option<u64>,
        push: Said,
    },
    Renamed {
        to: String,
        result: Said,
    },
}

/// For each list, its orders with whether their data exists.
type Lists = BTreeMap<String, Vec<(String, bool)>>;

fn text(reply: &Reply) -> String {
    String::from_utf8_lossy(reply.as_bytes().map_or(&[], |bytes| bytes)).into_owned()
}

/// Makes an order, or renames the inbox.
pub fn act(client: &mut Roaming) -> Option<OrderEvent> {
    let name = format!("orders:{}", client.rng.u64(..));
    if client.rng.u8(..4) == 0 {
        let command = if client.rng.bool() { "RENAME" } else { "RENAMENX" };
        let result = match client.call(words(&format!("{command} {INBOX} {name}"))) {
            Said::Wrong(what) if what.starts_with("ERR no such key") => Said::No(what),
            result => result,
        };
        return Some(OrderEvent::Renamed { to: name, result });
    }
    let Said::Done(read) = client.read(&[words(&format!("WATCH {TICKET}")), words(&format!("GET {TICKET}"))])
    else {
        return None;
    };
    let ticket = text(read.as_elements()?.last()?).parse().unwrap_or(0) + 1;
    let lines =
        format!("MULTI; RPUSH {INBOX} {name}; HSET {name} ticket {ticket}; SET {TICKET} {ticket}; EXEC");
    let (exec, commands) = (words("EXEC"), lines.split("; ").map(words).collect::<Vec<_>>());
    let (ticket, push) = match client.read(&commands) {
        Said::Done(replies) => match replies.as_elements()?.last()?.as_elements() {
            Some([push, ..]) => (Some(ticket), said(&exec, push.clone())),
            _ => (None, Said::No("another client has the ticket".to_owned())),
        },
        failure => (None, failure),
    };
    Some(OrderEvent::Ordered { name, ticket, push })
}

/// Reads all lists after the faults.
pub fn last_lists(client: &mut Roaming, events: &[OrderEvent]) -> Result<Lists, String> {
    let mut read_all = |commands: Vec<Vec<String>>| -> Result<Vec<Reply>, String> {
        let mut replies = Vec::new();
        for some in commands.chunks(500) {
            replies.extend_from_slice(
                client.insist(|client| client.read(some))?.as_elements().unwrap_or_default(),
            );
        }
        Ok(replies)
    };
    let renamed = events
        .iter()
        .filter_map(|event| if let OrderEvent::Renamed { to, .. } = event { Some(&to[..]) } else { None });
    let keys: Vec<&str> = renamed.chain([INBOX]).collect();
    let lists = read_all(keys.iter().map(|key| words(&format!("LRANGE {key} 0 -1"))).collect())?;
    let names = |list: &Reply| list.as_elements().unwrap_or_default().iter().map(text).collect::<Vec<_>>();
    let mut found =
        read_all(lists.iter().flat_map(names).map(|name| words(&format!("EXISTS {name}"))).collect())?
            .into_iter();
    let mut with_data = |name| (name, found.next() == Some(Reply::Integer(1)));
    Ok(keys
        .into_iter()
        .zip(&lists)
        .map(|(key, list)| (key.to_owned(), names(list).into_iter().map(&mut with_data).collect()))
        .collect())
}

/// How many operations there were of each kind. All but the last kind are successes.
pub fn tally(events: &[OrderEvent]) -> [(&'static str, usize); 3] {
    let count = |is: fn(&&OrderEvent) -> bool| events.iter().filter(is).count();
    [
        ("orders", count(|event| matches!(event, OrderEvent::Ordered { push: Said::Done(_), .. }))),
        ("renames", count(|event| matches!(event, OrderEvent::Renamed { result: Said::Done(_), .. }))),
        (
            "unknown renames",
            count(|event| matches!(event, OrderEvent::Renamed { result: Said::Perhaps | Said::Nothing, .. })),
        ),
    ]
}

/// The violations in the events of all clients.
pub fn check(events: &[OrderEvent], lists: &Lists) -> Vec<String> {
    let (mut found, mut copies, mut tickets) = (Vec::new(), BTreeMap::new(), BTreeSet::new());
    for (name, has_data) in lists.values().flatten() {
        *copies.entry(name).or_insert(0) += 1;
        found.extend((!has_data).then(|| format!("{name} was pushed without its data")));
    }
    for event in events {
        let (result, effects) = match event {
            OrderEvent::Ordered { name, ticket, push } => {
                found.extend(
                    ticket.filter(|it| !tickets.insert(*it)).map(|it| format!("ticket {it} was drawn twice")),
                );
                (push, copies.get(name).copied().unwrap_or(0))
            }
            OrderEvent::Renamed { to, result } => (result, lists[to].len().min(1)),
        };
        if !matches!(
            (result, effects),
            (Said::Done(_), 1) | (Said::No(_), 0) | (Said::Perhaps | Said::Nothing, 0 | 1)
        ) {
            found.push(format!("{event:?} has taken effect {effects} times"));
        }
    }
    found
}

#[test]
fn lost_doubled_and_unfinished_orders_are_found() {
    let order =
        OrderEvent::Ordered { name: "a".into(), ticket: Some(1), push: Said::Done(Reply::Integer(1)) };
    let violations = |orders: usize, copies: &[bool]| {
        let list = copies.iter().map(|has_data| ("a".to_owned(), *has_data)).collect();
        check(&vec![order.clone(); orders], &[(INBOX.to_owned(), list)].into()).len()
    };
    assert_eq!(violations(1, &[true]), 0);
    assert_eq!(
        [violations(1, &[]), violations(1, &[true, true]), violations(1, &[false]), violations(2, &[true])],
        [1; 4]
    );
}
