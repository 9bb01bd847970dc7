//! The use of namespaces, as the shards publish it once a second.

use super::{fullness::Fullness, namespace_clients::ClientTotals};
use crate::system::sync::Mutex;
use clockwise_admin::view::NamespaceUsage;
use clockwise_core::{
    base::{ids::MemberNumber, small_map::SmallMap},
    local::eviction::Eviction,
    records::key::Namespace,
};
use clockwise_policy::{NamespaceEntry, Namespaces};
use std::collections::VecDeque;

/// The mean rates cover this many reviews.
const RATE_REVIEWS: usize = 5;

/// What this server knows of the use of each namespace.
#[derive(Debug, Default)]
pub(crate) struct UsageBoard(Mutex<SmallMap<Namespace, UsageRow>>);

#[derive(Debug, Default)]
struct UsageRow {
    usage: NamespaceUsage,
    proposer: Option<MemberNumber>,
    /// The time, the CPU time, the errors and the commands at the last reviews, oldest first.
    reviews: VecDeque<(u64, u64, u64, u64)>,
    fullness: Fullness,
}

impl UsageRow {
    fn measure_rates(&mut self, totals: ClientTotals, before_ms: u64, now_ms: u64) {
        let UsageRow { usage, reviews, .. } = self;
        let passed_ms = (now_ms - before_ms).max(1);
        usage.commands_per_s =
            (totals.commands.saturating_sub(usage.commands) * 1_000 + passed_ms / 2) / passed_ms;
        (usage.commands, usage.errors) = (totals.commands, totals.errors);
        if reviews.is_empty() {
            reviews.push_back((before_ms, 0, 0, 0));
        }
        let (since_ms, cpu_us, errors, commands) = reviews[0];
        let per_s = |count: u64| count as f64 * 1e3 / (now_ms - since_ms).max(1) as f64;
        usage.cpu_cores = per_s(usage.cpu_us - cpu_us).round() / 1e6;
        usage.errors_per_s = (per_s(usage.errors.saturating_sub(errors)) * 10.0).round() / 10.0;
        usage.mean_commands_per_s = (per_s(usage.commands.saturating_sub(commands)) * 10.0).round() / 10.0;
        super::recent::push(reviews, (now_ms, usage.cpu_us, usage.errors, usage.commands), RATE_REVIEWS);
    }
}

impl UsageBoard {
    /// The namespaces of which this server has keys or has seen work, with their names and limits.
    pub(crate) fn of_server(&self, namespaces: &Namespaces) -> Vec<NamespaceUsage> {
        let named = |(namespace, row): (&Namespace, &UsageRow)| {
            if row.usage == NamespaceUsage::default() {
                return None;
            }
            let entry = namespaces.find(*namespace)?;
            Some(NamespaceUsage {
                name: entry.name.to_string(),
                slot: namespace.slot_number(),
                max_bytes: entry.max_bytes,
                evicts_any_key: matches!(entry.eviction, Eviction::All | Eviction::AllBy(_)),
                full: row.usage.full && entry.max_bytes.is_some(),
                ..row.usage.clone()
            })
        };
        self.0.lock().iter().filter_map(named).collect()
    }

    /// The numbers of a namespace.
    pub(crate) fn of(&self, namespace: Namespace) -> NamespaceUsage {
        self.0.lock().get(&namespace).map(|row| row.usage.clone()).unwrap_or_default()
    }

    pub(crate) fn update(&self, namespace: Namespace, change: impl FnOnce(&mut NamespaceUsage)) {
        change(&mut self.0.lock().entry(namespace).or_default().usage);
    }

    pub(crate) fn add_cpu(&self, namespace: Namespace, cpu_ns: u64) {
        self.update(namespace, |usage| usage.cpu_us += cpu_ns / 1_000);
    }

    pub(crate) fn proposer(&self, namespace: Namespace) -> Option<MemberNumber> {
        self.0.lock().get(&namespace)?.proposer
    }

    pub(crate) fn set_proposer(&self, namespace: Namespace, proposer: Option<MemberNumber>) {
        self.0.lock().entry(namespace).or_default().proposer = proposer;
    }

    /// Computes the rates since the review at `before_ms`. Returns whether the namespace is full, if that has changed.
    pub(crate) fn review(
        &self,
        entry: &NamespaceEntry,
        totals: ClientTotals,
        before_ms: u64,
        now_ms: u64,
    ) -> Option<bool> {
        let mut all = self.0.lock();
        let row = all.entry(entry.namespace).or_default();
        row.measure_rates(totals, before_ms, now_ms);
        let limit = entry.max_bytes.map(|bytes| (bytes, entry.eviction));
        let is_full = row.fullness.judge(row.usage.bytes, limit, totals.refusals, now_ms);
        (std::mem::replace(&mut row.usage.full, is_full) != is_full).then_some(is_full)
    }

    pub(crate) fn keep_only(&self, namespaces: &Namespaces) {
        self.0.lock().retain(|namespace, _| namespaces.find(*namespace).is_some());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_counts_for_five_seconds() {
        let mut row = UsageRow::default();
        row.usage.cpu_us = 500_000;
        let rates = [1, 2, 3, 4, 5, 6].map(|second| {
            row.measure_rates(
                ClientTotals { commands: 70, errors: 10, refusals: 0 },
                (second - 1) * 1_000,
                second * 1_000,
            );
            (
                row.usage.commands_per_s,
                row.usage.mean_commands_per_s,
                row.usage.cpu_cores,
                row.usage.errors_per_s,
            )
        });
        assert_eq!(
            [rates[0], rates[4], rates[5]],
            [(70, 70.0, 0.5, 10.0), (0, 14.0, 0.1, 2.0), (0, 0.0, 0.0, 0.0)]
        );
    }
}
