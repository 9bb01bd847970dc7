//! Writes one large collection or long string in parts, and reads one where there is no snapshot. Such a read holds the whole collection
//! only if that changes meanwhile.
//!
//! A failed request is repeated by itself, so that a restart of a server does not lose the parts before it.

use crate::{
    Cluster, Key, Kind, Progress, ReplyError, Result, Sibling, Value,
    error::refused,
    parts::PartJoiner,
    pipelines::Pipelines,
    retry::{Retry, Setback},
    spooled::{regroup, sorted},
};
use bytes::Bytes;
use clockwise_admin::random::random_bytes;
use clockwise_commands::{
    ChangeResult, LOAD_LOST, ReadProgress, WholeRead,
    collection::{Collection, ItemOrder, LeafWalk, Root, ValueType, segments},
    fetch_command,
    limits::LOAD_PART_BYTES,
    load_commands, load_encoder,
};
use clockwise_core::changes::change;
use clockwise_wire::{error::WireError, resp::Reply};

/// About the size of the pages of one `CW.FETCH`, ...
const FETCHED_BYTES: usize = 1024 * 1024;
/// ... and the most that it takes.
const FETCHED_PAGES: usize = 512;

/// The transfer of one key's collection, on a connection of its own.
pub(crate) struct LargeTransfer<'a> {
    key: &'a Key,
    pipelines: Pipelines,
    retry: Retry,
}

impl<'a> LargeTransfer<'a> {
    pub(crate) fn new(cluster: &Cluster, progress: &Progress, key: &'a Key) -> LargeTransfer<'a> {
        LargeTransfer { key, pipelines: Pipelines::new(cluster), retry: Retry::new(cluster, progress) }
    }

    /// The collection whose root `CW.DUMP` has answered, as it is at one later moment.
    pub(crate) fn fetch(&mut self, root: Bytes) -> Result<Sibling> {
        let failed = |error: WireError| refused(error.text());
        let root = change::Entry::new(root, None, true);
        if let Some(sibling) = self.fetch_unchanged(&root)? {
            return Ok(sibling);
        }
        let (mut read, mut change) = WholeRead::begin_in_client(&root).map_err(failed)?;
        loop {
            let command = fetch_command(self.key.name(), &change).expect("a client's read only fetches");
            let result = match self.call(&command) {
                Err(error) if error.is(ReplyError::TooLarge) => ChangeResult::TooLarge(Box::default()),
                reply => ChangeResult::Reply(reply?),
            };
            match read.on_result(result).map_err(failed)? {
                ReadProgress::Ask(next) => change = next,
                ReadProgress::Replaced => {
                    return Err(refused("TRYAGAIN the key got another value while its collection was read"));
                }
                ReadProgress::Whole { value, .. } => {
                    let collection = Collection::of(&value).expect("a whole read ends with a collection");
                    let expires_ms = value.expires_ms;
                    return Ok(Sibling {
                        value: Value::of_items(collection),
                        kind: Kind::Register,
                        expires_ms,
                    });
                }
            }
        }
    }

    /// Reads the pages in order, into a temporary file. `None`: it takes a [`WholeRead`], which follows changes and explains damage.
    fn fetch_unchanged(&mut self, stored: &change::Entry) -> Result<Option<Sibling>> {
        let Some(root) = Root::of(stored).filter(|it| it.kind() != ValueType::String) else {
            return Ok(None);
        };
        let Some(mut walk) = LeafWalk::new(&root) else { return Ok(None) };
        let count = (FETCHED_BYTES * root.pages() / root.stored_bytes().max(1)).clamp(1, FETCHED_PAGES);
        let (mut parts, mut expires_ms) = (PartJoiner::default(), None);
        while walk.wanted().next().is_some() {
            let wanted = Vec::from_iter(walk.wanted_versions().take(count));
            let mut command = vec![Bytes::from("CW.FETCH"), self.key.name().clone()];
            for (first, second) in [(root.generation(), root.changes())].iter().chain(&wanted) {
                command.extend([first, second].map(|bits| Bytes::from(bits.cast_signed().to_string())));
            }
            let reply = match self.call(&command) {
                Err(error) if error.is(ReplyError::TooLarge) => return Ok(None),
                reply => reply?,
            };
            let Some([Reply::Bulk(present), expiry, pages @ ..]) = reply.as_elements() else {
                return Ok(None);
            };
            let found = Vec::from_iter(wanted.iter().map_while(|(number, _)| {
                pages.chunks(2).find_map(|pair| match pair {
                    [Reply::Integer(its), Reply::Bulk(page)] if its.cast_unsigned() == *number => Some(page),
                    _ => None,
                })
            }));
            if *present != stored.bytes || found.is_empty() {
                return Ok(None);
            }
            expires_ms = if let Reply::Integer(ms) = expiry { Some(ms.cast_unsigned()) } else { None };
            for page in found {
                let Some(items) = walk.take(page) else { return Ok(None) };
                parts.push(items);
            }
        }
        Ok(parts.finish_pages()?.map(|value| Sibling { value, kind: Kind::Register, expires_ms }))
    }

    /// Stores all parts but the last, which no client sees. Returns the command that completes the collection and replaces the key.
    /// With `only_missing`, each part is refused with `BUSYKEY` if the key exists.
    pub(crate) fn stage(
        &mut self,
        value: &Value,
        expires_ms: Option<u64>,
        only_missing: bool,
    ) -> Result<Vec<Bytes>> {
        let (name, id, mut last) = (self.key.name(), u64::from_le_bytes(random_bytes()?), None);
        let mut send = |mut next: Vec<Bytes>| {
            next.extend(only_missing.then(|| "NX".into()));
            last.replace(next).map_or(Ok(()), |command| self.call(&command).map(drop))
        };
        match value {
            Value::String(string) => load_commands(name, id, &segments::split(string), expires_ms)
                .into_iter()
                .try_for_each(send)?,
            Value::Collection(all) => {
                load_commands(name, id, all, expires_ms).into_iter().try_for_each(send)?
            }
            Value::Spooled(all) => {
                // Everything is sorted first, because a load expires in a long pause.
                let passes = ItemOrder::of_load(all.kind())
                    .map(|order| order.map_or(Ok(all.clone()), |it| sorted(all, it)));
                let mut command = load_encoder(name, id, all.len(), expires_ms);
                for pass in passes.collect::<Result<Vec<_>>>()? {
                    regroup(pass.blocks(), LOAD_PART_BYTES).try_for_each(|part| send(command(part?)))?;
                }
            }
        }
        Ok(last.expect("a collection has items"))
    }

    fn call(&mut self, command: &[Bytes]) -> Result<Reply> {
        loop {
            match self.attempt(command) {
                Ok(reply) => {
                    self.retry.succeeded();
                    return Ok(reply);
                }
                Err(setback) if setback.error.reply() == Some(LOAD_LOST) => return Err(setback.error),
                Err(setback) => self.retry.failed(setback)?,
            }
            self.pipelines.reset();
        }
    }

    fn attempt(&mut self, command: &[Bytes]) -> Result<Reply, Setback> {
        let index = self.pipelines.choose(self.key, self.key.database())?;
        let pipeline = &mut self.pipelines.open[index];
        pipeline.push_owned(command)?;
        pipeline.receive()
    }
}
