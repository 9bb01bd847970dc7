//! Asks for the pages of one key, and chooses their sizes. Redis limits a page by its items, and does not tell their sizes beforehand.

use super::super::server::{RedisServer, lacks_command};
use crate::{Error, error::strange_reply, foreign::code_of, skipped::SkipReason};
use clockwise_wire::resp::Reply;

const PAGE_BYTES: u64 = 1024 * 1024;
const PAGE_ITEMS: u64 = 1_000;
/// In a list or stream, many large items may follow small ones. A page leaves room for items of this size, ...
const FEARED_ITEM_BYTES: u64 = 1024 * 1024;
/// ... but may always have so many small ones.
const FEW_ITEMS: u64 = 4;
/// The bytes of the protocol around a string, at most.
pub(in super::super) const FRAME_BYTES: u64 = 16;

/// Why a read in pages gives no value.
pub(in super::super) enum Unread {
    /// The key is gone, or has another type.
    Replaced,
    /// The source lacks a command, the user lacks a right, or a stream is gone.
    Refused,
    Skipped(SkipReason),
    Failed(Error),
}

impl From<Error> for Unread {
    fn from(error: Error) -> Unread {
        match code_of(&error) {
            "WRONGTYPE" | "NOGROUP" => Unread::Replaced,
            _ if lacks_command(&error) => Unread::Refused,
            _ => Unread::Failed(error),
        }
    }
}

pub(super) struct Pager<'a> {
    pub(super) server: &'a mut RedisServer,
    pub(super) name: &'a [u8],
    /// The items that the last page was to have.
    count: u64,
    /// The largest item of the last page.
    item_bytes: u64,
}

impl<'a> Pager<'a> {
    pub(super) fn new(server: &'a mut RedisServer, name: &'a [u8]) -> Pager<'a> {
        Pager { server, name, count: 0, item_bytes: 0 }
    }

    pub(super) fn page_bytes(&mut self) -> Result<u64, Unread> {
        Ok(self.server.headroom()?.reply_bytes().min(PAGE_BYTES).min(self.server.burst_bytes()))
    }

    /// The items of the next page of a scan, whose order spreads large items evenly. Pages begin with one item, and double at most.
    pub(super) fn next_count(&mut self) -> Result<u64, Unread> {
        let fitting = self.page_bytes()? / self.item_bytes.max(1);
        self.count = fitting.min(2 * self.count).clamp(1, PAGE_ITEMS);
        Ok(self.count)
    }

    /// The same for a list or stream.
    pub(super) fn next_count_in_order(&mut self) -> Result<u64, Unread> {
        let safe = self.server.headroom()?.free_bytes() / 2 / FEARED_ITEM_BYTES;
        Ok(self.next_count()?.min(safe.max(FEW_ITEMS)))
    }

    /// Notes the sizes in a page whose items have `width` elements each.
    pub(super) fn note(&mut self, elements: &[Reply], width: usize) {
        self.item_bytes = elements.chunks(width).map(bytes_of).max().unwrap_or(self.item_bytes);
    }

    /// Runs the words of `command` with the key and further arguments.
    pub(super) fn call(&mut self, command: &str, arguments: &[&[u8]]) -> Result<Reply, Unread> {
        let words = command.split(' ').map(str::as_bytes).chain([self.name]).chain(arguments.iter().copied());
        Ok(self.server.call(&Vec::from_iter(words))?)
    }

    /// The same for a command that answers an array.
    pub(super) fn array(&mut self, command: &str, arguments: &[&[u8]]) -> Result<Vec<Reply>, Unread> {
        match self.call(command, arguments)? {
            Reply::Array(elements) => Ok(elements),
            _ => Err(self.strange(command)),
        }
    }

    pub(super) fn strange(&self, command: &str) -> Unread {
        Unread::Failed(strange_reply(self.server.client.address(), command))
    }
}

fn bytes_of(elements: &[Reply]) -> u64 {
    let content = |it: &Reply| it.as_elements().map_or(it.as_bytes().map_or(0, <[u8]>::len) as u64, bytes_of);
    elements.iter().map(|it| FRAME_BYTES + content(it)).sum()
}

pub(super) fn digits(number: impl ToString) -> Vec<u8> {
    number.to_string().into_bytes()
}

pub(super) fn number_in(reply: &Reply) -> Option<u64> {
    if let Reply::Integer(number) = reply { u64::try_from(*number).ok() } else { None }
}

pub(super) fn strings_in(elements: &[Reply]) -> Option<Vec<&[u8]>> {
    elements.iter().map(Reply::as_bytes).collect()
}
