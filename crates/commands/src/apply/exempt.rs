//! Which changes may go on in a full namespace although they add a little.

use crate::{Change, Flag, table::resolve, without_envelope};
use bytes::Bytes;

impl Change {
    /// Whether an encoded change has no command that Redis refuses when its memory is full.
    pub fn is_exempt_from_oom(encoded: &Bytes) -> bool {
        Change::decode(&without_envelope(encoded)).is_some_and(|change| is_exempt(&change))
    }
}

fn is_exempt(change: &Change) -> bool {
    match change {
        Change::Command(args) => resolve(args).is_ok_and(|spec| !spec.has_flag(Flag::DenyOom)),
        Change::On { change, .. } | Change::Once { change, .. } | Change::Listed { change, .. } => {
            is_exempt(change)
        }
        Change::Transaction(changes) => changes.iter().all(is_exempt),
        Change::Eval(script) => {
            let header =
                script.text.strip_prefix(b"#!").and_then(|text| text.split(|byte| *byte == b'\n').next());
            header
                .is_some_and(|line| line.split(|byte| b" =,".contains(byte)).any(|flag| flag == b"allow-oom"))
        }
        Change::IfUnchanged { .. }
        | Change::IfUnwritten(_)
        | Change::Expire { .. }
        | Change::Persist
        | Change::IfResultsFit { .. }
        | Change::Delete
        | Change::PushBack { .. } => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clockwise_wire::resp::Args;

    #[test]
    fn only_a_push_that_takes_a_pop_back_is_exempt() {
        let push = Change::Command(Args::from_slices(&[b"lpush", b"q", b"job"]));
        assert!(!Change::is_exempt_from_oom(&push.encode()));
        assert!(Change::is_exempt_from_oom(
            &Change::PushBack { change: push.into(), expires_ms: None }.encode()
        ));
    }
}
