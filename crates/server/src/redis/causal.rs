//! `CW.SET` and `CW.DEL`: writes with a context of the client.

use super::{execute::Start, render::Shape};
use crate::shard::ShardState;
use bytes::Bytes;
use clockwise_core::{
    request::{Basis, Op, Rejected},
    shard::Rmw,
    version::Token,
};
use clockwise_wire::command::Wish;

impl ShardState {
    /// Starts a write that replaces what its context covers. `checked`: only if that is all that is there.
    pub(super) fn write_causal(
        &mut self,
        start: Start,
        key: Bytes,
        (context, checked): (Option<Bytes>, bool),
        wish: Wish,
        op: impl FnOnce(Basis) -> Op,
    ) {
        if checked && self.shared.settings.rmw == Rmw::Available {
            let text =
                "ERR IF needs the setting rmw = linearizable: otherwise no majority compares the context";
            return self.say(start, |writer| writer.error(text));
        }
        if checked && self.refuses_change(start) {
            return;
        }
        let token = match self.open_context(&key, context) {
            Ok(token) => token,
            Err(why) => return self.refuse(start, why),
        };
        let (basis, shape) = match checked {
            true => (Basis::Checked(token), Shape::Checked(key.clone())),
            false => (Basis::Causal(token), Shape::Context(key.clone())),
        };
        self.start_one(start, key, op(basis), Some(wish), shape);
    }

    fn open_context(&self, key: &[u8], context: Option<Bytes>) -> Result<Token, Rejected> {
        let Some(context) = context else { return Ok(Token::EMPTY) };
        let core = self.core.as_ref().ok_or(Rejected::NotReady)?;
        Token::open(context, &core.layout().spec().token_key, key).map_err(|_| Rejected::BadContext)
    }
}
