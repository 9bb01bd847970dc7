//! Records in the order of their keys, cut into objects; and the merge of the streams of a chain. A stream holds a few
//! objects in memory, which other cores compress or decompress.

use super::{
    error::{BackupError, Result},
    manifest::Manifest,
    object::{CONTENT_BYTES, Location, ObjectFacts, Objects, SealedObject},
    record::{self, BadRecord, Content},
};
use crate::{Key, jobs::OrderedJobs, parts::PartJoiner};
use bytes::Bytes;

/// An object has at most this many bytes of records, or one larger record.
pub(super) const TARGET_BYTES: usize = if cfg!(test) { 16 * 1024 } else { 8 * 1024 * 1024 };

/// The two streams of a backup.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Data,
    Index,
}

impl Part {
    pub(super) const ALL: [Part; 2] = [Part::Data, Part::Index];

    pub(super) fn prefix(self) -> &'static str {
        if self == Part::Data { "data-" } else { "index-" }
    }

    pub(super) fn file(self, number: usize) -> String {
        format!("{}{number:06}", self.prefix())
    }

    pub(super) fn of(self, manifest: &Manifest) -> &[ObjectFacts] {
        if self == Part::Data { &manifest.data } else { &manifest.index }
    }
}

pub(super) struct StreamWriter<'a> {
    objects: Objects<'a>,
    part: Part,
    buffer: Vec<u8>,
    records: u64,
    sealing: OrderedJobs<Result<SealedObject>>,
    /// The objects that are written or being sealed.
    begun: usize,
    written: Vec<ObjectFacts>,
}

impl<'a> StreamWriter<'a> {
    pub(super) fn new(objects: Objects<'a>, part: Part) -> StreamWriter<'a> {
        let (buffer, sealing, written) = (Vec::new(), OrderedJobs::new(), Vec::new());
        StreamWriter { objects, part, buffer, records: 0, sealing, begun: 0, written }
    }

    pub(super) fn push(&mut self, key: &Key, content: &Content) -> Result<()> {
        let before = self.buffer.len();
        record::encode(&mut self.buffer, key, content);
        let bytes = self.buffer.len() - before;
        if bytes > CONTENT_BYTES {
            return Err(
                format!("key {key} has {bytes} bytes with its siblings, more than a backup takes").into()
            );
        }
        if self.buffer.len() > TARGET_BYTES {
            self.store(before)?;
        }
        self.records += 1;
        // A large record must not stay in memory while the next one is read.
        if bytes > TARGET_BYTES {
            self.store_all()?;
        }
        Ok(())
    }

    /// Begins to seal the first bytes of the buffer.
    fn store(&mut self, bytes: usize) -> Result<()> {
        if bytes == 0 {
            return Ok(());
        }
        while let Some(sealed) = self.sealing.make_room() {
            self.put(sealed?)?;
        }
        let has_rest = bytes < self.buffer.len();
        let mut rest = Vec::with_capacity(if has_rest { TARGET_BYTES + TARGET_BYTES / 8 } else { 0 });
        rest.extend_from_slice(self.buffer.drain(bytes..).as_slice());
        let (content, records) =
            (std::mem::replace(&mut self.buffer, rest), std::mem::take(&mut self.records));
        let codec = self.objects.codec(&self.part.file(self.begun));
        self.begun += 1;
        Ok(self.sealing.start(move || codec.seal(&content, records))?)
    }

    fn put(&mut self, sealed: SealedObject) -> Result<()> {
        self.written.push(self.objects.put(&self.part.file(self.written.len()), sealed)?);
        Ok(())
    }

    fn store_all(&mut self) -> Result<()> {
        self.store(self.buffer.len())?;
        while let Some(sealed) = self.sealing.finish_oldest() {
            self.put(sealed?)?;
        }
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<Vec<ObjectFacts>> {
        self.store_all()?;
        Ok(self.written)
    }
}

/// Reads one object's records, and checks their kind and number.
pub(super) struct ObjectRecords<'a> {
    objects: Objects<'a>,
    part: Part,
    number: usize,
    content: Bytes,
    left: u64,
}

impl<'a> ObjectRecords<'a> {
    pub(super) fn read(objects: Objects<'a>, part: Part, number: usize, facts: &ObjectFacts) -> Result<Self> {
        let content = objects.read(&part.file(number), facts)?.into();
        Ok(ObjectRecords { objects, part, number, content, left: facts.records })
    }

    pub(super) fn next_record(&mut self) -> Result<Option<(Key, Content)>> {
        if self.left == 0 {
            return if self.content.is_empty() { Ok(None) } else { Err(self.malformed()) };
        }
        self.left -= 1;
        match (record::decode(&mut self.content), self.part) {
            (Err(BadRecord::Unknown), _) => {
                Err(BackupError::TooNew(self.objects.place(&self.part.file(self.number))))
            }
            (Err(_), _)
            | (Ok((_, Content::Digest(_))), Part::Data)
            | (Ok((_, Content::Siblings(_) | Content::LeadingItems(_))), Part::Index) => {
                Err(self.malformed())
            }
            (Ok(record), _) => {
                // Even an empty slice keeps the whole object in memory.
                if self.content.is_empty() {
                    self.content = Bytes::new();
                }
                Ok(Some(record))
            }
        }
    }

