//! A write of one key that is too large for one atomic change, as several smaller changes. Other clients may see the
//! states in between.

use crate::{
    Change, ChangeResult, Group, PagedChange, Weakening,
    args::is,
    command::{
        Handler,
        division::{Division, ListSearch},
    },
    limits::{FIRST_PIECE_ITEMS, PIECE_BYTES, PIECE_ITEMS, SHARD_VALUE_BYTES},
    reply::ok,
    resolve,
    runner::{Answer, Event, Failure, Impact, Next, Procedure, RunContext},
    table::division_of,
};
use alloc::{
    string::{String, ToString},
    vec::Vec,
};
use bytes::Bytes;
use clockwise_core::records::slot::Slot;
use clockwise_wire::{
    decimal,
    resp::{Args, Reply},
};

/// How many items or commands the next piece may have. It adapts to what the proposer accepts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PieceSize {
    items: usize,
    was_too_large: bool,
}

impl PieceSize {
    /// `refused`: so many were too many for one change.
    pub(crate) fn below(refused: usize) -> PieceSize {
        PieceSize { items: (refused / 2).clamp(1, FIRST_PIECE_ITEMS.get()), was_too_large: false }
    }

    pub(crate) fn items(self) -> usize {
        self.items
    }

    /// Grows slowly after a refusal, because each refused piece costs as much as one that is applied.
    pub(crate) fn grow(&mut self) {
        let growth = if self.was_too_large { self.items.div_ceil(16) } else { self.items / 2 + 1 };
        self.items = (self.items + growth).min(PIECE_ITEMS.get());
    }

    /// A piece of `refused` items was too large. Returns whether a smaller one is possible.
    pub(crate) fn shrink(&mut self, refused: usize) -> bool {
        *self = PieceSize { items: (refused / 2).max(1), was_too_large: true };
        refused > 1
    }
}

/// What is left of a command.
#[derive(Debug)]
enum Rest {
    /// Items of `width` arguments each, from argument `next` on. Every piece repeats the arguments before `first`.
    Items { first: usize, next: usize, width: usize, adds_replies: bool },
    /// A pop whose last argument is its count.
    Pop { count: usize, popped: Option<Reply> },
    /// `LREM`.
    Occurrences { count: usize, from_tail: bool },
    /// `LTRIM`: the indices of what is kept.
    Trim { start: i64, stop: i64 },
    /// `ZREMRANGEBYRANK`: the ranks of what is removed.
    Ranks { start: i64, stop: i64 },
    /// `ZREMRANGEBYSCORE` and `ZREMRANGEBYLEX`, which every piece repeats.
    Span,
    /// See [`Division::Repeat`].
    Repeat,
}

/// One command with its progress.
#[derive(Debug)]
pub(crate) struct Pieces {
    key: Bytes,
    args: Args,
    rest: Rest,
    size: PieceSize,
    /// The items of the piece that is under way.
    asked: usize,
    /// The sum of the replies so far.
    total: i64,
    popped_bytes: usize,
    /// False within a transaction in pieces, which has its own.
    has_read_set: bool,
}

impl Pieces {
    /// `None`: the command cannot be divided.
    pub(crate) fn of(key: &Bytes, args: &Args) -> Option<Pieces> {
        let number = |index| args.get(index).and_then(decimal::parse_i64);
        let rest = match division_of(args)? {
            Division::Items { options, width, sums_replies } => {
                let first =
                    2 + args.iter().skip(2).take_while(|word| options.iter().any(|it| is(word, it))).count();
                if !(args.len() - first).is_multiple_of(width) {
                    return None;
                }
                Rest::Items { first, next: first, width, adds_replies: sums_replies }
            }
            Division::Pop { arguments } if args.len() == arguments => {
                Rest::Pop { count: number(arguments - 1)?.try_into().ok()?, popped: None }
            }
            Division::Search(ListSearch::Remove) => {
                let count = number(2)?;
                let most = usize::try_from(count.unsigned_abs()).ok().filter(|most| *most > 0);
                Rest::Occurrences { count: most.unwrap_or(usize::MAX), from_tail: count < 0 }
            }
            Division::Trim => Rest::Trim { start: number(2)?, stop: number(3)? },
            Division::Ranks => Rest::Ranks { start: number(2)?, stop: number(3)? },
            Division::Span => Rest::Span,
            Division::Repeat => Rest::Repeat,
            _ => return None,
        };
        let size = PieceSize::below(match rest {
            Rest::Items { first, width, .. } => (args.len() - first) / width,
            Rest::Pop { count, .. } | Rest::Occurrences { count, .. } => count,
            Rest::Trim { .. } | Rest::Ranks { .. } | Rest::Span | Rest::Repeat => usize::MAX,
        });
        Some(Pieces {
            key: key.clone(),
            args: args.clone(),
            rest,
            size,
            asked: 0,
            total: 0,
            popped_bytes: 0,
            has_read_set: false,
        })
    }

