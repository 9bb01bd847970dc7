//! Joins a `SET` and an `EXPIRE` of the same key that follows it directly in the input into one write with an expiry.
//!
//! Both commands have arrived before either starts, so they may take effect in the same instant, and `EXPIRE` finds the key. `EXPIRE`
//! needs a majority of the owners. So the commands are joined only if the `SET` needs one too, and no stand-in can count for it.

use crate::{
    driver::Driver,
    redis::connection::{Connection, Ready},
    state::queues::Seq,
};
use bytes::{Bytes, BytesMut};
use clockwise_commands::{Call, Change, Command};
use clockwise_core::{
    protocol::request::{Level, Outcome, Request},
    records::slot::Slot,
};
use clockwise_wire::resp::RequestParser;

/// The part number of a joined request, which has the place of the `SET`. The `EXPIRE` has the next place.
pub(crate) const PART: u32 = 1;

/// The name of the command and the instant that it sets, if it may be joined with the `SET` of `request`.
pub(crate) fn expiry(
    client: &Connection,
    driver: &Driver,
    request: &Request,
    command: &[u8],
) -> Option<(&'static str, u64)> {
    let session = &client.session;
    // The input does not follow the commands of a transaction.
    if client.due.is_some() || !needs_majority(session.levels.write, driver, &request.key) {
        return None;
    }
    let mut command = BytesMut::from(command);
    let args = RequestParser::new(true).next(&mut command).ok()??;
    if !command.is_empty() {
        return None;
    }
    let mut call = Call::parse(&args).ok()?;
    session.enter_database(&mut call);
    let Command::Modify { key, change: Change::Expire { ms, from_now, only_if: None } } = call.command else {
        return None;
    };
    let wall_ms = driver.reading.now.wall_ms;
    let at_ms = u64::try_from(ms).ok()?.saturating_add(if from_now { wall_ms } else { 0 });
    let is_allowed = session.login.is_unrestricted() || session.login.user().check(&args).is_ok();
    // An instant in the past deletes the key.
    (key == request.key && at_ms > wall_ms && is_allowed).then_some((call.spec.name, at_ms))
}

/// Whether a write of the connection is done only when a majority of the key's owners has it.
fn needs_majority(level: Level, driver: &Driver, key: &Bytes) -> bool {
    driver.core().map(|core| core.record()).is_some_and(|record| {
        let owners = record.layout().replicas();
        let has_no_stand_ins = level.strict || record.stand_ins(Slot::of(key)).is_empty();
        2 * level.need.of(owners) > owners && has_no_stand_ins && record.next().is_none()
    })
}

/// Finishes the `EXPIRE` behind the `SET` at `set`, whose write has ended with this outcome.
pub(super) fn on_outcome(client: &mut Connection, set: Seq, outcome: &Outcome) {
    let failure = match outcome {
        Outcome::Written(written) => {
            // A layout change may have brought stand-ins meanwhile.
            let (required, acks) = (written.receipt.required, &written.receipt.acks);
            let acked = acks.iter().filter(|ack| ack.owner).count() as u8;
            if acked >= required || usize::from(acked) == acks.len() {
                return on_written(client, set);
            }
            Outcome::Unknown { required, acked }
        }
        failure => failure.clone(),
    };
    client.finish(set + 1, 0, |pending| Ready::One(pending, Box::new(failure)));
}

/// Finishes the `EXPIRE` behind the `SET` at `set`, whose write a majority of the owners has.
pub(crate) fn on_written(client: &mut Connection, set: Seq) {
    // The `SET` is still open, so the reply waits for its turn.
    client.finish(set + 1, 0, Ready::Done);
}
