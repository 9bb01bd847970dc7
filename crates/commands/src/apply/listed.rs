//! The commands on all keys of a namespace, inside one change. They see a [listing](crate::listing) from shortly before the change,
//! corrected by the writes of the change itself.

use super::{Abort, state::Executor};
use crate::{
    KeyspaceCommand, Scan,
    collection::ValueType,
    limits::LISTING_PAGE_KEYS,
    listing::{FlushScope, ListedNames, ListingQuery},
    reply::{integer, ok},
};
use alloc::{boxed::Box, string::ToString, vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    changes::flush::DatabaseSet,
    records::key::{self, Database, Databases, StoredKey},
};
use clockwise_wire::{glob::Pattern, resp::Reply};

const ANY_NAME: Bytes = Bytes::from_static(b"*");

/// One database as a change sees it.
pub(super) struct ListedDatabase<'a, 'b> {
    pub(super) executor: &'a mut Executor<'b>,
    pub(super) database: Database,
}

impl ListedDatabase<'_, '_> {
    pub(super) fn run(mut self, command: KeyspaceCommand) -> Result<Reply, Abort> {
        let namespace = self.database.namespace();
        Ok(match command {
            _ if namespace.is_none() => return Err(Abort::UnknownCommand),
            KeyspaceCommand::Keys { pattern } => array(self.list(pattern, 0, 0)?.names),
            KeyspaceCommand::CountKeys => integer(self.list(ANY_NAME, 0, 0)?.names.len()),
            KeyspaceCommand::RandomKey => self.any_key()?,
            KeyspaceCommand::Scan(scan) => {
                let ListedNames { next, names } = self.scan(scan)?;
                Reply::Array(vec![Reply::Bulk(next.to_string().into()), array(names)])
            }
            KeyspaceCommand::Delete => {
                self.mark(FlushScope::Database(self.database.number()), Databases::One(self.database).into())?
            }
            KeyspaceCommand::DeleteAll => self.mark(FlushScope::All, Databases::All(namespace).into())?,
            _ => return Err(Abort::UnknownCommand),
        })
    }

    /// The keys that the change has created are on the first page.
    fn list(&mut self, pattern: Bytes, cursor: u64, count: u64) -> Result<ListedNames, Abort> {
        let query =
            ListingQuery { database: self.database.within(None), pattern, cursor, count, flush: None };
        let Executor { slot, own, .. } = &mut *self.executor;
        let listings = slot.listings().clone().unwrap_or_default();
        let nothing = ListedNames::default();
        let listing =
            if slot.flushed().contains(self.database) { Some(&nothing) } else { listings.get(&query) };
        let Some(listing) = listing else { return Err(Abort::NeedsListing(Box::new(query))) };
        let listed = listing.names.iter().map(|name| key::stored(self.database, name.clone()));
        let mut keys = Vec::from_iter(
            listed.filter(|key| if key == slot.anchor() { own.exists() } else { !slot.is_deleted(key) }),
        );
        own.charge(listing.names.len());
        if query.cursor == 0 {
            let (mut written, pattern) = (slot.written(), Pattern::new(query.pattern));
            // A key that a later page has must not be on this one too.
            written.insert(slot.anchor().clone(), own.is_created() || listing.next == 0 && own.exists());
            own.charge(written.len());
            let is_asked = |key: &Bytes| matches!(StoredKey::parse(key), StoredKey::Client(it, name) if it == self.database && pattern.matches(name));
            keys.extend(
                written.into_iter().filter(|(key, exists)| *exists && is_asked(key)).map(|(key, _)| key),
            );
        }
        keys.sort_unstable();
        keys.dedup();
        let names = keys.iter().map(|key| key.slice_ref(key::name(key))).collect();
        slot.expect(keys);
        Ok(ListedNames { next: listing.next, names })
    }

    fn scan(&mut self, Scan { from, pattern, count, value_type }: Scan) -> Result<ListedNames, Abort> {
        let Some(from) = from else { return Ok(ListedNames::default()) };
        let mut page = self.list(pattern.unwrap_or(ANY_NAME), from.number(), count.max(LISTING_PAGE_KEYS))?;
        if value_type.is_some() {
            let keys = Vec::from_iter(page.names.drain(..).map(|name| key::stored(self.database, name)));
            self.executor.slot.load(&keys).map_err(|_| self.executor.fault())?;
            for key in keys {
                if self.executor.read(&key, |draft| draft.entry().map(ValueType::of))? == value_type {
                    page.names.push(key.slice_ref(key::name(&key)));
                }
            }
        }
        Ok(page)
    }

    fn any_key(&mut self) -> Result<Reply, Abort> {
        let mut page = self.list(ANY_NAME, 0, LISTING_PAGE_KEYS)?;
        while page.names.is_empty() && page.next != 0 {
            page = self.list(ANY_NAME, page.next, LISTING_PAGE_KEYS)?;
        }
        let pick = self.executor.own.random().checked_rem(page.names.len() as u64);
        Ok(pick.map_or(Reply::Null, |at| Reply::Bulk(page.names.swap_remove(at as usize))))
    }

    /// Flushes by a marker (rule R88).
    fn mark(&mut self, scope: FlushScope, databases: DatabaseSet) -> Result<Reply, Abort> {
        let (Executor { slot, own, .. }, query) = (&mut *self.executor, ListingQuery::of_marker(scope));
        if slot.listings().as_ref().is_none_or(|it| it.get(&query).is_none()) {
            return Err(Abort::NeedsListing(Box::new(query)));
        }
        if databases.has_key(slot.anchor()) {
            own.delete();
        }
        slot.flush(databases).map(|()| ok()).map_err(|_| self.executor.fault())
    }
}

fn array(names: Vec<Bytes>) -> Reply {
    Reply::Array(names.into_iter().map(Reply::Bulk).collect())
}
