//! Reads all items of a collection in pages, as they were at one moment, while other clients change it.
//!
//! Each answer has the present root and the pages that have changed since the root before. The rest of the answer is for pages
//! that the reader still lacks. The read ends when no page of its newest root is missing.

use crate::{
    Change, ChangeResult, Fault, PagedChange,
    args::answer,
    change::{ChangeRefusal, WANTED_PAGES},
    collection::{Root, Snapshot},
    limits::{FETCH_BYTES, FETCH_ROUNDS, SPARE_FETCHES, WHOLE_BYTES},
};
use alloc::{format, string::String};
use bytes::Bytes;
use clockwise_core::changes::change::Entry;
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};

/// The read of one whole collection. The caller sends each change as a read-modify-write of the collection's key. The
/// changes write nothing, so they may be sent again.
#[derive(Debug)]
pub struct WholeRead {
    snapshot: Snapshot,
    /// The most pages to ask for.
    wanted: usize,
    fetches_left: usize,
    /// The root, if a newer sibling hides it.
    hidden: Option<Entry>,
    /// The largest collection that the reader takes.
    most_bytes: usize,
}

/// What follows from an answer to a [`WholeRead`].
#[derive(Debug)]
pub enum ReadProgress {
    /// Send this change next.
    Ask(Change),
    /// The key has another value, or none. Read the key again.
    Replaced,
    /// Finished.
    Whole {
        /// The collection as one value, with its expiry.
        value: Entry,
        /// What the key held at that moment.
        root: Entry,
    },
}

impl WholeRead {
    /// Begins with the value that a read of the key has found, which must be a root. Returns the first change.
    pub fn begin(root: &Entry) -> Result<(WholeRead, Change), WireError> {
        WholeRead::up_to(Snapshot::new(Root::of(root).ok_or_else(damaged)?), None, WHOLE_BYTES)
    }

    /// The same for a command that looks up only the arguments after its key.
    pub(super) fn begin_lookup(root: &Entry, args: &Args) -> Result<(WholeRead, Change), WireError> {
        WholeRead::up_to(
            Snapshot::of_names(Root::of(root).ok_or_else(damaged)?, args.iter().skip(2)),
            None,
            WHOLE_BYTES,
        )
    }

    /// The same for a root that a newer sibling hides. No command changes its pages, and the sweep keeps them.
    pub(super) fn begin_hidden(root: &Entry) -> Result<(WholeRead, Change), WireError> {
        WholeRead::up_to(Snapshot::new(Root::of(root).ok_or_else(damaged)?), Some(root.clone()), WHOLE_BYTES)
    }

    /// The same for a client, which uses its own memory and takes any size. It sends each change as a [`fetch_command`](crate::fetch_command).
    pub fn begin_in_client(root: &Entry) -> Result<(WholeRead, Change), WireError> {
        WholeRead::up_to(Snapshot::new(Root::of(root).ok_or_else(damaged)?), None, usize::MAX)
    }

    fn up_to(
        snapshot: Snapshot,
        hidden: Option<Entry>,
        most_bytes: usize,
    ) -> Result<(WholeRead, Change), WireError> {
        check_size(&snapshot, most_bytes)?;
        let root = snapshot.root();
        let wanted =
            (FETCH_BYTES.get() * root.pages() / root.stored_bytes().max(1)).clamp(1, WANTED_PAGES.get());
        let fetches_left = SPARE_FETCHES + FETCH_ROUNDS * root.pages() / wanted;
        let read = WholeRead { snapshot, wanted, fetches_left, hidden, most_bytes };
        let change = read.ask().ok_or_else(damaged)?;
        Ok((read, change))
    }

    /// About how large the value is, in bytes.
    pub fn expected_bytes(&self) -> usize {
        self.snapshot.expected_bytes()
    }

    /// The memory of the pages so far.
    pub fn memory_bytes(&self) -> usize {
        self.snapshot.memory_bytes()
    }

    /// `None`: no page is missing.
    fn ask(&self) -> Option<Change> {
        let (root, wanted) = (self.snapshot.root(), self.snapshot.missing(self.wanted));
        let (generation, known_changes) = (root.generation(), root.changes());
        (!wanted.is_empty()).then(|| match &self.hidden {
            Some(root) => PagedChange::FetchHidden { root: root.bytes.clone(), wanted }.into(),
            None => {
                PagedChange::Fetch { generation, known_changes, wanted, tree: self.snapshot.tree() }.into()
            }
        })
    }

    /// Takes the result of the last change. The last call takes time in proportion to the size of the collection.
    pub fn on_result(&mut self, result: ChangeResult) -> Result<ReadProgress, WireError> {
        let root = match result {
            ChangeResult::Reply(Reply::Null) => return Ok(ReadProgress::Replaced),
            _ if self.hidden.is_some() && ChangeRefusal::of(&result) == Some(ChangeRefusal::Damaged) => {
                return Err(WireError::answer(
                    "TRYAGAIN a collection behind a newer sibling was replaced while it was read, or has lost a page",
                ));
            }
            ChangeResult::Reply(Reply::Error(text)) => {
                return Err(answer(String::from_utf8_lossy(&text).into()));
            }
            // The proposer's own copies of too many pages are outdated.
            ChangeResult::TooLarge(_) => {
                self.wanted = self.wanted.div_ceil(2);
                None
            }
            result => Some(self.add(&result.into_reply())?),
        };
        self.fetches_left = self.fetches_left.saturating_sub(1);
        match (self.ask(), root) {
            (None, Some(root)) => {
                let empty = Snapshot::new(self.snapshot.root().clone());
                let whole = core::mem::replace(&mut self.snapshot, empty).into_collection(self.most_bytes)?;
                Ok(ReadProgress::Whole { value: whole.into_entry(root.expires_ms), root })
            }
            (Some(change), _) if self.fetches_left > 0 && self.memory_bytes() / 2 <= self.most_bytes => {
                Ok(ReadProgress::Ask(change))
            }
            _ => Err(WireError::answer(
                "TRYAGAIN other clients change the collection faster than it can be read as a whole",
            )),
        }
    }

    /// Takes the root and the pages of an answer, and returns the root.
    fn add(&mut self, answer: &Reply) -> Result<Entry, WireError> {
        let Some([Reply::Bulk(bytes), expiry, pages @ ..]) = answer.as_elements() else {
            return Err(damaged());
        };
        let expires_ms = if let Reply::Integer(ms) = expiry { Some(ms.cast_unsigned()) } else { None };
        let root = Entry::new(bytes.clone(), expires_ms, true);
        self.snapshot.set_root(Root::of(&root).ok_or_else(damaged)?);
        check_size(&self.snapshot, self.most_bytes)?;
        for page in pages.chunks(2) {
            let [Reply::Integer(number), Reply::Bulk(page)] = page else { return Err(damaged()) };
            // A copy, so that one page does not keep a whole answer with outdated pages in memory.
            self.snapshot.add(number.cast_unsigned(), Bytes::copy_from_slice(page));
        }
        Ok(self.hidden.clone().unwrap_or(root))
    }
}

fn damaged() -> WireError {
    WireError::answer(Fault::Damaged.text())
}

fn check_size(snapshot: &Snapshot, most_bytes: usize) -> Result<(), WireError> {
    if snapshot.expected_bytes() <= most_bytes {
        return Ok(());
    }
    let (name, most) = (snapshot.root().kind().name(), most_bytes >> 20);
    Err(answer(format!(
        "TOOLARGE the {name} has more than {most} MiB, the limit for a command on a whole collection: read it in parts"
    )))
}
