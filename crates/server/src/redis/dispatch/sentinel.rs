//! Checks and parses the commands of the Sentinel port. No other command gets past this module, whatever the user may do elsewhere.

use crate::{
    redis::{connection::Connection, render::SentinelReplies},
    state::{Shared, cluster::sentinel::NoMaster},
};
use clockwise_commands::{Call, Command, PubSubCommand, SENTINEL, SentinelQuery, resolve};
use clockwise_core::records::key::Database;
use clockwise_wire::{
    error::{NOT_AUTHENTICATED, WireError},
    resp::{Args, Reply},
};

/// The commands that work as on the other ports.
const COMMON: &str = "auth client|getname client|id client|info client|setinfo client|setname echo hello ping psubscribe punsubscribe \
                      quit reset subscribe unsubscribe";
/// The most memory for the subscriptions of one connection, which may be unauthenticated.
const SUBSCRIPTIONS_BYTES: usize = 64 * 1024;

/// What happens with a command.
pub(super) enum SentinelStep {
    Run(Call),
    /// It is parsed again at the next tick.
    Wait,
    /// The only answer at which all libraries ask the next Sentinel. Predis gives up at null, and redis-rb 4 at any error.
    Close,
}

pub(super) fn parse(
    args: &Args,
    client: &mut Connection,
    shared: &Shared,
) -> Result<SentinelStep, WireError> {
    let is_sentinel = args.get(0).is_some_and(|name| name.eq_ignore_ascii_case(b"sentinel"));
    let spec = if is_sentinel { &SENTINEL } else { resolve(args)? };
    let subscriber = client.subscriber.as_ref();
    let reply = match spec.name {
        // Lettuce asks only the first Sentinel whose handshake succeeds. Other libraries treat this code as a failed connection.
        "hello" if shared.sentinel.is_cut_off_from_all() => {
            return Err(WireError::answer("LOADING this server reaches no majority: ask another Sentinel"));
        }
        name if COMMON.split(' ').any(|common| common == name) => {
            let call = Call::parse_in(args, Database::ZERO)?;
            let is_full = subscriber.is_some_and(|it| it.memory_bytes() > SUBSCRIPTIONS_BYTES);
            return match call.command {
                Command::PubSub(PubSubCommand::Subscribe(..)) if is_full => {
                    Err(WireError::answer("ERR too many subscriptions for a connection to the Sentinel port"))
                }
                _ => Ok(SentinelStep::Run(call)),
            };
        }
        _ if !client.session.login.is_admitted() => return Err(WireError::answer(NOT_AUTHENTICATED)),
        _ if subscriber.is_some_and(|it| it.is_restricted(client.session.protocol)) => {
            return Err(WireError::answer("ERR Can't execute 'sentinel': a subscriber needs RESP3 for that"));
        }
        "sentinel" => {
            let query = SentinelQuery::parse(args)?;
            shared.sentinel.note_use();
            if let SentinelQuery::About(_, name) = query
                && let Some(name) = shared.sentinel.known_name(name)
            {
                client.session.login.note_master(name);
            }
            let replies = SentinelReplies::new(shared, &client.session.login);
            if let Some(named) = replies.address(query) {
                client.named_master = Some(Box::new(named));
            }
            match replies.obstacle(query) {
                Some(NoMaster::Pending) => return Ok(SentinelStep::Wait),
                Some(NoMaster::AskAnother) => return Ok(SentinelStep::Close),
                Some(NoMaster::Nowhere) | None => replies.answer(query),
            }
        }
        // rueidis sends this on every connection. The port has no keys to track.
        "client|tracking" => Reply::Simple("OK".into()),
        "role" => SentinelReplies::new(shared, &client.session.login).role(),
        "info" => {
            SentinelReplies::new(shared, &client.session.login).info(&args.iter().skip(1).collect::<Vec<_>>())
        }
        name => {
            let text = format!(
                "ERR unknown command '{name}' on the Sentinel port: SENTINEL GET-MASTER-ADDR-BY-NAME names the port for data"
            );
            return Err(WireError::Answer(text.into()));
        }
    };
    // The row of `INFO` would make the reply wait as a barrier.
    Ok(SentinelStep::Run(Call { spec: &SENTINEL, command: Command::Reply(reply) }))
}
