//! Derives the keyspace notifications of a command from its row, and from what it has done to its keys (rule R102).

use crate::{
    Change, Draft, Group, PagedChange, args::is, command::event::KeyEvent, items::moves::Move, table::resolve,
};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::{
    changes::events::{EventClass, EventFlags, Messages},
    records::key,
};
use clockwise_wire::resp::{Args, Reply};

/// One use of a client's key.
#[derive(Debug)]
struct Touch {
    key: Bytes,
    existed: bool,
    exists: bool,
    expires: bool,
    is_changed: bool,
}

/// A command that is running.
#[derive(Debug)]
pub(super) struct Notifier {
    event: KeyEvent,
    class: EventClass,
    /// A second event for the same key.
    pub(super) second: Option<&'static str>,
    keeps_expiry: bool,
    touches: Vec<Touch>,
}

impl Notifier {
    fn new(event: KeyEvent, class: EventClass) -> Notifier {
        Notifier { event, class, second: None, keeps_expiry: false, touches: Vec::new() }
    }

    /// `None`: the command has no event, or its parts have their own.
    pub(super) fn of_command(args: &Args) -> Option<Notifier> {
        let spec = resolve(args).ok()?;
        let has = |at: usize, word: &str| args.get(at).is_some_and(|it| is(it, word));
        let class = match spec.group {
            Group::String | Group::Bitmap | Group::HyperLogLog => EventClass::String,
            _ if spec.group == Group::List || spec.name == "sort" => EventClass::List,
            Group::Set => EventClass::Set,
            Group::Hash => EventClass::Hash,
            Group::SortedSet | Group::Geo => EventClass::SortedSet,
            Group::Stream => EventClass::Stream,
            _ => EventClass::Generic,
        };
        let mut notifier = Notifier::new(spec.event, class);
        match spec.event {
            KeyEvent::None => return None,
            KeyEvent::Move if Move::between_keys(spec.moves, args).is_some() => return None,
            KeyEvent::Move => {
                notifier.event = KeyEvent::OnSuccess(if has(4, "right") { "rpush" } else { "lpush" });
                notifier.second = Some(if has(3, "left") { "lpop" } else { "rpop" });
            }
            KeyEvent::Pop => {
                let sides = [("left", "lpop"), ("right", "rpop"), ("min", "zpopmin"), ("max", "zpopmax")];
                let at = spec.key_indices(args, 0).last()? + 1;
                notifier.event = KeyEvent::OnChange(sides.into_iter().find(|(side, _)| has(at, side))?.1);
            }
            KeyEvent::OnChange("zadd") => {
                let mut options =
                    (2..).skip_while(|at| ["nx", "xx", "gt", "lt", "ch"].iter().any(|it| has(*at, it)));
                notifier.event =
                    KeyEvent::OnChange(if has(options.next()?, "incr") { "zincr" } else { "zadd" });
            }
            KeyEvent::OnSuccess("setrange") if has(3, "") => return None,
            KeyEvent::Set => {
                notifier.keeps_expiry = spec.name == "set" && (3..args.len()).any(|at| has(at, "keepttl"))
            }
            _ => {}
        }
        Some(notifier)
    }

    /// For a change that has a code of its own.
    pub(super) fn of_change(change: &Change) -> Option<Notifier> {
        let (event, keeps_expiry) = match change {
            Change::Set { keeps_expiry, .. } => (KeyEvent::Set, *keeps_expiry),
            Change::Put { .. } => {
                return Some(Notifier::new(KeyEvent::Store("restore"), EventClass::Generic));
            }
            Change::Paged(paged) => {
                return match &**paged {
                    PagedChange::Search { args, .. } => Notifier::of_command(args),
                    PagedChange::Adopt { .. } => {
                        Some(Notifier::new(KeyEvent::Store("restore"), EventClass::Generic))
                    }
                    _ => None,
                };
            }
            Change::IncrBy { .. } => (KeyEvent::OnSuccess("incrby"), false),
            Change::IncrByFloat { .. } => (KeyEvent::OnSuccess("incrbyfloat"), false),
            Change::MergeSketch(_) => (KeyEvent::OnSuccess("pfadd"), false),
            Change::Append { .. } => (KeyEvent::OnSuccess("append"), false),
            Change::SetRange { bytes, .. } if !bytes.is_empty() => (KeyEvent::OnSuccess("setrange"), false),
            Change::SetBit { .. } | Change::BitField(_) => (KeyEvent::OnChange("setbit"), false),
            Change::GetDel | Change::Delete => (KeyEvent::Delete, false),
            Change::GetEx { .. } | Change::Expire { .. } | Change::Persist => (KeyEvent::Expiry, false),
            _ => return None,
        };
        Some(Notifier { keeps_expiry, ..Notifier::new(event, EventClass::String) })
    }

