//! The hottest keys of the cluster: the sum of the samples of all members.

use super::{
    members::MemberClients,
    placed,
    question::{KeyFilter, Question},
    ranking::{Rank, Ranking},
};
use crate::{
    state::Shared,
    telemetry::hot_keys::{SAMPLE_ONE_IN, SampleCounts, WINDOW_MS},
};
use clockwise_admin::view::{HotKeyView, HotKeysView, KeyName};
use clockwise_commands::KeyQuery;
use clockwise_core::records::key::Database;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, time::Duration};

/// A member answers from memory.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Members list this many keys beyond the limit: a key may be hot in the sum although no member has it near the top.
const SPARE_KEYS: usize = 100;
/// One sample may be a single request, and says nothing about a rate.
const LEAST_SAMPLES: f64 = 2.0;

/// The samples of one member within the window.
#[derive(Serialize, Deserialize)]
pub(super) struct LocalSamples {
    /// The samples of all keys.
    all: f64,
    /// The hottest keys, each with its samples of reads and of writes.
    keys: Vec<(KeyName, f64, f64)>,
}

/// The rank of the key with this index among the candidates.
fn rank(counts: SampleCounts, index: u64) -> Rank {
    // Positive floats have the order of their bits.
    (!(counts.reads + counts.writes).to_bits(), index)
}

pub(super) fn local(shared: &Shared, limit: usize, filter: &KeyFilter) -> LocalSamples {
    let (keys, all) = shared.hot_keys.samples(shared.clock.read().now.mono_ms, filter.namespace);
    let mut ranking = Ranking::new(limit);
    for (index, (key, counts)) in (0..).zip(keys) {
        if let Some((database, name)) = filter.client_key(&key).filter(|(_, name)| filter.allows(name)) {
            let entry = || (KeyName::new(database.number(), name), counts.reads, counts.writes);
            ranking.offer(rank(counts, index), name.len(), entry);
        }
    }
    LocalSamples { all, keys: ranking.into_entries().map(|(_, entry)| entry).collect() }
}

pub(super) fn report(
    query: &KeyQuery,
    mut question: Question,
    mut members: MemberClients<'_>,
    namespaces_left_out: Vec<String>,
) -> HotKeysView {
    question.limit += SPARE_KEYS;
    let numbers = members.layout.spec().members.iter().map(|member| member.number);
    let questions = numbers.filter(|member| !members.has_failed(*member)).map(|it| (it, question.clone()));
    let questions = questions.collect();
    let (mut sums, mut all) = (BTreeMap::<_, SampleCounts>::new(), 0.0);
    for answer in members.ask::<LocalSamples>(questions, TIMEOUT).into_values() {
        all += answer.all;
        for (name, reads, writes) in answer.keys {
            let Some(database) = Database::new(name.db) else { continue };
            let sum = sums.entry((database, name.bytes())).or_default();
            *sum = SampleCounts { reads: sum.reads + reads, writes: sum.writes + writes };
        }
    }
    let mut ranking = Ranking::new(query.limit);
    for (index, ((database, name), counts)) in (0..).zip(sums) {
        let samples = counts.reads + counts.writes;
        if samples >= LEAST_SAMPLES {
            ranking.offer(rank(counts, index), name.len(), || HotKeyView {
                key: placed(&members.layout, database.within(query.namespace), &name),
                requests_per_second: per_second(samples),
                reads_per_second: per_second(counts.reads),
                writes_per_second: per_second(counts.writes),
                share: (samples / all.max(samples) * 10_000.0).round() / 10_000.0,
                samples: samples.round() as u64,
            });
        }
    }
    HotKeysView {
        keys: ranking.into_entries().map(|(_, key)| key).collect(),
        requests_per_second: per_second(all),
        sample_one_in: SAMPLE_ONE_IN,
        window_ms: WINDOW_MS,
        unanswered: members.unanswered(),
        namespaces_left_out,
    }
}

/// The rate of requests that samples stand for, to one decimal place.
fn per_second(samples: f64) -> f64 {
    (samples * f64::from(SAMPLE_ONE_IN) * 10_000.0 / WINDOW_MS as f64).round() / 10.0
}
