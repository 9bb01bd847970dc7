//! Adds the further siblings to a missing key, after its oldest sibling was written conditionally.
//!
//! No command writes several siblings. Each is a `CW.SET` without a context, which replaces nothing. But it would hide the value of a
//! write that came between, so the key is read after each step, and the added siblings are then deleted again.

use crate::{
    Key, Result, Sibling, Value,
    pipelines::Pipelines,
    retry::{Retry, Setback},
};
use bytes::Bytes;
use clockwise_wire::resp::Reply;

pub(crate) const STRICT_QUORUM: [&[u8]; 3] = [b"W", b"QUORUM", b"STRICT"];

/// The requests for one key, on connections that owe no replies.
pub(crate) struct LaterSiblings<'a> {
    pub(crate) key: &'a Key,
    pub(crate) pipelines: &'a mut Pipelines,
    pub(crate) retry: &'a mut Retry,
}

/// A value of the key.
#[derive(PartialEq)]
struct FoundValue {
    is_causal: bool,
    /// `None` for a collection.
    string: Option<Bytes>,
}

/// How the adding has ended.
pub(crate) enum Added {
    All,
    /// A client has replaced or deleted the key, and that holds.
    Overtaken,
    /// A client's causal write came between. It holds, and the later siblings are left out.
    Cut,
    /// A client's write came between, and a sibling may have stayed, because the reply with its context was lost.
    Mixed,
}

impl LaterSiblings<'_> {
    pub(crate) fn key_exists(&mut self) -> Result<bool> {
        Ok(self.call(&[b"CW.DUMP", self.key.name(), b"DIGEST"])? != Reply::Null)
    }

    /// `is_created`: the write of `oldest` was acknowledged. Otherwise an attempt without a reply may have written it.
    pub(crate) fn add(&mut self, oldest: &Sibling, later: &[Sibling], is_created: bool) -> Result<Added> {
        let found_as = |sibling: &Sibling, is_causal| FoundValue {
            is_causal,
            string: if let Value::String(bytes) = &sibling.value { Some(bytes.clone()) } else { None },
        };
        let (oldest, mut found) = (found_as(oldest, false), self.read()?);
        if !is_created && (oldest.string.is_none() || found != std::slice::from_ref(&oldest)) {
            return Ok(Added::Overtaken);
        }
        let mut contexts = Vec::new();
        loop {
            let is_own = |it: &FoundValue| {
                *it == oldest || later[..contexts.len()].iter().any(|own| *it == found_as(own, true))
            };
            let is_undisturbed = !found.is_empty() && found.iter().all(is_own);
            let sibling = match later.get(contexts.len()) {
                Some(sibling) if is_undisturbed => sibling,
                // A write after the last sibling is not hidden.
                None if is_undisturbed || !found.last().is_some_and(is_own) => return Ok(Added::All),
                _ => break,
            };
            let wanted = found_as(sibling, true);
            let copies = |found: &[FoundValue]| found.iter().filter(|it| **it == wanted).count();
            let before = copies(&found);
            let context = self.write(wanted.string.as_deref().unwrap_or_default(), sibling.expires_ms)?;
            found = self.read()?;
            if context.is_some() || copies(&found) > before {
                self.retry.succeeded();
                contexts.push(context);
            }
        }
        for context in contexts.iter().flatten() {
            self.call(
                &[&[&b"CW.DEL"[..], self.key.name(), b"CONTEXT", context][..], &STRICT_QUORUM].concat(),
            )?;
        }
        Ok(if contexts.contains(&None) {
            Added::Mixed
        } else if found.iter().any(|it| !it.is_causal && *it != oldest) || found.is_empty() {
            Added::Overtaken
        } else {
            Added::Cut
        })
    }

    /// Returns the context of the new sibling. `None`: the attempt has failed, and may have been applied.
    fn write(&mut self, value: &[u8], expires_ms: Option<u64>) -> Result<Option<Vec<u8>>> {
        let expiry = expires_ms.map(|at_ms| at_ms.to_string());
        let mut command = [&[&b"CW.SET"[..], self.key.name(), value][..], &STRICT_QUORUM].concat();
        command.extend(expiry.iter().flat_map(|at_ms| [&b"PXAT"[..], at_ms.as_bytes()]));
        Ok(self.attempt(&command)?.and_then(|reply| Some(reply.field(b"context")?.as_bytes()?.to_vec())))
    }

    fn read(&mut self) -> Result<Vec<FoundValue>> {
        let reply = self.call(&[b"CW.DUMP", self.key.name()])?;
        let values = reply.as_elements().and_then(|parts| parts.get(2)?.as_elements()).unwrap_or_default();
        let parse = |value: &Reply| match value.as_elements()? {
            [Reply::Bulk(type_name), Reply::Bulk(kind), _, Reply::Bulk(bytes)] => Some(FoundValue {
                is_causal: kind == "causal",
                string: (type_name == "string").then(|| bytes.clone()),
            }),
            _ => None,
        };
        Ok(values.iter().filter_map(parse).collect())
    }

    fn call(&mut self, command: &[&[u8]]) -> Result<Reply> {
        loop {
            if let Some(reply) = self.attempt(command)? {
                return Ok(reply);
            }
        }
    }

    /// `None`: another attempt may succeed.
    fn attempt(&mut self, command: &[&[u8]]) -> Result<Option<Reply>> {
        let index = self.pipelines.choose(self.key, self.key.database()).map_err(Setback::from);
        let reply = index.and_then(|index| {
            let pipeline = &mut self.pipelines.open[index];
            pipeline.push(command).and_then(|()| pipeline.receive())
        });
        reply.map(Some).or_else(|setback| {
            self.retry.failed(setback)?;
            self.pipelines.reset();
            Ok(None)
        })
    }
}
