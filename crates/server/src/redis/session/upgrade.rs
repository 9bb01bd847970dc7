//! What a client cannot use while a member runs an older version.

use crate::shared::Shared;
use clockwise_commands::{Call, Change, Command, PubSubCommand, limits::SHORT_MESSAGE_BYTES};
use clockwise_core::protocol::{message::ProtocolLevel, sizes::Sizes};
use clockwise_wire::resp::Args;

/// The protocol level that all members need for a change.
pub(crate) fn protocol_level(change: &Change) -> ProtocolLevel {
    match change {
        _ if change.carries_collection() => ProtocolLevel::V8,
        _ if change.needs_command_code() => ProtocolLevel::V5,
        _ => ProtocolLevel::V2,
    }
}

/// The error for a command that needs a protocol level which some member lacks.
pub(crate) fn lacking_level(level: ProtocolLevel, shared: &Shared) -> Option<String> {
    shared.membership().require(level, "does not know this command").err()
}

/// The error for a write that is too large for some member. The proposer checks what a change computes.
#[inline]
pub(crate) fn lacking_sizes(call: &Call, args: &Args, shared: &Shared) -> Option<String> {
    let Sizes { string_bytes, change_bytes, .. } = Sizes::SMALL;
    if args.frame_bytes() <= string_bytes {
        return None;
    }
    let has_long_argument = || args.iter().any(|argument| argument.len() > string_bytes);
    let is_large = match &call.command {
        Command::Set { .. } | Command::CausalSet { .. } | Command::MultiSet { .. } => has_long_argument(),
        Command::Modify { change, .. } => {
            let inner = if let Change::Once { change, .. } = change { &**change } else { change };
            // A script need not store its arguments, and a payload is longer than its value.
            let stores_arguments = !matches!(inner, Change::Eval(_)) && change.value_bytes() > string_bytes;
            change.value_bytes() > change_bytes || stores_arguments && has_long_argument()
        }
        Command::PubSub(PubSubCommand::Publish(it)) if it.message.len() > SHORT_MESSAGE_BYTES => {
            return shared.membership().require(ProtocolLevel::V11, "takes no message above 1 MiB").err();
        }
        _ => false,
    };
    is_large.then(|| shared.why_no_large_sizes()).flatten()
}
