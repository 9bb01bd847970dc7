//! Runs a comparison in rounds. A round reads pages, or looks again at keys that have differed.

use super::{
    owners::{ByOwner, OwnerClients, VerifyObserver},
    pages::SlotCursors,
    protocol::{CopyQuestion, HashedPage, HashedRecord, LOOKUPS, PAGE_RECORDS, PAGES, QUESTION_RECORDS},
    report::{Difference, Verification},
    suspects::Suspects,
};
use crate::{
    client::connect,
    error::{Result, err},
    members::Members,
    view::NamespaceView,
};
use clockwise_core::{base::ids::MemberNumber, placement::layout::Layout, records::slot::Slot};
use std::{
    collections::{BTreeMap, BTreeSet},
    thread,
    time::{Duration, Instant},
};

/// A server should read at most this much in a round, ...
const ROUND_BYTES: u64 = 32 << 20;
/// ... and a second's worth of the pace in no fewer rounds than these.
const ROUNDS_PER_SECOND: u64 = 4;

/// What is compared, and how.
#[derive(Clone, Debug)]
pub struct VerifyOptions {
    /// Only this namespace.
    pub namespace: Option<String>,
    /// Without a namespace: only these slots. None means all.
    pub slots: Vec<Slot>,
    /// The pace that the observer keeps, or 0. It limits the size of a round.
    pub bytes_per_second: u64,
    /// A difference counts when it has lasted this long.
    pub settle_ms: u64,
    /// How long a server that fails is asked again.
    pub patience: Duration,
    /// The comparison stops at this many differences.
    pub limit: usize,
}

/// Compares what the owners store. An owner that cannot be read is no error, but makes the result incomplete.
pub fn verify(
    mut members: Members,
    options: &VerifyOptions,
    observer: &dyn VerifyObserver,
) -> Result<Verification> {
    let namespaces: Vec<NamespaceView> =
        connect(&members.entry, &members.credentials)?.json(&[b"CW.NAMESPACE", b"LIST"])?;
    let (mut only, mut slots) = (None, BTreeSet::from_iter(options.slots.iter().copied()));
    if let Some(name) = &options.namespace {
        let unknown = || err!(NotFound, "there is no namespace {name}: see `clockwise namespace list`");
        let namespace = namespaces.iter().find(|it| it.name == *name).ok_or_else(unknown)?;
        (only, slots) = (Some(namespace), [Slot::new(namespace.slot).ok_or_else(unknown)?].into());
    } else if slots.is_empty() {
        slots.extend(Slot::all());
    }
    members.refresh();
    let rounds = Rounds {
        options,
        observer,
        layout: members.record.layout(),
        namespaces: &namespaces,
        only,
        owners: OwnerClients::new(&members, observer, options.patience),
        cursors: SlotCursors::new(&slots),
        suspects: Suspects::new(options.settle_ms),
        differences: Vec::new(),
        began: Instant::now(),
        pages: 1,
        lookups: 1,
    };
    Ok(rounds.run())
}

struct Rounds<'a> {
    options: &'a VerifyOptions,
    observer: &'a dyn VerifyObserver,
    layout: &'a Layout,
    namespaces: &'a [NamespaceView],
    only: Option<&'a NamespaceView>,
    owners: OwnerClients<'a>,
    cursors: SlotCursors,
    suspects: Suspects,
    differences: Vec<Difference>,
    began: Instant,
    /// The most pages, and the most keys, of the next question.
    pages: usize,
    lookups: usize,
}

impl Rounds<'_> {
    fn run(mut self) -> Verification {
        while self.differences.len() < self.options.limit {
            match self.suspects.next_due_ms().map(|due_ms| due_ms.saturating_sub(self.now_ms())) {
                Some(0) => self.look_again(),
                _ if !self.cursors.is_finished() && !self.suspects.is_full() => self.read_pages(),
                Some(wait_ms) => {
                    self.observer.waits(Some(format!("keys that may yet settle: {}", self.suspects.len())));
                    thread::sleep(Duration::from_millis(wait_ms));
                }
                None => break,
            }
        }
        let mut not_compared = self.owners.gaps();
        if !self.cursors.is_finished() || self.suspects.len() > 0 {
            not_compared.push(format!("the rest, because --limit {} was reached", self.options.limit));
        }
        self.differences.sort_by_key(|difference| difference.slot);
        Verification {
            equal: not_compared.is_empty() && self.differences.is_empty(),
            complete: not_compared.is_empty(),
            copies: self.layout.owners(Slot::FIRST).len(),
            keys: self.cursors.keys(),
            settled: self.suspects.settled(),
            differences: self.differences,
            not_compared,
        }
    }

    fn now_ms(&self) -> u64 {
        self.began.elapsed().as_millis() as u64
    }

    fn read_pages(&mut self) {
        let requests = self.cursors.take(self.pages, self.layout);
        // The last few slots are large ones. Longer pages save them round trips.
        let records = (QUESTION_RECORDS / PAGES * (self.pages / requests.len()).max(1)).min(PAGE_RECORDS);
        let (namespace, keys_before) = (self.only.map(|it| it.id), self.cursors.keys());
        let answers = self.owners.ask(&requests, |pages| CopyQuestion::Scan { pages, records, namespace });
        for (request, copies) in requests.into_iter().zip(&answers) {
            self.cursors.compare(request, copies).into_iter().for_each(|key| self.suspects.add(key));
        }
        self.observer.compared(self.cursors.keys() - keys_before, self.cursors.share());
        self.pages = self.keep_pace(self.pages, &answers, |page: &HashedPage| page.bytes).min(PAGES);
    }

    fn look_again(&mut self) {
        let (asked_ms, room) = (self.now_ms(), self.options.limit - self.differences.len());
        let due = self.suspects.take_due(self.lookups.min(room), asked_ms);
        let keys: Vec<_> = due.iter().map(|it| (Slot::of(&it.key.0), it.key.clone())).collect();
        let answers = self.owners.ask(&keys, CopyQuestion::LookUp);
        let times_ms = (asked_ms, self.now_ms());
        for (suspect, copies) in due.into_iter().zip(&answers) {
            let Some(key) = self.suspects.judge(suspect, copies, times_ms) else { continue };
            let difference = Difference::new(&key, copies, self.namespaces);
            // A page does not name its keyspace, so the servers could not leave out those of other keys.
            let is_chosen = self.only.is_none_or(|it| difference.namespace.as_ref() == Some(&it.name));
            if is_chosen || difference.internal {
                self.differences.push(difference);
            }
        }
        self.lookups = self.keep_pace(self.lookups, &answers, |it: &HashedRecord| it.bytes).min(LOOKUPS);
    }

    /// Counts what a round of up to `items` has read, and returns the size of the next such round.
    fn keep_pace<T>(&self, items: usize, answers: &[ByOwner<T>], bytes_of: fn(&T) -> u64) -> usize {
        let mut read = BTreeMap::<MemberNumber, u64>::new();
        answers.iter().flatten().for_each(|(member, it)| *read.entry(*member).or_default() += bytes_of(it));
        let bytes = read.into_values().max().unwrap_or(0);
        self.observer.read(bytes);
        let wanted_bytes = match self.options.bytes_per_second {
            0 => ROUND_BYTES,
            pace => ROUND_BYTES.min(pace.div_ceil(ROUNDS_PER_SECOND)),
        };
        (items as u64 * wanted_bytes / bytes.max(1)).clamp(1, 2 * items as u64) as usize
    }
}
