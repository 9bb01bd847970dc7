//! Looks at the peers with every tick of shard 0, and works out where this server is cut off and which masters it names.

use super::{
    announcement::Announcement,
    choice::{MasterChoices, Nominees},
    directory::DirectoryPublisher,
    dismissal::Dismissals,
    exchange::AnnouncementExchange,
    reach::{Availability, Contact, Majority, Outages},
    vacancy::Vacancies,
};
use crate::{
    driver::Driver,
    reports::status::health,
    state::Shared,
    state::cluster::sentinel::{Endpoint, Master, MasterDirectory},
    state::queues::ShardMessage,
};
use clockwise_core::{
    base::ids::MemberNumber, membership::layout_log::LayoutRecord, protocol::message::Fitness,
    records::key::Namespace,
};
use clockwise_policy::Namespaces;
use clockwise_wire::namespace::SHARDED_NAME;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// Time between two reviews of all keyspaces while nothing changes, in milliseconds.
const REVIEW_MS: u64 = 200;
/// How long a server that has become ready waits for the announcements of its peers, in milliseconds. They may have no Sentinel port.
const LISTEN_MS: u64 = 1_500;

/// A keyspace during one review.
struct ReviewedKeyspace<'a> {
    name: Arc<str>,
    namespace: Option<Namespace>,
    majority: Majority<'a>,
    availability: Availability,
    contact: Contact,
}

/// The state of this module.
#[derive(Default)]
pub(crate) struct MasterMonitor {
    unreached: BTreeSet<MemberNumber>,
    /// The unreached members that are known not to run.
    stopped: BTreeSet<MemberNumber>,
    outages: Outages,
    dismissals: Dismissals,
    review_at_ms: u64,
    policy_generation: u64,
    /// `None` without a Sentinel port.
    sentinel: Option<Sentinel>,
}

impl MasterMonitor {
    pub(crate) fn new(shared: &Shared) -> MasterMonitor {
        let own = Announcement::first(&shared.settings, shared.identity.start_state().starts);
        let sentinel = own.map(|own| Sentinel { own, ..Sentinel::default() });
        MasterMonitor { sentinel, ..MasterMonitor::default() }
    }

    /// `has_news`: an announcement or a policy has arrived, or the server stops.
    pub(crate) fn run(&mut self, driver: &mut Driver, has_news: bool) {
        if driver.id != 0 {
            return;
        }
        let Some(core) = driver.core() else { return };
        let (shared, record, now) =
            (Arc::clone(&driver.shared), Arc::clone(core.record()), driver.reading.now);
        let unreached: BTreeSet<_> =
            record.members().into_iter().filter(|member| !core.reaches(*member, now)).collect();
        let stopped = unreached.iter().copied().filter(|member| shared.book.is_stopped(*member)).collect();
        if !has_news
            && unreached == self.unreached
            && stopped == self.stopped
            && now.mono_ms < self.review_at_ms
        {
            return;
        }
        (self.unreached, self.stopped, self.review_at_ms) = (unreached, stopped, now.mono_ms + REVIEW_MS);
        let (generation, policy) = (shared.policy.generation(), shared.policy.current());
        if std::mem::replace(&mut self.policy_generation, generation) != generation {
            self.forget_removed(&policy.namespaces);
        }
        let members: Vec<_> = record.layout().spec().members.iter().map(|member| member.number).collect();
        let watches_namespaces = self.sentinel.is_some() || shared.settings.closes_when_cut_off();
        let namespaces = policy.namespaces.iter().take_while(|_| watches_namespaces);
        let all = namespaces
            .map(|it| (Arc::clone(&it.name), Some(it.namespace)))
            .chain([(SHARDED_NAME.into(), None)]);
        let review = |(name, namespace)| {
            let majority = Majority::of(namespace, &record, &members);
            let has_majority = majority.is_met(|member| !self.unreached.contains(&member));
            let availability = if has_majority {
                Availability::Reached
            } else if majority.is_met(|member| !self.stopped.contains(&member)) {
                Availability::Unknown
            } else {
                Availability::Down
            };
            ReviewedKeyspace {
                name,
                namespace,
                majority,
                availability,
                contact: self.outages.note(namespace, has_majority, now.mono_ms),
            }
        };
        let keyspaces: Vec<_> = all.map(review).collect();
        if let Some(sentinel) = &mut self.sentinel {
            sentinel.own.unreached.clone_from(&self.unreached);
            sentinel.review(&keyspaces, &record, driver);
        }
        report_cut_off(&keyspaces, &shared);
        let is_faulty = shared.health.fitness().fitness > Fitness::Behind && shared.health.is_outranked();
        if self.dismissals.is_due(is_faulty, now.mono_ms) && shared.settings.closes_when_cut_off() {
            dismiss_clients(&keyspaces, &shared);
        }
    }

