//! The requests of `XREAD` and `XREADGROUP`: all of a read that does not wait, or one turn of a read that does (rule R66).
//!
//! The streams of one slot are read in one change. A *peek* goes first where the read must not write yet, or must learn what `$` is.

use super::copies::ReadOnCopies;
use crate::{
    Change, ChangeResult, Pop,
    compound::stream_read::StreamRead,
    limits::STREAM_REPLY_BYTES,
    runner::{Answer, Ending, Event, Failure, Impact, Next, Procedure, Query, ReadFor, RunContext},
    stream_form::StreamId,
};
use alloc::{
    collections::{BTreeMap, VecDeque},
    string::ToString,
    vec,
    vec::Vec,
};
use bytes::Bytes;
use clockwise_core::{base::small_sort::SmallSort, protocol::request::Rejected, records::slot::Slot};
use clockwise_wire::resp::Reply;

/// The key of a request, and the indices of its sources.
type SourcePart = (Bytes, Vec<usize>);

/// Ends with the reply. A turn that finds nothing ends instead with an array of the ids after which it has looked.
#[derive(Debug)]
pub(super) struct StreamTurn {
    read: StreamRead,
    /// The proposers must wake this server.
    may_wait: bool,
    /// The stored key of each source.
    awaited: Vec<Bytes>,
    /// The requests that are left. The first is under way.
    peeks: VecDeque<SourcePart>,
    reads: VecDeque<SourcePart>,
    /// Whether the reads follow the peeks.
    is_due: bool,
    found: Vec<(Reply, Reply)>,
    found_bytes: usize,
}

impl StreamTurn {
    /// `turn`: the index of the key at which a client that may wait has its turn.
    pub(super) fn new(pop: &Pop, read: &StreamRead, turn: Option<usize>) -> StreamTurn {
        let stored: BTreeMap<&Bytes, &Bytes> = pop.names.iter().zip(&pop.keys).collect();
        let mut parts = BTreeMap::<_, SourcePart>::new();
        for (index, source) in read.sources.iter().enumerate() {
            let key = stored[&source.name];
            parts.entry(Slot::of(key)).or_insert_with(|| (key.clone(), Vec::new())).1.push(index);
        }
        let (mut peeks, mut reads, in_group) = (VecDeque::new(), VecDeque::new(), read.group.is_some());
        if read.is_waiting
            && let Some(woken) = turn
        {
            let key = &pop.keys[woken];
            let (_, all) = parts.remove(&Slot::of(key)).expect("each key has a source");
            if in_group {
                peeks.push_back((key.clone(), all.clone()));
            }
            reads.push_back((key.clone(), all));
        } else {
            reads.extend(parts.into_values());
            reads.make_contiguous().small_sort_by_key(|(_, sources)| sources[0]);
            if turn.is_some() && read.lacks_ids() || in_group && reads.len() > 1 {
                peeks.clone_from(&reads);
            }
        }
        // The first read of a consumer creates it, even if it gets nothing.
        let is_due = peeks.is_empty() || in_group && !read.is_waiting;
        StreamTurn {
            read: read.clone(),
            may_wait: turn.is_some(),
            awaited: read.sources.iter().map(|it| stored[&it.name].clone()).collect(),
            peeks,
            reads,
            is_due,
            found: Vec::new(),
            found_bytes: 0,
        }
    }

    /// Whether the first request that is left may write.
    fn writes(&self) -> bool {
        self.peeks.is_empty() && self.read.group.is_some()
    }

    fn take(&mut self, ending: Ending) -> Result<(), Failure> {
        let result = ending?.into_success()?;
        let Some((_, part)) = self.peeks.pop_front() else {
            self.reads.pop_front();
            self.found_bytes += result.value_bytes();
            match result.into_reply() {
                Reply::Streams(streams) => self.found.extend(streams),
                Reply::NullArray => {}
                _ => return Err(Failure::mismatch()),
            }
            return Ok(());
        };
        let reply = result.into_reply();
        let Some([ids @ .., has_entries]) = reply.as_elements() else { return Err(Failure::mismatch()) };
        self.is_due |= *has_entries == Reply::Integer(1);
        self.read.resolve(part, ids);
        Ok(())
    }

    fn fail(&mut self, failure: Failure) -> Result<Next, Failure> {
        match failure {
            _ if self.writes() && failure.may_be_applied() => Err(failure),
            // An error in their place would hide entries that are delivered.
            _ if self.writes() && !self.found.is_empty() => Ok(self.finish()),
            Failure::Unknown { required, acked } => {
                Ok(Next::Undone(Err(Failure::Rejected(Rejected::ReadTimeout { required, acked }))))
            }
            Failure::Refused(text) => Ok(Next::Undone(Ok(Answer::Result(ChangeResult::error(text))))),
            _ => Ok(Next::Undone(Err(failure))),
        }
    }

    fn finish(&mut self) -> Next {
        if !self.found.is_empty() {
            // The streams of several slots come in the order of the command.
            let (mut found, mut ordered) = (core::mem::take(&mut self.found), Vec::new());
            for source in &self.read.sources {
                let own = found
                    .iter()
                    .position(|(name, _)| matches!(name, Reply::Bulk(name) if *name == source.name));
                ordered.extend(own.map(|at| found.remove(at)));
            }
            return Next::reply(Reply::Streams(ordered));
        }
        let text = |id: StreamId| Reply::Bulk(id.to_string().into());
        let ids = self.read.sources.iter().map(|source| source.after.map_or(Reply::Null, text));
        Next::reply(if self.may_wait { Reply::Array(ids.collect()) } else { Reply::NullArray })
    }
}

impl Procedure for StreamTurn {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        if let Event::Ended(_, ending) = event
            && let Err(failure) = self.take(ending)
        {
            return self.fail(failure);
        }
        let (key, part, change) = match (self.peeks.front(), self.reads.front()) {
            (Some((key, part)), _) => (key, part, Change::PeekStreams(self.read.args_for(part))),
            (_, Some((key, part))) if self.is_due && self.found_bytes < STREAM_REPLY_BYTES.get() => {
                (key, part, Change::Command(self.read.args_for(part)))
            }
            _ => return Ok(self.finish()),
        };
        let mut keys = vec![key.clone()];
        keys.extend(part.iter().map(|at| &self.awaited[*at]).filter(|other| *other != key).cloned());
        Ok(match (self.may_wait, self.writes()) {
            (true, false) if self.read.group.is_none() => ReadOnCopies::awaiting(keys, change, cx),
            (false, false) if self.read.group.is_none() => {
                ReadOnCopies::start(key, change, None, ReadFor::Client, cx)
            }
            (true, true) => Next::Ask(Query::Await(keys, change, Impact::Write)),
            (true, false) => Next::Ask(Query::Await(keys, change, Impact::Read)),
            (false, true) => Next::change(key, change, Impact::Write),
            (false, false) => Next::change(key, change, Impact::Unseen),
        })
    }

    fn memory_bytes(&self) -> usize {
        self.found_bytes
    }
}
