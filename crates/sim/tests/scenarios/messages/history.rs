//! What publishers and subscribers have seen, and the rules for it.

use std::collections::{BTreeMap, BTreeSet};

/// A command with messages that no other command has.
#[derive(Default, Debug)]
pub struct Change {
    pub sent_us: u64,
    pub messages: Vec<String>,
    /// A key that nothing else writes.
    pub key: Option<String>,
    pub is_applied: Option<bool>,
}

/// The subscriber of one process. After a gap it subscribes again.
#[derive(Default)]
pub struct Subscriber {
    /// Of the present subscription.
    pub confirmed_us: Option<u64>,
    pub received: Vec<String>,
    pub invalidated: BTreeSet<String>,
    /// When everything was last invalidated.
    pub stale_us: u64,
}

#[derive(Default)]
pub struct History {
    pub changes: Vec<Change>,
    /// By server.
    pub subscribers: BTreeMap<usize, Subscriber>,
    /// The messages that proposers have passed to their buses, each with the server and the time.
    pub decided: BTreeMap<String, (usize, u64)>,
    /// When servers have crashed that were no known sequencers. What they have decided may be lost without a gap (rule R100).
    pub unnoticed_crashes: Vec<(usize, u64)>,
    pub gaps: usize,
}

pub fn require(holds: bool, violation: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(violation()) }
}

impl History {
    fn may_vanish(&self, change: &Change, message: &str) -> bool {
        self.unnoticed_crashes.iter().any(|(crashed, at_us)| match self.decided.get(message) {
            Some((server, decided_us)) => server == crashed && decided_us <= at_us,
            None => change.sent_us <= *at_us,
        })
    }

    /// The changes that were sent during the present subscription, and have taken effect.
    fn owed(&self, to: &Subscriber) -> impl Iterator<Item = &Change> {
        self.changes.iter().filter(|it| it.is_applied == Some(true) && to.confirmed_us < Some(it.sent_us))
    }

    pub fn check(&self) -> Result<(), String> {
        for message in
            self.changes.iter().filter(|it| it.is_applied == Some(false)).flat_map(|it| &it.messages)
        {
            require(!self.decided.contains_key(message), || format!("not applied: {message}"))?;
        }
        for (server, one) in self.subscribers.iter().map(|(at, it)| (at + 1, it)) {
            require(one.confirmed_us.is_some(), || format!("progress: s{server} has no confirmation"))?;
            let received = BTreeSet::from_iter(&one.received);
            for change in self.owed(one) {
                for it in change.messages.iter().filter(|it| !received.contains(it)) {
                    require(self.may_vanish(change, it), || {
                        format!("loss: {it} at s{server}, decided {:?}", self.decided.get(it))
                    })?;
                }
                let is_invalidated = change.key.iter().all(|it| one.invalidated.contains(it));
                require(is_invalidated || one.stale_us > change.sent_us, || {
                    format!("no invalidation: {change:?} at s{server}")
                })?;
            }
            let owed = BTreeSet::from_iter(self.owed(one).flat_map(|it| &it.messages));
            for (at, other) in self.subscribers.iter().filter(|(_, it)| it.confirmed_us <= one.confirmed_us) {
                let theirs = BTreeSet::from_iter(&other.received);
                let is_common =
                    |it: &&String| owed.contains(it) && received.contains(it) && theirs.contains(it);
                let agree = one.received.iter().filter(is_common).eq(other.received.iter().filter(is_common));
                require(agree, || format!("order: s{server} and s{}", at + 1))?;
            }
        }
        Ok(())
    }

    /// With one proposer, messages have the order of their changes.
    pub fn check_order_of(&self, log: &[String]) -> Result<(), String> {
        self.subscribers.iter().try_for_each(|(server, it)| {
            let numbers = it.received.iter().filter_map(|it| it.strip_prefix("change "));
            let places = numbers.filter_map(|number| log.iter().position(|it| it == number));
            require(places.is_sorted(), || format!("order: s{} and the writes", server + 1))
        })
    }
}