    fn forget_removed(&mut self, namespaces: &Namespaces) {
        let ids: BTreeSet<u32> = namespaces.iter().map(|entry| entry.namespace.id()).collect();
        self.outages.retain(|namespace| ids.contains(&namespace.id()));
        if let Some(sentinel) = &mut self.sentinel {
            sentinel.choices.retain(|id| id == 0 || ids.contains(&id));
        }
    }
}

fn report_cut_off(keyspaces: &[ReviewedKeyspace<'_>], shared: &Shared) {
    let lost = keyspaces.iter().filter(|it| it.contact == Contact::CutOff);
    let (lost, before): (BTreeSet<_>, _) =
        (lost.map(|it| it.namespace).collect(), shared.sentinel.cut_off.get());
    let (is_new, closes) =
        (!lost.is_subset(&before), !lost.is_empty() && shared.settings.closes_when_cut_off());
    if is_new && closes {
        tracing::warn!(keyspaces = lost.len(), "this server reaches no majority, and sends its clients away");
    }
    shared.sentinel.cut_off.set(Arc::new(lost));
    if closes {
        shared.mailboxes.broadcast(|| ShardMessage::CutOff { is_new });
    }
}

/// The clients of a keyspace stay if the Sentinels have found no better master.
fn dismiss_clients(keyspaces: &[ReviewedKeyspace<'_>], shared: &Shared) {
    let directory = shared.sentinel.directory.get();
    let is_master =
        |name: &str| matches!(directory.masters.get(name), Some(Ok(it)) if it.endpoint.node == shared.node);
    let left = Arc::new(keyspaces.iter().filter(|it| !is_master(&it.name)).map(|it| it.namespace).collect());
    shared.mailboxes.broadcast(|| ShardMessage::Unfit(Arc::clone(&left)));
}

/// The part that runs only with a Sentinel port.
#[derive(Default)]
struct Sentinel {
    own: Announcement,
    exchange: AnnouncementExchange,
    choices: MasterChoices,
    vacancies: Vacancies,
    publisher: DirectoryPublisher,
    /// From when this server names masters, in monotonic milliseconds. Before that it might overrule a choice that it has not heard.
    speaks_from_ms: Option<u64>,
}

impl Sentinel {
    fn review(&mut self, keyspaces: &[ReviewedKeyspace<'_>], record: &LayoutRecord, driver: &mut Driver) {
        let (shared, now_ms) = (&driver.shared, driver.reading.now.mono_ms);
        let Some(me) = record.by_node(shared.node).map(|member| member.number) else { return };
        self.own.takes_clients = !record.leaves(me) && health::takes_clients(shared);
        self.listen(me, record, shared);
        let mut reached = record.members();
        reached.retain(|member| !self.own.unreached.contains(member));
        let known = &self.exchange.known;
        if reached.iter().all(|member| known.get(member).is_some_and(|it| it.takes_clients)) {
            self.speaks_from_ms = Some(0);
        } else if self.own.takes_clients {
            self.speaks_from_ms.get_or_insert(now_ms + LISTEN_MS);
        }
        // Until it names masters, it reports the role `master`.
        self.own.is_replica = shared.settings.sentinel_replica && self.speaks(now_ms);
        // A server without a Sentinel port follows the routing map, and two proposers would preempt each other.
        let masters_propose = reached.iter().all(|member| known.contains_key(member));
        let core = driver.core();
        let fitness = |member| core.and_then(|core| core.fitness_of(member)).unwrap_or_default().fitness;
        let directory = self.directory(keyspaces, record, &fitness, shared, now_ms);
        self.publisher.publish(directory, driver);
        let nominations = self.choices.nominations();
        let namespaces = keyspaces.iter().filter_map(|it| it.namespace);
        let proposers = namespaces.filter_map(|it| Some((it.into(), nominations.get(&it.id())?.member)));
        shared.sentinel.set_proposers(if masters_propose { proposers.collect() } else { Default::default() });
        if let Some((peers, bytes)) =
            self.exchange.due(&self.own, &nominations, driver.messenger().linked_peers(), now_ms)
        {
            driver.messenger().send_from_shard(&peers, bytes);
        }
    }

    fn speaks(&self, now_ms: u64) -> bool {
        self.speaks_from_ms.is_some_and(|from_ms| now_ms >= from_ms)
    }

    fn listen(&mut self, me: MemberNumber, record: &LayoutRecord, shared: &Shared) {
        for (from, bytes) in shared.sentinel.take_received() {
            let Ok((announcement, nominations)) = Announcement::decode(bytes) else {
                tracing::debug!(%from, "an announcement cannot be read");
                continue;
            };
            self.exchange.hear(from, announcement, me);
            nominations.into_iter().for_each(|(id, nomination)| self.choices.adopt(id, nomination));
        }
        self.exchange.hear(me, self.own.clone(), me);
        // A later process may have no Sentinel port, and would never correct the announcement.
        self.exchange.retain(|member, process| {
            member == me || record.member(member).is_some() && process >= shared.identity.starts_met(member)
        });
    }

    fn directory(
        &mut self,
        keyspaces: &[ReviewedKeyspace<'_>],
        record: &LayoutRecord,
        fitness: &dyn Fn(MemberNumber) -> Fitness,
        shared: &Shared,
        now_ms: u64,
    ) -> MasterDirectory {
        let (own, announcements) = (&self.own, &self.exchange.known);
        let topology = if record.layout().has_one_dc() { shared.topology() } else { None };
        let endpoint = |member, announced: &Announcement, port| {
            Some(Endpoint { node: record.member(member)?.node, host: Arc::clone(&announced.host), port })
        };
        let speaks = self.speaks(now_ms);
        let mut master =
            |ReviewedKeyspace { name, namespace, majority, contact, .. }: &ReviewedKeyspace<'_>| {
                if !speaks || *contact != Contact::Steady {
                    return None;
                }
                let usual =
                    namespace.zip(topology.as_ref()).map(|(it, topology)| topology.map.row(it.into()).master);
                // At a plain port without a password, a client that does not log in would silently get the sharded keyspace.
                let needs_port = shared.settings.password.is_none()
                    && announcements.values().any(|it| it.namespace_ports.contains_key(name));
                let pinned = match *namespace {
                    Some(it) if record.next().is_none() => record.layout().pinned_proposer(it.into()),
                    _ => None,
                };
                let nominees = Nominees {
                    own,
                    announcements,
                    majority,
                    fitness,
                    usual,
                    pinned,
                    epoch: record.epoch(),
                    needed_port: needs_port.then_some(name),
                };
                let chosen = self.choices.choose(
                    namespace.map_or(0, Namespace::id),
                    &nominees,
                    shared.sentinel.is_used(),
                    now_ms,
                )?;
                let data_port = |member| {
                    let announced = announcements.get(&member)?;
                    endpoint(
                        member,
                        announced,
                        announced.namespace_ports.get(name).copied().unwrap_or(announced.plain_port),
                    )
                };
                let replicas = nominees.replicas(chosen.member).filter_map(data_port).collect();
                Some(Master { endpoint: data_port(chosen.member)?, term: chosen.term, replicas })
            };
        let sentinels = announcements.iter().filter_map(|(member, it)| {
            Some((endpoint(*member, it, it.sentinel_port)?, !own.unreached.contains(member)))
        });
        self.vacancies.begin_review();
        let mut masters = BTreeMap::new();
        for it in keyspaces {
            let master = master(it).ok_or_else(|| self.vacancies.note(it.namespace, it.availability, now_ms));
            masters.insert(Arc::clone(&it.name), master);
        }
        MasterDirectory::new(masters, sentinels.collect())
    }
}
