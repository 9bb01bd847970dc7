//! Clients that send a read-modify-write with a retry token, and repeat it until they know that it is done.

use crate::{
    client::ClientAnswer,
    clock::WALL_BASE_MS,
    event::Event,
    history::{Operation, What, value_of},
    world::World,
};
use clockwise_core::{
    protocol::request::{Op, Request},
    records::version::RetryToken,
};

/// How many times a client repeats a request.
const REPEATS: u8 = 8;
/// How long each try may take, in milliseconds.
const TRY_MS: u64 = 400;

/// The retry token of an operation. Some clients use one name with rising numbers, and some operations have no token.
fn token(operation: &Operation, number: u64) -> Option<RetryToken> {
    let name = |made_us: u64, rest: u64| {
        u128::from(WALL_BASE_MS + made_us / 1_000) << 80 | 7 << 76 | u128::from(rest)
    };
    match number % 4 {
        0 => None,
        1 => Some(RetryToken { name: name(0, operation.client as u64), number }),
        _ => Some(RetryToken { name: name(operation.invoked_us, number), number: 0 }),
    }
}

/// The request for a read-modify-write.
pub fn change(operation: &Operation, number: u64) -> Op {
    let change = value_of(number, 0);
    match token(operation, number) {
        Some(token) => Op::Once { token, change },
        None => Op::Rmw { change },
    }
}

impl World {
    /// Repeats a read-modify-write whose outcome is unknown. False if it is not repeated.
    pub fn repeats(&mut self, client: usize, number: u64, answer: &mut Option<ClientAnswer>) -> bool {
        let operation = &self.history.operations[number as usize];
        let who = &mut self.clients[client];
        let named = matches!(operation.what, What::Append) && token(operation, number).is_some();
        let is_refusal = matches!(answer, Some(ClientAnswer::Rejected(_) | ClientAnswer::Refused));
        let is_unclear = matches!(answer, None | Some(ClientAnswer::Unknown | ClientAnswer::Broken));
        if !named || !(is_unclear || is_refusal && who.tries > 0) {
            return false;
        }
        if self.healing || who.tries == REPEATS {
            // An earlier try may have been applied.
            *answer = None;
            return false;
        }
        who.tries += 1;
        who.move_on(self.servers.len());
        let server = who.server(self.servers.len());
        let (op, level) = (change(operation, number), operation.level);
        let key = self.history.keys[operation.key].name.clone();
        self.stats.repeats += 1;
        self.queue.after((TRY_MS + 100) * 1_000, Event::Timeout { client, operation: number });
        self.send_request(server, number, Request { key, op, level, timeout_ms: TRY_MS }, None);
        true
    }
}