    /// The elements that a pop has removed so far. An error in their place would lose them.
    fn popped(&mut self) -> Option<Reply> {
        if let Rest::Pop { popped, .. } = &mut self.rest { popped.take() } else { None }
    }

    /// The next piece.
    pub(super) fn change(&mut self) -> Change {
        let args = &self.args;
        self.asked = self.size.items();
        let limited = |args| PagedChange::Remove { limit: self.size.items() as u32, args }.into();
        // The proposer keeps a piece short if it knows that it is one. That is not needed for lists, and not possible for `ZMPOP`.
        let is_marked = resolve(args)
            .is_ok_and(|spec| spec.group != Group::List && matches!(spec.handler, Handler::Write(_)));
        let command = |args| if is_marked { limited(args) } else { Change::Command(args) };
        match self.rest {
            Rest::Items { first, next, width, .. } => {
                let (mut piece, mut bytes): (Vec<&[u8]>, _) = (args.iter().take(first).collect(), 0);
                for item in (next..args.len()).step_by(width).take(self.asked) {
                    piece.extend((item..item + width).filter_map(|index| args.get(index)));
                    bytes += piece[piece.len() - width..].iter().map(|arg| arg.len()).sum::<usize>();
                    if bytes >= PIECE_BYTES.get() {
                        break;
                    }
                }
                self.asked = (piece.len() - first) / width;
                command(Args::from_slices(&piece))
            }
            Rest::Pop { count, .. } => {
                self.asked = self.asked.min(count);
                command(with_numbers(args, args.len() - 1, &[self.asked as i64]))
            }
            Rest::Occurrences { count, from_tail } => {
                self.asked = self.asked.min(count);
                Change::Command(with_numbers(args, 2, &[self.asked as i64 * if from_tail { -1 } else { 1 }]))
            }
            Rest::Trim { start, stop } | Rest::Ranks { start, stop } => {
                limited(with_numbers(args, 2, &[start, stop]))
            }
            Rest::Span | Rest::Repeat => limited(args.clone()),
        }
    }

    /// Takes the result of a piece. Returns the reply of the command when it is finished.
    pub(super) fn on_result(&mut self, result: ChangeResult) -> Option<Reply> {
        let bytes = result.value_bytes();
        let reply = match result {
            ChangeResult::TooLarge(_) if self.size.shrink(self.asked) => return None,

            result => result.into_reply(),
        };
        if let Reply::Error(_) = reply {
            return Some(self.popped().unwrap_or(reply));
        }
        self.size.grow();
        self.advance(reply, bytes)
    }

