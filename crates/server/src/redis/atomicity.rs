//! Chooses how the commands of a transaction run, and counts or refuses a transaction that is not atomic.

use super::connection::Connection;
use crate::{driver::Driver, settings::NonAtomicTransactions, shared::ClientDescription};
use bytes::Bytes;
use clockwise_commands::{Call, Change, Fault, Guarded, Watched, Weakening};
use clockwise_core::gossip::ProtocolLevel;
use clockwise_wire::{error::WireError, resp::Args};

/// The error for a transaction in one slot that cannot be one change.
const NOT_ATOMIC: &str = "ERR the transaction cannot be atomic: it is too large, or has a command that must run by itself, and \
                          the setting non-atomic-transactions is refuse; nothing was applied";

/// How a transaction runs.
pub(super) enum ExecPlan {
    /// As this one command.
    Atomic(Call),
    /// This change of a key comes first, and the other commands follow one by one.
    Guarded(Bytes, Guarded, Change),
    /// One command after another.
    OneByOne,
}

/// Call this before the first command of a transaction that is not atomic. Counts the transaction, or returns the error with
/// which the settings refuse it.
pub(super) fn admit_non_atomic(driver: &Driver, client: &Connection) -> Result<(), &'static str> {
    if driver.shared.settings.non_atomic_transactions == NonAtomicTransactions::Refuse {
        return Err(NOT_ATOMIC);
    }
    driver.shared.weakenings.record(Weakening::NonAtomicTransaction, "exec", || {
        let session = &client.session;
        ClientDescription::new(client.remote, &session.name, &session.library, session.login.name())
    });
    Ok(())
}

/// The plan for a transaction, and whether it is atomic. The error is the reply to `EXEC`.
pub(super) fn plan(
    driver: &Driver,
    calls: &mut [Call],
    arguments: &[Args],
    watched: &Watched,
) -> Result<(ExecPlan, bool), WireError> {
    let protocol = driver.shared.membership().protocol();
    let has_command_code = protocol.at_least >= ProtocolLevel::V5;
    let (allows_batches, is_atomic_alone) =
        (driver.shared.allows_batches(), Call::is_atomic_alone(calls, watched));
    // A change for one key would not make the later commands of the connection wait for the other keys.
    let has_several_keys = allows_batches && calls.iter().any(Call::uses_several_keys);
    if !has_several_keys && let Some(call) = Call::atomic(calls.iter(), watched, has_command_code) {
        return Ok((ExecPlan::Atomic(call?), true));
    }
    if is_atomic_alone {
        return Ok((ExecPlan::OneByOne, true));
    }
    if allows_batches && let Some((key, guarded, change)) = Guarded::in_slot(calls, arguments, watched) {
        let plan = match guarded.commands() == calls.len() {
            true => ExecPlan::Atomic(Call::of_transaction(key, change)),
            false => ExecPlan::Guarded(key, guarded, change),
        };
        return Ok((plan, true));
    }
    let guard = match watched.first_key_value() {
        None if calls.iter().any(|call| call.command.publishes()) => Guarded::before_publishing(calls),
        Some((key, watch)) if watched.len() == 1 && protocol.at_most >= ProtocolLevel::V2 => {
            Guarded::plan(calls, key, watch.digest(), has_command_code)
                .map(|(guarded, change)| (key.clone(), guarded, change))
        }
        _ => None,
    };
    let is_atomic = guard.as_ref().is_some_and(|(_, guarded, _)| guarded.covers(calls));
    // Not later: a guard would have taken effect.
    if !is_atomic && driver.shared.settings.non_atomic_transactions == NonAtomicTransactions::Refuse {
        let crosses_slots = Call::crosses_slots(calls, watched);
        return Err(WireError::answer(if crosses_slots { Fault::OtherSlot.text() } else { NOT_ATOMIC }));
    }
    Ok((
        guard.map_or(ExecPlan::OneByOne, |(key, guarded, change)| ExecPlan::Guarded(key, guarded, change)),
        is_atomic,
    ))
}
