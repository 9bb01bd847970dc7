//! A shard's part in reports about keys: it samples requests, and passes pages of its slots to the thread of a report.
//!
//! The shard does not look into a page. Records are decoded and names are matched on the report's thread.

use super::Driver;
use crate::state::queues::copy_reads::{CopyRead, CopyState, SlotFacts, StoredPart};
use crate::{state::Shared, telemetry::hot_keys::Sampler};
use bytes::Bytes;
use clockwise_admin::verify::protocol::Unreadable;
use clockwise_commands::{Call, Command, KeyFlag, resolve};
use clockwise_core::{
    limits::{KEY_BYTES, SCRUB_BYTES, SCRUB_RECORDS},
    records::key::{self, Database, StoredKey},
    records::storage::{
        Found, JobId, LoadError, Loaded, Lookup, Page, PageEnd, PageKind, PageLimit, Storage,
    },
    records::{slot::Slot, version::SlotMeta},
};
use clockwise_wire::resp::Args;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::mpsc::Sender,
};

const PAGE: PageLimit = PageLimit { records: SCRUB_RECORDS.real, bytes: SCRUB_BYTES.real };

/// The pages that are being read for reports. Each report has only a few.
#[derive(Default)]
pub(super) struct ReportPages(BTreeMap<JobId, (Slot, Sender<Page>)>);

impl ReportPages {
    /// Passes a page to its report. Returns the result of a job that was for something else.
    #[inline]
    pub(super) fn deliver(&mut self, loaded: Loaded) -> Option<Loaded> {
        if self.0.is_empty() {
            return Some(loaded);
        }
        let Some((slot, reply)) = self.0.remove(&loaded.job()) else { return Some(loaded) };
        // The report may have given up.
        let _ = reply.send(match loaded {
            Loaded::Page(page) => page,
            Loaded::Record(record) => page_of_lookup(slot, record.result),
        });
        None
    }

    fn read(&mut self, store: &mut impl Storage, slot: Slot, part: StoredPart, reply: Sender<Page>) {
        let lookup = match part {
            StoredPart::Page { after, limit } => {
                Lookup::Job(store.page_for(PageKind::Shared, slot, after, limit))
            }
            StoredPart::Key(key) => store.get(slot, &key),
        };
        match lookup {
            Lookup::Job(job) => _ = self.0.insert(job, (slot, reply)),
            Lookup::Hit(found) => _ = reply.send(page_of_lookup(slot, Ok(Some(found)))),
            Lookup::Miss(_) => _ = reply.send(page_of_lookup(slot, Ok(None))),
        }
    }
}

fn page_of_lookup(slot: Slot, found: Result<Option<Found>, LoadError>) -> Page {
    let records = found.iter().flatten().map(|found| (Bytes::new(), found.record.clone())).collect();
    Page { job: JobId(0), slot, records, result: found.map(|_| PageEnd::Done) }
}

/// Samples the keys of a shard's commands.
pub(crate) struct KeySampler(Sampler);

impl KeySampler {
    pub(super) fn new(shard: u16, shared: &Shared) -> KeySampler {
        // Any seed will do.
        KeySampler(shared.hot_keys.sampler(shard, getrandom::u64().unwrap_or(1)))
    }

    pub(super) fn forget_old(&mut self, now_ms: u64) {
        self.0.forget_old(now_ms);
    }

    /// Counts a command for the hot keys. Requests would not do: one request may carry a whole pipeline, and may be repeated.
    #[inline(always)]
    pub(crate) fn count_call(&mut self, call: &Call, args: &Args, database: Database, now_ms: u64) {
        if self.0.is_due() {
            self.sample_call(call, args, database, now_ms);
        }
    }

    /// The same for a command that bypasses the parser.
    #[inline(always)]
    pub(crate) fn count(&mut self, stored_key: &[u8], is_write: bool, now_ms: u64) {
        if self.0.is_due() {
            self.sample(stored_key, is_write, now_ms);
        }
    }

    #[cold]
    fn sample_call(&mut self, call: &Call, args: &Args, database: Database, now_ms: u64) {
        self.0.skip();
        let args = match &call.command {
            Command::Explain { .. } => return,
            // It may name another database.
            Command::Dump { key, .. } => return self.sample(key, false, now_ms),
            _ if args.get(0).is_some_and(|name| name.eq_ignore_ascii_case(b"cw.once")) => &args.tail(2),
            _ => args,
        };
        let Ok(spec) = resolve(args) else { return };
        // A script gets its metric only when it starts.
        let may_write = call.metric().is_write() || matches!(call.command, Command::Eval(_));
        for index in spec.key_indices(args, 0) {
            let Some(name) = args.get(index).filter(|name| name.len() <= KEY_BYTES) else { continue };
            let is_write = may_write && !spec.flags_of_key(args, index).contains(&KeyFlag::Ro);
            self.sample(&key::stored(database, Bytes::copy_from_slice(name)), is_write, now_ms);
        }
    }

    #[cold]
    fn sample(&mut self, key: &[u8], is_write: bool, now_ms: u64) {
        match StoredKey::parse(key) {
            StoredKey::Internal => self.0.skip(),
            StoredKey::Client(..) => self.0.sample(key, is_write, now_ms),
        }
    }
}

impl Driver {
    /// Answers the thread of a report, or begins to read a page for that thread.
    pub(crate) fn on_copy_read(&mut self, read: CopyRead) {
        if self.stopping {
            return;
        }
        let (Some(core), Some(me)) = (&self.core, self.me()) else { return };
        let Some(mut incomplete) = core.incomplete_slots() else { return };
        let owns = |slot: Slot| core.layout().owners(slot).contains(&me);
        match read {
            CopyRead::States { slots, database, reply } => {
                let (incomplete, store): (BTreeSet<Slot>, _) = (incomplete.collect(), &self.store);
                let state = |slot| match () {
                    () if !owns(slot) || incomplete.contains(&slot) => CopyState::Lacking,
                    // Without sums, the number of live keys may be wrong too.
                    () if store.tree_depth(slot).is_none() => CopyState::MayHaveKeys,
                    () if store.hidden(slot).has_keys(store.live(slot), database) => CopyState::MayHaveKeys,
                    () => CopyState::Empty,
                };
                // The report may have given up.
                let _ = reply.send(slots.into_iter().map(|slot| (slot, state(slot))).collect());
            }
            CopyRead::Page { slot, after, reply } => {
                // A page shows the slot as it is now, so a later change of the layout does no harm.
                let is_readable = owns(slot) && !incomplete.any(|other| other == slot);
                drop(incomplete);
                if is_readable {
                    let part = StoredPart::Page { after, limit: PAGE };
                    self.report_pages.read(&mut self.store, slot, part, reply);
                    self.flush.schedule();
                }
            }
            CopyRead::Stored { slot, part, facts, reply } => {
                let known = match self.store.slot_meta(slot).map_or(Ok(SlotMeta::default()), SlotMeta::decode)
                {
                    _ if !owns(slot) => Err(Unreadable::NotOwner),
                    _ if incomplete.any(|other| other == slot) => Err(Unreadable::Incomplete),
                    Ok(meta) => Ok(SlotFacts { live: self.store.live(slot), watermark: meta.watermark }),
                    Err(_) => Err(Unreadable::Damaged),
                };
                drop(incomplete);
                if facts.send(known).is_ok() && known.is_ok() {
                    self.report_pages.read(&mut self.store, slot, part, reply);
                    self.flush.schedule();
                }
            }
        }
    }
}
