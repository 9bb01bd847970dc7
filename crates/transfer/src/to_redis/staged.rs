//! Builds a large collection under a temporary name, and renames it when it is whole.

use super::{
    commands::{CommandBuffer, build, command_names},
    target::RedisTarget,
};
use crate::{Key, Result, Sibling, error::refused};
use clockwise_core::records::slot::Slot;
use clockwise_wire::resp::Reply;
use std::hash::{BuildHasher, RandomState};

/// Bytes that are sent before their replies are read.
const ROUND_BYTES: usize = 1024 * 1024;
/// What an interrupted export leaves expires after this many seconds.
const LIFETIME_S: &[u8] = b"3600";

/// Most temporary keys that are remembered.
const LEFTOVERS: usize = 64;

/// The attempts to write one collection.
pub(super) struct StagedWrite<'a> {
    key: &'a Key,
    newest: &'a Sibling,
    /// The temporary keys of the latest attempts. Late commands may create one again after it was deleted.
    leftovers: Vec<Vec<u8>>,
}

impl<'a> StagedWrite<'a> {
    pub(super) fn new(key: &'a Key, newest: &'a Sibling) -> Self {
        StagedWrite { key, newest, leftovers: Vec::new() }
    }

    /// Each attempt has its own temporary key, because the commands of a broken connection may still arrive.
    pub(super) fn attempt(&mut self, target: &mut RedisTarget) -> Result<()> {
        self.clean_up(target)?;
        let name = &temporary_name(self.key, target.is_cluster());
        self.leftovers.insert(0, name.clone());
        self.leftovers.truncate(LEFTOVERS);
        let (route, value, mut commands) =
            (target.route(self.key), &self.newest.value, CommandBuffer::default());
        // Each round is a transaction, so the temporary key never lacks its expiry.
        let end_round = |commands: &mut CommandBuffer| {
            commands.push(&[b"EXPIRE", name, LIFETIME_S]);
            commands.push(&[b"EXEC"]);
        };
        commands.push(&[b"MULTI"]);
        let length = build(name, value, target.version(), &mut |command| {
            if commands.bytes.len() >= ROUND_BYTES {
                end_round(&mut commands);
                target.require_room(route, &commands.bytes)?;
                target.run(route, &mut commands)?;
                commands.push(&[b"MULTI"]);
            }
            commands.push(command);
            Ok(())
        })?;
        end_round(&mut commands);
        commands.push(&[command_names(value.kind()).1, name]);
        target.require_room(route, &commands.bytes)?;
        if target.run(route, &mut commands)? != Reply::Integer(length as i64) {
            return Err(refused("ERR it was evicted or deleted while it was written"));
        }
        commands.push(&[b"MULTI"]);
        commands.push(&[b"PERSIST", name]);
        commands.push(&[b"RENAME", name, self.key.name()]);
        commands.commit(self.key.name(), self.newest.expires_ms);
        target.run(route, &mut commands).map(|_| drop(self.leftovers.remove(0)))
    }

    /// Deletes what failed attempts have left.
    pub(super) fn clean_up(&mut self, target: &mut RedisTarget) -> Result<()> {
        let mut commands = CommandBuffer::default();
        self.leftovers.iter().for_each(|name| commands.push(&[b"UNLINK", name]));
        target.run(target.route(self.key), &mut commands).map(drop)
    }
}

/// The name begins with the key's, so that the user's key patterns cover it. In a cluster it has the key's slot.
fn temporary_name(key: &Key, is_cluster: bool) -> Vec<u8> {
    let random = RandomState::new();
    (0_u64..)
        .map(|at| [&key.name()[..], format!(":partial:{:016x}", random.hash_one(at)).as_bytes()].concat())
        .find(|name| !is_cluster || Slot::of_client(name).number() == key.slot())
        .expect("one name in 16,384 has the slot")
}