    /// Whether the command is `XADD`, which may also trim.
    pub(super) fn may_trim(&self) -> bool {
        self.event == KeyEvent::OnChange("xadd")
    }

    /// The command is about to use a key. Returns what [`Self::after`] needs.
    #[cold]
    pub(super) fn before(&mut self, key: &Bytes, draft: &mut Draft) -> bool {
        self.touches.push(Touch {
            key: key.clone(),
            existed: draft.exists(),
            exists: false,
            expires: false,
            is_changed: false,
        });
        draft.has_new_reader = false;
        draft.swap_changed(false)
    }

    #[cold]
    pub(super) fn after(&mut self, was_changed: bool, draft: &mut Draft) {
        let (touch, is_changed) = (self.touches.pop(), draft.swap_changed(true));
        draft.swap_changed(is_changed || was_changed);
        let is_changed = is_changed && (self.event != KeyEvent::NewConsumer || draft.has_new_reader);
        let (exists, expires) = (draft.exists(), draft.expires_ms().is_some());
        self.touches.extend(touch.filter(|it| key::is_namespaced(&it.key)).map(|it| Touch {
            exists,
            expires,
            is_changed,
            ..it
        }));
    }

    /// The command has ended with this reply.
    pub(super) fn notify(self, reply: &Reply, flags: EventFlags, out: &mut Messages) {
        let counts = |(at, it): &(usize, &Touch)| {
            (it.existed || it.exists)
                && (it.is_changed
                    || matches!(self.event, KeyEvent::OnSuccess(_))
                        && at + 1 == self.touches.len()
                        && !matches!(reply, Reply::Error(_)))
        };
        let mut source = None;
        for (_, touch @ &Touch { existed, exists, expires, .. }) in
            self.touches.iter().enumerate().filter(counts)
        {
            let mut notify = |class, event| out.notify(flags, class, event, &touch.key);
            // Redis deletes the destination of these commands first.
            let is_replaced =
                matches!(self.event, KeyEvent::Rename(..) | KeyEvent::Store("copy_to" | "restore"));
            if exists && (!existed || is_replaced) && self.event != KeyEvent::Set {
                notify(EventClass::New, "new");
            }
            match self.event {
                KeyEvent::Set => out.notify_set(
                    flags,
                    &touch.key,
                    existed,
                    exists.then_some(expires && !self.keeps_expiry),
                ),
                KeyEvent::OnChange(event) | KeyEvent::OnSuccess(event) => {
                    [event].into_iter().chain(self.second).for_each(|event| notify(self.class, event));
                    if !exists {
                        notify(EventClass::Generic, "del");
                    }
                }
                KeyEvent::Rename(from, to) => {
                    if let Some(source) = source.replace(&touch.key) {
                        out.notify(flags, self.class, from, source);
                        out.notify(flags, self.class, to, &touch.key);
                    }
                }
                _ if !exists => notify(EventClass::Generic, "del"),
                KeyEvent::NewConsumer => notify(self.class, "xgroup-createconsumer"),
                KeyEvent::Store(event) => notify(self.class, event),
                KeyEvent::Expiry => notify(EventClass::Generic, if expires { "expire" } else { "persist" }),
                KeyEvent::Delete | KeyEvent::Pop | KeyEvent::Move | KeyEvent::None => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_write_of_redis_names_its_event() {
        let silent = crate::all_specs().filter(|it| {
            it.has_flag(crate::Flag::Write) && it.event == KeyEvent::None && !it.name.starts_with("cw.")
        });
        let mut names = Vec::from_iter(
            silent.filter(|it| it.has_keys() || it.has_flag(crate::Flag::MovableKeys)).map(|it| it.name),
        );
        names.sort_unstable();
        // The parts of `SMOVE` have events.
        assert_eq!(names, ["pfdebug", "smove", "xack"]);
    }
}
