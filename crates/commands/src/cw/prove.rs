//! `CW.PROVE`: the login by cluster secret. `docs/internals/formats/login.md` describes the exchange.

use crate::{
    Command, ConnectionCommand, SecretProof, args::unhex, command::row::*, command::wrong_arity,
    server::connection::BEFORE_AUTH,
};
use alloc::boxed::Box;
use clockwise_wire::{error::WireError, resp::Args};

/// A client has at most two secrets, while one replaces the other.
const PROOFS: usize = 2;

pub(crate) static CW_PROVE: CommandSpec = command("cw.prove", Group::Connection, BEFORE_AUTH)
    .args(-1, "[nonce proof [proof]]")
    .docs("0.1.0", "Answers a challenge, or logs in with a proof of the cluster secret")
    .barrier()
    .parse(parse_prove);

fn parse_prove(args: &Args) -> Result<Command, WireError> {
    let Some(nonce) = args.get(1) else { return Ok(Command::Connection(ConnectionCommand::Prove(None))) };
    if !(1..=PROOFS).contains(&(args.len() - 2)) {
        return Err(wrong_arity("cw.prove"));
    }
    let proof =
        SecretProof { nonce: block(nonce)?, macs: args.iter().skip(2).map(block).collect::<Result<_, _>>()? };
    Ok(Command::Connection(ConnectionCommand::Prove(Some(Box::new(proof)))))
}

fn block(hex: &[u8]) -> Result<[u8; 32], WireError> {
    let bytes = (hex.len() == 64).then(|| unhex(hex)?.try_into().ok()).flatten();
    bytes.ok_or(WireError::answer("ERR invalid nonce or proof: expected 64 hex digits"))
}
