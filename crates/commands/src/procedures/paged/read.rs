//! Reads the value of a key. A collection in pages comes with all its items, never as its root.

use super::whole::{ReadProgress, WholeRead};
use crate::{
    Change,
    collection::Root,
    limits::REPLACED_READS,
    procedures::copies::ReadOnCopies,
    runner::{Answer, Event, Failure, Next, Procedure, ReadFor, RunContext},
};
use alloc::boxed::Box;
use bytes::Bytes;
use clockwise_core::{
    changes::{change::Entry, pages::generation_of},
    records::{key, slot::Slot},
};
use clockwise_wire::resp::Args;

#[derive(Debug)]
pub(crate) struct ReadWhole {
    key: Bytes,
    purpose: ReadFor,
    /// The root that the caller has found, and whether a newer sibling hides it.
    found: Option<(Entry, bool)>,
    /// A command that needs only the items which follow its key.
    lookup: Option<Args>,
    /// If the collection is replaced or outgrows this size, the caller wants the key's record instead.
    most_bytes: Option<usize>,
    read: Option<Box<WholeRead>>,
    /// The root with which `read` has begun, if the collection is short.
    short_root: Option<Entry>,
    /// What this read has added to the forecast.
    expected_bytes: usize,
    replaced: usize,
}

impl ReadWhole {
    pub(crate) fn new(key: Bytes, purpose: ReadFor) -> ReadWhole {
        ReadWhole {
            key,
            purpose,
            found: None,
            lookup: None,
            most_bytes: None,
            read: None,
            short_root: None,
            expected_bytes: 0,
            replaced: 0,
        }
    }

    pub(crate) fn hidden(key: &Bytes, root: Entry) -> ReadWhole {
        // A batch on the key itself might seal it (rule R51).
        let unused = key::temporary(Slot::of(key).number(), 0);
        ReadWhole { found: Some((root, true)), ..ReadWhole::new(unused, ReadFor::Transfer) }
    }

    pub(crate) fn of_root(key: Bytes, root: Entry, most_bytes: usize) -> ReadWhole {
        // The root may have come from an owner that is behind.
        ReadWhole {
            found: Some((root, false)),
            most_bytes: Some(most_bytes),
            ..ReadWhole::new(key, ReadFor::Transfer)
        }
    }

    pub(crate) fn only(self, lookup: Args) -> ReadWhole {
        ReadWhole { lookup: Some(lookup), ..self }
    }

    fn begin(&mut self, root: &Entry, is_hidden: bool, cx: &mut RunContext) -> Result<Next, Failure> {
        let (read, change) = match &self.lookup {
            _ if is_hidden => WholeRead::begin_hidden(root),
            Some(args) => WholeRead::begin_lookup(root, args),
            None => WholeRead::begin(root),
        }?;
        self.short_root =
            (!is_hidden && Root::of(root).is_some_and(|it| it.is_short())).then(|| root.clone());
        cx.work_bytes += read.expected_bytes();
        Ok(self.fetch(Box::new(read), change, cx))
    }

    fn fetch(&mut self, read: Box<WholeRead>, change: Change, cx: &mut RunContext) -> Next {
        self.expected_bytes = self.read.insert(read).expected_bytes();
        cx.forecast.whole_bytes += self.expected_bytes;
        cx.work_bytes = cx.work_bytes.max(self.expected_bytes);
        ReadOnCopies::start(&self.key, change, self.short_root.clone(), self.purpose, cx)
    }
}

impl Procedure for ReadWhole {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        cx.forecast.whole_bytes -= core::mem::take(&mut self.expected_bytes);
        let answer = match (event, self.found.take()) {
            (Event::Ready, Some((root, is_hidden))) => return self.begin(&root, is_hidden, cx),
            (Event::Ready, None) => return Ok(Next::read(&self.key, self.purpose)),
            (Event::Ended(_, ending), _) => ending?,
        };
        let Some(mut read) = self.read.take() else {
            if self.most_bytes.is_some() {
                return Ok(Next::Done(answer));
            }
            let is_source = matches!(self.purpose, ReadFor::Write);
            return match if is_source {
                answer.into_source(cx.wall_ms)
            } else {
                answer.into_value(cx.wall_ms)
            }? {
                Some(root) if generation_of(&root).is_some() => self.begin(&root, false, cx),
                value => Ok(Next::Done(Answer::Whole(value, None))),
            };
        };
        match read.on_result(answer.into_result()?)? {
            ReadProgress::Whole { value, root } => Ok(Next::Done(Answer::Whole(Some(value), Some(root)))),
            ReadProgress::Ask(change) if self.most_bytes.is_none_or(|most| read.expected_bytes() <= most) => {
                Ok(self.fetch(read, change, cx))
            }
            _ if self.replaced == REPLACED_READS => Err(Failure::Refused(
                "TRYAGAIN other clients replace the collection faster than it can be read".into(),
            )),
            _ => {
                self.replaced += 1;
                Ok(Next::read(&self.key, self.purpose))
            }
        }
    }

    fn memory_bytes(&self) -> usize {
        self.read.as_ref().map_or(0, |read| read.memory_bytes())
    }
}
