//! What publishers and subscribers have seen, and the rules for it.

use std::collections::BTreeSet;

pub struct Message {
    pub channel: u8,
    pub server: usize,
    /// The process of the publisher.
    pub process: u64,
    /// Steps of the simulation.
    pub sent: u64,
    pub answered: Option<u64>,
    pub count: u32,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum End {
    Gap,
    Unsubscribed,
    Crashed,
}

pub struct Subscription {
    pub server: usize,
    /// `None`: a pattern for all channels.
    pub channel: Option<u8>,
    pub asked: u64,
    pub confirmed: Option<u64>,
    pub end: Option<(u64, End)>,
    pub received: Vec<usize>,
}

impl Subscription {
    pub fn wants(&self, message: &Message) -> bool {
        self.channel.is_none_or(|it| it == message.channel)
    }

    fn is_owed(&self, message: &Message) -> bool {
        self.wants(message) && self.confirmed.is_some_and(|at| at < message.sent)
    }
}

#[derive(Default)]
pub struct History {
    pub messages: Vec<Message>,
    pub subscriptions: Vec<Subscription>,
    /// Messages have only the order of their publisher.
    pub is_sharded: bool,
}

pub fn require(holds: bool, violation: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(violation()) }
}

impl History {
    /// No message comes twice, or before an earlier one of its publisher.
    pub fn check_publishers(&self) -> Result<(), String> {
        for (number, subscription) in self.subscriptions.iter().enumerate() {
            let mut received = subscription.received.clone();
            received.sort_by_key(|id| self.messages[*id].process);
            let is_ascending = |pair: &[usize]| {
                pair[0] < pair[1] || self.messages[pair[0]].process != self.messages[pair[1]].process
            };
            require(received.windows(2).all(is_ascending), || format!("repeat: subscription {number}"))?;
        }
        Ok(())
    }

    /// Subscribers that were told of no gap have every answered message, in one order that agrees with real time.
    pub fn check_open_subscriptions(&self) -> Result<(), String> {
        let open = Vec::from_iter(self.subscriptions.iter().filter(|it| it.end.is_none()));
        for one in &open {
            let received = BTreeSet::from_iter(one.received.iter().copied());
            for (id, message) in
                self.messages.iter().enumerate().filter(|(_, it)| it.answered.is_some() && one.is_owed(it))
            {
                require(received.contains(&id), || {
                    format!("loss: message {id} of server {} at server {}", message.server, one.server)
                })?;
            }
            if self.is_sharded {
                continue;
            }
            let mut latest = 0;
            for message in one.received.iter().map(|id| &self.messages[*id]).filter(|it| one.is_owed(it)) {
                require(message.answered.is_none_or(|at| at >= latest), || {
                    format!("order: server {} against real time", one.server)
                })?;
                latest = latest.max(message.sent);
            }
            for other in &open {
                let is_common = |id: &&usize| {
                    let message = &self.messages[**id];
                    message.answered.is_some() && one.is_owed(message) && other.is_owed(message)
                };
                let agree = one.received.iter().filter(is_common).eq(other.received.iter().filter(is_common));
                require(agree, || format!("order: servers {} and {}", one.server, other.server))?;
            }
        }
        Ok(())
    }

    /// The messages from this step on have counted each subscription that was open all the time, and none that ended before `settled` steps.
    pub fn check_counts(&self, from: u64, settled: u64) -> Result<(), String> {
        for (id, message) in self.messages.iter().enumerate().filter(|(_, it)| it.sent >= from) {
            let Some(answered) = message.answered else { continue };
            let lasts = |it: &Subscription, until: u64| it.end.is_none_or(|(at, _)| at > until);
            let least =
                self.subscriptions.iter().filter(|it| it.is_owed(message) && lasts(it, answered)).count();
            let possible = self.subscriptions.iter().filter(|it| it.wants(message) && it.asked <= answered);
            let most = possible.filter(|it| lasts(it, message.sent.saturating_sub(settled))).count();
            require((least..=most).contains(&(message.count as usize)), || {
                format!("count: message {id} has {}, not {least} to {most}", message.count)
            })?;
        }
        Ok(())
    }

    pub fn gaps(&self) -> usize {
        self.subscriptions.iter().filter(|it| matches!(it.end, Some((_, End::Gap)))).count()
    }
}
