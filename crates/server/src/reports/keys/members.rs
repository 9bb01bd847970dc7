//! Asks the members for their parts of one report, many at a time, and remembers who has failed.

use super::{answer, json, question::Question};
use crate::state::{Shared, connect_to_member};
use clockwise_admin::{client::Client, error::Error, view::Unanswered};
use clockwise_core::{
    base::{ids::MemberNumber, small_map::SmallMap},
    placement::layout::Layout,
};
use serde::de::DeserializeOwned;
use std::{sync::Arc, thread, time::Duration};

/// The most members that a report asks at a time, each on a thread. As many connections are kept for the next round.
const CONNECTIONS: usize = 32;
/// The wait for each step of connecting and logging in.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The reason of a member that has answered `OVERLOADED`.
const BUSY: &str = "is busy with other reports";

/// The connections of one report. A member that has failed once is not asked again.
pub(super) struct MemberClients<'a> {
    pub(super) shared: &'a Shared,
    /// The layout at the beginning of the report.
    pub(super) layout: Arc<Layout>,
    clients: SmallMap<MemberNumber, Client>,
    /// Each member that has failed, with the rest of a sentence that says why.
    failed: SmallMap<MemberNumber, String>,
}

impl<'a> MemberClients<'a> {
    pub(super) fn new(shared: &'a Shared, layout: Arc<Layout>) -> MemberClients<'a> {
        let peers = shared.health.peers();
        let down = peers.iter().filter(|peer| !peer.answers && layout.member(peer.member).is_some());
        let failed = down.map(|peer| (peer.member, "is down".to_owned())).collect();
        MemberClients { shared, layout, clients: SmallMap::new(), failed }
    }

    pub(super) fn has_failed(&self, member: MemberNumber) -> bool {
        self.failed.contains_key(&member)
    }

    /// Whether the member has failed only because it makes as many reports as it may.
    pub(super) fn is_busy(&self, member: MemberNumber) -> bool {
        self.failed.get(&member).is_some_and(|why| why == BUSY)
    }

    /// Takes the busy members out of [`Self::unanswered`].
    pub(super) fn forget_busy(&mut self) {
        self.failed.retain(|_, why| why != BUSY);
    }

    /// Whether this server has got a new layout since the beginning of the report.
    pub(super) fn has_new_layout(&self) -> bool {
        self.shared.layout().is_some_and(|layout| layout.epoch() != self.layout.epoch())
    }

    /// Asks each member its question. Returns the answers that have come within `timeout`.
    pub(super) fn ask<T: DeserializeOwned + Send>(
        &mut self,
        mut questions: Vec<(MemberNumber, Question)>,
        timeout: Duration,
    ) -> SmallMap<MemberNumber, T> {
        let mut answers = SmallMap::new();
        while !questions.is_empty() {
            let some = questions.split_off(questions.len().saturating_sub(CONNECTIONS));
            answers.extend(self.ask_together(some, timeout));
        }
        answers
    }

    fn ask_together<T: DeserializeOwned + Send>(
        &mut self,
        questions: Vec<(MemberNumber, Question)>,
        timeout: Duration,
    ) -> SmallMap<MemberNumber, T> {
        let (shared, layout) = (self.shared, &*self.layout);
        let mut answers = SmallMap::new();
        thread::scope(|scope| {
            let begin = |(member, question): (MemberNumber, Question)| {
                let client = self.clients.remove(&member);
                let ask = move || ask_one::<T>(shared, layout, (member, client), question, timeout);
                (member, thread::Builder::new().name("keys".to_owned()).spawn_scoped(scope, ask))
            };
            let threads: Vec<_> = questions.into_iter().map(begin).collect();
            for (member, thread) in threads {
                let result = match thread {
                    Ok(thread) => thread.join().expect("a question ends without a panic"),
                    Err(error) => Err(format!("was not asked: {error}")),
                };
                match result {
                    Ok((answer, client)) => {
                        answers.insert(member, answer);
                        if self.clients.len() < CONNECTIONS
                            && let Some(client) = client
                        {
                            self.clients.insert(member, client);
                        }
                    }
                    Err(why) => drop(self.failed.insert(member, why)),
                }
            }
        });
        answers
    }

    pub(super) fn unanswered(&self) -> Unanswered {
        Unanswered {
            unanswered: self.failed.keys().map(ToString::to_string).collect(),
            warnings: self.failed.iter().map(|(member, why)| format!("{member} {why}")).collect(),
        }
    }
}

/// Returns the answer with the connection, if there is one. This server needs none.
fn ask_one<T: DeserializeOwned>(
    shared: &Shared,
    layout: &Layout,
    (number, client): (MemberNumber, Option<Client>),
    mut question: Question,
    timeout: Duration,
) -> Result<(T, Option<Client>), String> {
    let member = layout.member(number).expect("only members are asked");
    question.node = member.node.to_string();
    if member.node == shared.node {
        let answer =
            answer(shared, layout, &question, None).map_err(|why| format!("did not answer: {why}"))?;
        return Ok((serde_json::from_str(&answer).expect("a server reads its own answers"), None));
    }
    let connect = || {
        connect_to_member(shared, &shared.addresses_of(member).cluster, CONNECT_TIMEOUT)?.wait_up_to(timeout)
    };
    let mut client = client.map_or_else(connect, Ok).map_err(|error| reason(&error))?;
    let answer = client.json(&[b"CW.KEYS", b"LOCAL", json(&question).as_bytes()]);
    Ok((answer.map_err(|error| reason(&error))?, Some(client)))
}

fn reason(error: &Error) -> String {
    match error.reply() {
        Some(reply) if reply.starts_with("OVERLOADED") => BUSY.to_owned(),
        None if error.message.starts_with("not asked") => format!("was {error}"),
        _ => format!("did not answer: {error}"),
    }
}
