//! Asks the owners of slots in parallel. Each answer that is missing is noted, so that the result cannot be "equal".

use super::protocol::{CopyAnswer, CopyQuestion, Unreadable};
use crate::{
    client::Client,
    error::{Error, ErrorKind, Result, ensure},
    members::Members,
    reply_error::ReplyError,
};
use clockwise_core::{base::ids::MemberNumber, records::slot::Slot};
use serde::de::DeserializeOwned;
use std::{
    collections::{BTreeMap, BTreeSet},
    thread,
    time::{Duration, Instant},
};

/// Longer than a server works on a question.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Follows a comparison.
pub trait VerifyObserver: Sync {
    /// More keys of clients were compared. `share` is the work done and an estimate of the whole.
    fn compared(&self, keys: u64, share: (u64, u64));
    /// The busiest server of a round has read this many bytes. The observer sleeps here to keep a pace.
    fn read(&self, bytes: u64);
    /// What the comparison waits for, or `None` when it goes on.
    fn waits(&self, obstacle: Option<String>);
}

/// What the owners that could be read have, by member number.
pub(super) type ByOwner<T> = Vec<(MemberNumber, T)>;

/// The owners under the layout with which the comparison has begun.
pub(super) struct OwnerClients<'a> {
    members: &'a Members,
    observer: &'a dyn VerifyObserver,
    patience: Duration,
    clients: BTreeMap<MemberNumber, Client>,
    /// These members are not asked again.
    failed: BTreeMap<MemberNumber, Error>,
    unreadable: BTreeMap<(MemberNumber, Unreadable), BTreeSet<Slot>>,
    has_newer_layout: bool,
}

impl<'a> OwnerClients<'a> {
    pub(super) fn new(members: &'a Members, observer: &'a dyn VerifyObserver, patience: Duration) -> Self {
        let (clients, failed, unreadable) = Default::default();
        OwnerClients { members, observer, patience, clients, failed, unreadable, has_newer_layout: false }
    }

    /// Sends each owner one question with the items of its slots. Returns the answers for each item.
    pub(super) fn ask<I: Clone, T: DeserializeOwned + Send>(
        &mut self,
        items: &[(Slot, I)],
        question: impl Fn(Vec<I>) -> CopyQuestion,
    ) -> Vec<ByOwner<T>> {
        let mut places = BTreeMap::<MemberNumber, Vec<usize>>::new();
        for (at, (slot, _)) in items.iter().enumerate() {
            for owner in self.members.record.layout().owners(*slot) {
                places.entry(*owner).or_default().push(at);
            }
        }
        places.retain(|member, _| !self.failed.contains_key(member));
        let clients: Vec<_> = places.keys().map(|member| self.clients.remove(member)).collect();
        let answers: Vec<Result<(Client, CopyAnswer<T>)>> = thread::scope(|scope| {
            let (this, mut threads) = (&*self, Vec::new());
            for ((member, places), client) in places.iter().zip(clients) {
                let question = question(places.iter().map(|at| items[*at].1.clone()).collect());
                threads.push(scope.spawn(move || this.ask_one(*member, client, &question, places.len())));
            }
            threads.into_iter().map(|thread| thread.join().expect("asking does not panic")).collect()
        });
        self.observer.waits(None);
        let mut copies: Vec<ByOwner<T>> = items.iter().map(|_| Vec::new()).collect();
        for ((member, places), answer) in places.into_iter().zip(answers) {
            let (client, answer) = match answer {
                Ok(answered) => answered,
                Err(error) => {
                    self.failed.insert(member, error);
                    continue;
                }
            };
            self.clients.insert(member, client);
            self.has_newer_layout |= answer.epoch > self.members.record.epoch().0;
            for (at, result) in places.into_iter().zip(answer.results) {
                match result {
                    Ok(copy) => copies[at].push((member, copy)),
                    Err(why) => _ = self.unreadable.entry((member, why)).or_default().insert(items[at].0),
                }
            }
        }
        copies
    }

    fn ask_one<T: DeserializeOwned>(
        &self,
        member: MemberNumber,
        mut client: Option<Client>,
        question: &CopyQuestion,
        items: usize,
    ) -> Result<(Client, CopyAnswer<T>)> {
        let question = serde_json::to_vec(question).expect("strings and numbers are JSON");
        let mut attempt = || -> Result<(Client, CopyAnswer<T>)> {
            let mut client = match client.take() {
                Some(client) => client,
                None => self.members.connect(member)?.0.wait_up_to(ANSWER_TIMEOUT)?,
            };
            let answer: CopyAnswer<T> = client.json(&[b"CW.VERIFY", &question])?;
            ensure!(answer.results.len() == items, Incompatible, "its answer does not fit the question");
            ensure!(answer.epoch >= self.members.record.epoch().0, Unavailable, "it has an older layout");
            Ok((client, answer))
        };
        let mut first_failure = None;
        loop {
            let error = match attempt() {
                Err(error) if may_pass(&error) => error,
                result => return result,
            };
            if first_failure.get_or_insert_with(Instant::now).elapsed() >= self.patience {
                return Err(error);
            }
            self.observer.waits(Some(format!("{member}: {error}")));
            thread::sleep(RETRY_PAUSE);
        }
    }

    /// A sentence for each reason why some copies were not read.
    pub(super) fn gaps(&self) -> Vec<String> {
        let mut gaps = Vec::from_iter(self.failed.iter().map(|(member, error)| format!("{member}: {error}")));
        for ((member, why), slots) in &self.unreadable {
            let why = match why {
                Unreadable::NotOwner => "no longer owns",
                Unreadable::Incomplete => "is rebuilding",
                Unreadable::Damaged => "has damaged data in",
            };
            let first = slots.first().expect("an entry has a slot").number();
            gaps.push(match slots.len() {
                1 => format!("{member} {why} slot {first}"),
                count => format!("{member} {why} {count} slots, such as {first}"),
            });
        }
        if self.has_newer_layout || self.members.record.next().is_some() {
            gaps.push("the new owners of a layout change: verify again when it has ended".to_owned());
        }
        gaps
    }
}

fn may_pass(error: &Error) -> bool {
    error.kind == ErrorKind::Unavailable
        || matches!(error.decoded(), Some(ReplyError::Transient | ReplyError::Overloaded | ReplyError::Other))
}
