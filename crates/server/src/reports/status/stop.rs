//! Whether this server may stop now. A yes gives it a [turn](crate::state::cluster::stop_turn), which the other servers respect.

use super::health::safe_to_stop_with;
use crate::{
    limits::SERVER_CALL_MS,
    state::{Shared, cluster::stop_turn::StopIntent, queues::ShardMessage},
};
use clockwise_core::base::{ids::MemberNumber, varint::Reader};
use std::{collections::BTreeMap, time::Duration};
use tokio::{sync::oneshot, time::timeout};

/// Asks the other servers, and takes the turn if requests would succeed without this server and those that may stop.
pub(crate) async fn ask_to_stop(shared: &Shared) -> Result<(), String> {
    // A server that could not stop anyway takes no ticket, which would hold others back.
    safe_to_stop_with(shared, &|_| Some(StopIntent::Stays))?;
    let Some(me) = shared.own_number() else { return Ok(()) };
    let check = shared.stop_turn.lock().begin(me, shared.clock.read().now);
    let (sender, replies) = oneshot::channel();
    shared.mailboxes[0].post(ShardMessage::AskWhoStops { since_ms: check.ticket.since_ms, replies: sender });
    let replies = timeout(Duration::from_millis(2 * SERVER_CALL_MS), replies).await;
    let replies = replies.ok().and_then(Result::ok).ok_or("this server could not ask the others")?;
    let intents: BTreeMap<MemberNumber, StopIntent> = replies.into_iter().filter_map(intent).collect();
    safe_to_stop_with(shared, &|member| intents.get(&member).copied())?;
    let has_turn = shared.stop_turn.lock().take(check, shared.clock.read().now);
    if has_turn { Ok(()) } else { Err("another server has asked to stop at the same time".to_owned()) }
}

fn intent(mut reply: Reader) -> Option<(MemberNumber, StopIntent)> {
    let member = MemberNumber(reply.u64().ok()?.try_into().ok()?);
    Some((member, *StopIntent::ALL.get(usize::from(reply.u8().ok()?))?))
}