    fn malformed(&self) -> BackupError {
        self.objects
            .damaged(&self.part.file(self.number), "does not hold the records that the manifest names")
    }
}

/// The next record, with the whole collection if that comes in parts.
pub(super) fn join_parts(
    mut next: impl FnMut() -> Result<Option<(Key, Content)>>,
) -> Result<Option<(Key, Content)>> {
    let mut parts = PartJoiner::default();
    let joined = loop {
        match next()? {
            Some((_, Content::LeadingItems(part))) => parts.push(part),
            record if parts.is_empty() => return Ok(record),
            Some((key, Content::Siblings(mut siblings))) => {
                break parts.prepend_to(&mut siblings)?.then_some((key, Content::Siblings(siblings)));
            }
            _ => break None,
        }
    };
    joined.map(Some).ok_or_else(|| BackupError::Damaged("the backup has an incomplete collection".to_owned()))
}

/// The position in one backup's stream.
struct Cursor<'a> {
    objects: Objects<'a>,
    part: Part,
    unread: std::iter::Enumerate<std::slice::Iter<'a, ObjectFacts>>,
    /// The object after the current one: its number, the number of its records, and its content.
    opening: OrderedJobs<Result<(usize, u64, Vec<u8>)>>,
    current: Option<ObjectRecords<'a>>,
    head: Option<(Key, Content)>,
}

impl Cursor<'_> {
    /// Returns the head, and reads the next one.
    fn advance(&mut self) -> Result<Option<(Key, Content)>> {
        loop {
            if let Some(current) = &mut self.current
                && let Some(next) = current.next_record()?
            {
                let is_in_order = self.head.as_ref().is_none_or(|head| match head {
                    (key, Content::LeadingItems(_) | Content::Version { .. }) => *key == next.0,
                    (key, _) => *key < next.0 || *key == next.0 && matches!(next.1, Content::Version { .. }),
                });
                return if is_in_order { Ok(self.head.replace(next)) } else { Err(current.malformed()) };
            }
            self.current = None;
            let Some(opened) = self.opening.finish_oldest() else { return Ok(self.head.take()) };
            let ((number, left, content), objects, part) = (opened?, self.objects, self.part);
            self.current = Some(ObjectRecords { objects, part, number, content: content.into(), left });
            self.open_next()?;
        }
    }

    fn open_next(&mut self) -> Result<()> {
        let Some((number, facts)) = self.unread.next() else { return Ok(()) };
        let (file, facts) = (self.part.file(number), facts.clone());
        let (codec, object) = (self.objects.codec(&file), self.objects.get(&file, &facts));
        Ok(self.opening.start(move || Ok((number, facts.records, codec.open(object?, &facts)?)))?)
    }
}

/// The keys of the last backup of a chain, each with its newest record. Deleted keys are left out.
pub(super) struct Merge<'a>(Vec<Cursor<'a>>);

impl<'a> Merge<'a> {
    pub(super) fn new(location: &'a Location, chain: &'a [Manifest], part: Part) -> Result<Merge<'a>> {
        let cursor = |manifest: &'a Manifest| {
            let (objects, unread) = (manifest.objects(location), part.of(manifest).iter().enumerate());
            let mut cursor =
                Cursor { objects, part, unread, opening: OrderedJobs::new(), current: None, head: None };
            cursor.open_next()?;
            cursor.advance().map(|_| cursor)
        };
        chain.iter().map(cursor).collect::<Result<_>>().map(Merge)
    }

    /// Leaves no record out. Those of one key come in the order of their streams, and each with the number of its stream.
    pub(super) fn next_of_all(&mut self) -> Result<Option<(usize, Key, Content)>> {
        let heads = self.0.iter().enumerate().filter_map(|(at, cursor)| Some((&cursor.head.as_ref()?.0, at)));
        let Some((_, at)) = heads.min() else { return Ok(None) };
        Ok(self.0[at].advance()?.map(|(key, content)| (at, key, content)))
    }

    pub(super) fn next_record(&mut self) -> Result<Option<(Key, Content)>> {
        loop {
            let keys = self.0.iter().filter_map(|cursor| Some(&cursor.head.as_ref()?.0));
            let Some(first) = keys.min().cloned() else { return Ok(None) };
            let mut newest = None;
            for cursor in self.0.iter_mut().rev() {
                while cursor.head.as_ref().is_some_and(|(key, _)| *key == first) {
                    match newest {
                        None => newest = join_parts(|| cursor.advance())?,
                        Some(_) => drop(cursor.advance()?),
                    }
                }
            }
            if !matches!(newest, Some((_, Content::Deleted))) {
                return Ok(newest);
            }
        }
    }
}