    fn advance(&mut self, reply: Reply, reply_bytes: usize) -> Option<Reply> {
        let number = integer_of(Some(&reply));
        self.total += number;
        let (asked, total) = (self.asked, Reply::Integer(self.total));
        let was_last = (number as usize) < asked;
        match &mut self.rest {
            Rest::Items { next, width, adds_replies, .. } => {
                *next += asked * *width;
                (*next >= self.args.len()).then_some(if *adds_replies { total } else { reply })
            }
            Rest::Pop { count, popped } => {
                let added = append(popped, reply);
                self.popped_bytes += reply_bytes + added * size_of::<Reply>();
                *count -= asked;
                if added < asked || *count == 0 { popped.take() } else { None }
            }
            Rest::Occurrences { count, .. } => {
                *count -= asked;
                (was_last || *count == 0).then_some(total)
            }
            Rest::Trim { start, stop } => {
                let removed = reply.as_elements().unwrap_or_default();
                let (head, tail) = (integer_of(removed.first()), integer_of(removed.get(1)));
                // Each index stays with its element: an end comes closer by what is removed there.
                for index in [start, stop] {
                    *index = if *index < 0 { (*index + tail).min(-1) } else { (*index - head).max(0) };
                }
                (head + tail != asked as i64).then(ok)
            }
            Rest::Ranks { start, stop } => {
                // The lowest ranks of the span are gone. Done if an index has passed its end of the set.
                let is_used_up = *start < 0 && *start + number >= 0 || *stop >= 0 && *stop < number;
                *start += if *start < 0 { number } else { 0 };
                *stop -= if *stop >= 0 { number } else { 0 };
                (was_last || is_used_up).then_some(total)
            }
            Rest::Span => was_last.then_some(total),
            Rest::Repeat => reply.as_elements().is_none().then_some(reply),
        }
    }
}

impl Procedure for Pieces {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        let reply = match event {
            Event::Ready => {
                cx.weaken(Weakening::WriteInPieces)?;
                // Without a worker between them, the pieces of a server that is alone would leave no time for other clients.
                cx.work_bytes += SHARD_VALUE_BYTES + 1;
                cx.retries_overload = true;
                self.has_read_set = cx.read_sets.begin(Slot::of(&self.key), None, &cx.env);
                None
            }
            Event::Ended(_, ending) => match ending.and_then(Answer::into_result) {
                Ok(result) => self.on_result(result).map(Ok),
                Err(failure @ (Failure::Rejected(_) | Failure::Refused(_))) => {
                    Some(self.popped().ok_or(failure))
                }
                Err(failure) => Some(Err(failure)),
            },
        };
        let Some(reply) = reply else {
            return Ok(Next::change(&self.key.clone(), self.change(), Impact::Write));
        };
        if self.has_read_set {
            cx.read_sets.end(Slot::of(&self.key));
        }
        reply.map(Next::reply)
    }

    fn memory_bytes(&self) -> usize {
        self.args.frame_bytes() + self.popped_bytes
    }
}

fn integer_of(reply: Option<&Reply>) -> i64 {
    if let Some(Reply::Integer(number)) = reply { *number } else { 0 }
}

/// The command with these numbers in place of the arguments from `at` on.
fn with_numbers(args: &Args, at: usize, numbers: &[i64]) -> Args {
    let texts: Vec<String> = numbers.iter().map(i64::to_string).collect();
    let mut all: Vec<&[u8]> = args.iter().collect();
    all.splice(at..at + texts.len(), texts.iter().map(String::as_bytes));
    Args::from_slices(&all)
}

/// The elements in the reply of a pop. `LMPOP` and its relatives have them behind the key.
fn elements(reply: &mut Reply) -> Option<&mut Vec<Reply>> {
    let (Reply::Array(all) | Reply::Set(all)) = reply else { return None };
    if matches!(all[..], [Reply::Bulk(_), Reply::Array(_)]) { elements(&mut all[1]) } else { Some(all) }
}

/// Adds the reply of a pop to those before it, and returns how many elements it has.
fn append(all: &mut Option<Reply>, mut piece: Reply) -> usize {
    let added = match &mut piece {
        Reply::Pairs(pairs) => pairs.len(),
        piece => elements(piece).map_or(0, |elements| elements.len()),
    };
    match (all.as_mut(), &mut piece) {
        (None, _) => *all = Some(piece),
        (Some(Reply::Pairs(all)), Reply::Pairs(pairs)) => all.append(pairs),
        (Some(all), piece) => {
            if let Some((all, more)) = elements(all).zip(elements(piece)) {
                all.append(more);
            }
        }
    }
    added
}
