//! `CW.ONCE` and `CW.TOKEN`: changes with a name, so that a client can send them again.

use super::execute::Start;
use crate::shard::ShardState;
use clockwise_core::{limits::RETRY_AHEAD_MS, request::Op, shard::Rmw, version::RetryToken};
use clockwise_wire::change::Change;

impl ShardState {
    /// The request for a change. `None`: it was refused.
    pub(super) fn op_of(&mut self, start: Start, change: &Change) -> Option<Op> {
        let Change::Once { token, change } = change else {
            return Some(Op::Rmw { change: change.encode() });
        };
        let refusal = if self.shared.settings.rmw == Rmw::Available {
            "ERR CW.ONCE needs the setting rmw = linearizable: otherwise nobody can tell what took effect"
        } else if RetryToken::made_ms(token.name) > self.reading.now.wall_ms + RETRY_AHEAD_MS {
            "ERR the token is from a clock that is more than a minute ahead: use CW.TOKEN"
        } else {
            return Some(Op::Once { token: *token, change: change.encode() });
        };
        self.say(start, |writer| writer.error(refusal));
        None
    }

    /// `CW.TOKEN`.
    pub(super) fn new_token(&mut self, start: Start) {
        let mut random = [0; 16];
        if getrandom::fill(&mut random).is_err() {
            return self.say(start, |writer| writer.error("ERR this machine has no random numbers"));
        }
        let token = uuid(self.reading.now.wall_ms, u128::from_be_bytes(random));
        self.say(start, |writer| writer.bulk(token.as_bytes()));
    }
}

/// A UUID of version 7.
fn uuid(wall_ms: u64, random: u128) -> String {
    let rest = random & !(0xf << 76) & !(0b11 << 62) & ((1 << 80) - 1);
    let digits = format!("{:032x}", u128::from(wall_ms) << 80 | 7 << 76 | 0b10 << 62 | rest);
    let parts = [(0, 8), (8, 12), (12, 16), (16, 20), (20, 32)].map(|(begin, end)| &digits[begin..end]);
    parts.join("-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_have_time_version_and_variant() {
        assert_eq!(uuid(0x0190_3c1e_7a5b, 0), "01903c1e-7a5b-7000-8000-000000000000");
        assert_eq!(uuid(0x0190_3c1e_7a5b, u128::MAX), "01903c1e-7a5b-7fff-bfff-ffffffffffff");
    }
}
