//! A read of one key that may hold a collection in pages. The reply comes from the root, else from some pages, else from all items.

use crate::{
    ChangeResult, Draft, Fault, KeyRead, PagedChange, SlotDraft,
    collection::Root,
    command::division::Division,
    limits::{ChangeLimits, OPTIONAL_WHOLE_BYTES, SCATTERED_PICKS, SCATTERED_READS},
    procedures::copies::ReadOnCopies,
    procedures::paged::{LongSearch, ReadWhole},
    runner::{Answer, Event, Failure, Next, Procedure, ReadFor, RunContext},
    slot_draft::ChangeScope,
    table::division_of,
};
use alloc::boxed::Box;
use bytes::Bytes;
use clockwise_core::changes::change::{Conditions, Entry, NoKeys, View};
use clockwise_wire::{decimal, resp::Reply};
use core::fmt::Debug;

#[derive(Debug)]
pub(super) struct KeyReading {
    key: Bytes,
    read: KeyRead,
    division: Option<Division>,
    /// What a first request of the caller has found.
    found: Option<Entry>,
    has_searched: bool,
}

impl KeyReading {
    pub(super) fn new(key: Bytes, read: KeyRead, found: Option<Entry>) -> KeyReading {
        KeyReading { key, division: division_of(&read.args), read, found, has_searched: false }
    }

    fn on_value(&mut self, value: Option<Entry>, age_ms: u64, cx: &mut RunContext) -> Next {
        let root = value.as_ref().and_then(Root::of);
        let found = value.clone().filter(|_| root.is_some());
        let mut slot = SlotDraft::new(&self.key, &NoKeys, Conditions::at(cx.wall_ms));
        slot.scope = ChangeScope::Read;
        let draft = Draft::new(value, cx.wall_ms).with_seed(cx.random()).with_age_ms(age_ms);
        let reply = self.read.reply(&if root.is_some() { draft.in_slot(&slot, &self.key) } else { draft });
        let (Some(fault), Some(root)) = (slot.fault(), root) else { return Next::reply(reply) };
        if fault == Fault::TooLarge
            || self.is_scattered(&root)
            || self.read.args.frame_bytes() > ChangeLimits::SMALL.change_bytes / 2
        {
            return self.read_whole();
        }
        let change = PagedChange::Read { seed: cx.random(), args: self.read.args.clone() }.into();
        // A backup or an export needs a majority.
        let is_transfer = matches!(self.division, Some(Division::ByClient));
        ReadOnCopies::start(
            &self.key,
            change,
            found,
            if is_transfer { ReadFor::Transfer } else { ReadFor::Client },
            cx,
        )
    }

    /// Whether the read needs only the items that follow its key, and these are few enough to be sorted on a shard.
    fn is_lookup(&self) -> bool {
        matches!(self.division, Some(Division::Lookup))
            && self.read.args.len() <= ChangeLimits::SMALL.slice_items
    }

    /// Whether the read needs many items that are each in another page. That would take the proposer too long.
    fn is_scattered(&self, root: &Root) -> bool {
        let args = &self.read.args;
        let picks = args.get(2).and_then(decimal::parse_i64).map_or(0, i64::unsigned_abs);
        let needs_many = match self.division {
            Some(Division::Picks) => {
                picks > SCATTERED_PICKS.get() as u64 && root.item_bytes() <= OPTIONAL_WHOLE_BYTES.get()
            }
            _ => self.is_lookup() && root.stale_names() == 0 && args.len() > 2 + SCATTERED_READS.get(),
        };
        needs_many && root.pages() > SCATTERED_READS.get()
    }

    fn read_whole(&self) -> Next {
        let whole = ReadWhole::new(self.key.clone(), ReadFor::Client);
        Next::run(if self.is_lookup() { whole.only(self.read.args.clone()) } else { whole })
    }
}

impl Procedure for KeyReading {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        let Event::Ended(_, ending) = event else {
            return Ok(match self.found.take() {
                Some(root) => self.on_value(Some(root), 0, cx),
                None => Next::read(&self.key, ReadFor::Client),
            });
        };
        Ok(match ending? {
            Answer::Record(record) => {
                let version = record.plain(cx.wall_ms);
                let age_ms = version.map_or(0, |version| cx.wall_ms.saturating_sub(version.time.wall_ms()));
                self.on_value(record.value(cx.wall_ms), age_ms, cx)
            }
            Answer::Whole(value, _) => self.on_value(value, 0, cx),
            Answer::Result(ChangeResult::TooLarge(echo))
                if !matches!(self.division, Some(Division::ByClient)) =>
            {
                match LongSearch::of_echo(&self.key, &echo.change) {
                    Some(search) if !core::mem::replace(&mut self.has_searched, true) => Next::run(search),
                    _ => self.read_whole(),
                }
            }
            answer => Next::Done(answer),
        })
    }
}

impl KeyRead {
    /// The reply for a root, from copies of its pages that may be stale. `None`: `pages` lacks one in the version that its parent names.
    pub fn reply_from_copies(&self, key: &Bytes, root: Draft<'_>, pages: &dyn View) -> Option<Reply> {
        if self.args.len() > SCATTERED_READS.get()
            || matches!(division_of(&self.args), Some(Division::ByClient))
        {
            return None;
        }
        let mut slot = SlotDraft::new(key, pages, Conditions::at(root.wall_ms()));
        slot.scope = ChangeScope::Read;
        let reply = self.reply(&root.in_slot(&slot, key));
        slot.fault().is_none().then_some(reply)
    }
}

/// Makes the reply of a command that needs a whole value. It may run on any thread.
pub trait WholeReply: Debug + Send {
    /// `value`: a string, or a collection with all its items. `None`: the key does not exist any more.
    fn reply(&self, value: Option<Entry>) -> Reply;
}

/// A whole read whose reply the caller makes.
#[derive(Debug)]
pub(super) struct WholeReading {
    pub(super) read: Option<ReadWhole>,
    pub(super) reply: Box<dyn WholeReply>,
}

impl Procedure for WholeReading {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        Ok(match event {
            Event::Ready => Next::run(self.read.take().expect("a procedure begins once")),
            Event::Ended(_, ending) => Next::reply(self.reply.reply(ending?.into_value(cx.wall_ms)?)),
        })
    }
}
