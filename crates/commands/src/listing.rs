//! The names of keys, which the client's server has listed for a script or a transaction in a namespace.
//!
//! A proposer cannot list keys in the middle of a change. So the change ends with a [`ListingQuery`], and is sent again with the answer.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use bytes::Bytes;
use clockwise_core::{
    base::varint::{Reader, put_bytes, put_u64},
    records::key::Database,
};

/// The error of a change that lacks a listing. The encoded query follows.
const WANTED: &[u8] = b"ERR a listing is needed: ";

/// What a flush deletes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum FlushScope {
    /// `FLUSHDB` of the database with this number.
    Database(u8),
    /// `FLUSHALL`.
    All,
}

/// The keys that a command needs.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ListingQuery {
    /// Without its namespace, which is that of the change.
    pub(crate) database: Database,
    pub(crate) pattern: Bytes,
    pub(crate) cursor: u64,
    /// About how many keys to examine. 0: all.
    pub(crate) count: u64,
    /// The flush that needs the keys. This is how the client's server, which logs flushes, learns of one in a script.
    pub(crate) flush: Option<FlushScope>,
}

impl ListingQuery {
    /// A flush by a marker needs no names. It asks all the same, because the client's server checks the user's rights, and logs it.
    pub(crate) fn of_marker(scope: FlushScope) -> ListingQuery {
        let number = if let FlushScope::Database(number) = scope { number } else { 0 };
        let database = Database::new(number).unwrap_or_default();
        ListingQuery { database, pattern: Bytes::new(), cursor: 0, count: 0, flush: Some(scope) }
    }

    pub(crate) fn to_error(&self) -> Bytes {
        let mut error = WANTED.to_vec();
        self.encode(&mut error);
        error.into()
    }

    pub(crate) fn of_error(error: &Bytes) -> Option<ListingQuery> {
        ListingQuery::decode(&mut Reader::new(error.slice_ref(error.strip_prefix(WANTED)?)))
    }

    fn encode(&self, out: &mut Vec<u8>) {
        let purpose = match self.flush {
            None => 0,
            Some(FlushScope::Database(_)) => 1,
            Some(FlushScope::All) => 2,
        };
        out.push(purpose << 6 | self.database.number());
        put_bytes(out, &self.pattern);
        put_u64(out, self.cursor);
        put_u64(out, self.count);
    }

    fn decode(input: &mut Reader) -> Option<ListingQuery> {
        let (purpose, number) = input.u8().ok().map(|byte| (usize::from(byte >> 6), byte & 0x3f))?;
        Some(ListingQuery {
            flush: *[None, Some(FlushScope::Database(number)), Some(FlushScope::All)].get(purpose)?,
            database: Database::new(number)?,
            pattern: input.bytes().ok()?,
            cursor: input.u64().ok()?,
            count: input.u64().ok()?,
        })
    }
}

/// The answer to a [`ListingQuery`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ListedNames {
    /// The cursor of the next page, or 0.
    pub(crate) next: u64,
    pub(crate) names: Vec<Bytes>,
}

/// The listings that a change carries.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Listings {
    answers: BTreeMap<ListingQuery, ListedNames>,
    bytes: usize,
}

impl Listings {
    pub(crate) fn get(&self, query: &ListingQuery) -> Option<&ListedNames> {
        self.answers.get(query)
    }

    /// The flushes that have asked for listings.
    pub(crate) fn flushes(&self) -> BTreeSet<FlushScope> {
        self.answers.keys().filter_map(|query| query.flush).collect()
    }

    pub(crate) fn insert(&mut self, query: ListingQuery, listing: ListedNames) {
        self.bytes +=
            40 + query.pattern.len() + listing.names.iter().map(|name| name.len() + 2).sum::<usize>();
        self.answers.insert(query, listing);
    }

    /// An upper limit for the length of the encoding.
    pub(crate) fn encoded_bytes(&self) -> usize {
        self.bytes + 10
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_u64(out, self.answers.len() as u64);
        for (query, ListedNames { next, names }) in &self.answers {
            query.encode(out);
            put_u64(out, *next);
            put_u64(out, names.len() as u64);
            names.iter().for_each(|name| put_bytes(out, name));
        }
    }

    pub(crate) fn decode(input: &mut Reader) -> Option<Listings> {
        let mut listings = Listings::default();
        for _ in 0..input.u64().ok()? {
            let (query, next) = (ListingQuery::decode(input)?, input.u64().ok()?);
            let names = (0..input.u64().ok()?).map(|_| input.bytes().ok()).collect::<Option<_>>()?;
            listings.insert(query, ListedNames { next, names });
        }
        Some(listings)
    }
}
