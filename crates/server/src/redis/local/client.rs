//! Commands about the connection itself: `HELLO`, `CLIENT …` and `CW.SESSION`.

use super::{authentication, reply::LocalReply, users::visible_user};
use crate::{
    driver::Driver,
    redis::{
        connection::Connection,
        session::{Session, Silence},
    },
    state::{Levels, queues::Purpose},
};
use clockwise_commands::{ClientCommand, Hello, HelloReply, ReplyMode, SessionChange};
use clockwise_core::protocol::request::{Level, Rejected};
use clockwise_wire::resp::Reply;

pub(crate) fn hello(hello: Hello, client: &mut Connection, driver: &Driver) -> LocalReply {
    if let Some((user, password)) = &hello.credentials
        && let Err(text) = authentication::log_in(Some(user), password, client, driver)
    {
        return LocalReply::error(text);
    }
    let session = &mut client.session;
    if !session.login.is_admitted() {
        return LocalReply::error(
            "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO \
                 <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP \
                 protocol version at the same time",
        );
    }
    session.protocol = hello.protocol.unwrap_or(session.protocol);
    if let Some(name) = hello.name {
        session.name = name.to_vec();
    }
    if hello.asks_namespace {
        let place = session.login.tenancy().and_then(|it| it.namespace());
        let reply = session.login.namespace().zip(place).map_or(Reply::Null, |(name, place)| {
            Reply::Array(vec![Reply::Bulk(name.to_owned().into()), Reply::Integer(place.id().into())])
        });
        return LocalReply::of(reply);
    }
    let reply = HelloReply {
        has_tracking: client.session.login.tenancy().is_some(),
        id: client.id,
        mode: client.port.mode(),
    };
    LocalReply::with(move |writer| reply.write(writer))
}

pub(crate) fn run(command: ClientCommand, client: &mut Connection, driver: &Driver) -> LocalReply {
    let session = &mut client.session;
    match command {
        ClientCommand::SetName(name) => session.name = name.to_vec(),
        ClientCommand::SetLibraryName(name) => session.library = name.to_vec(),
        ClientCommand::SetLibraryVersion(version) => session.library_version = version.to_vec(),
        ClientCommand::NoEvict(_) | ClientCommand::NoTouch(_) => {}
        ClientCommand::Id => {
            let id = i64::try_from(client.id).unwrap_or(i64::MAX);
            return LocalReply::with(move |writer| writer.integer(id));
        }
        ClientCommand::GetName => {
            let name = session.name.clone();
            return LocalReply::with(move |writer| writer.optional((!name.is_empty()).then_some(&name[..])));
        }
        ClientCommand::Info => {
            let line = client.describe(driver.reading.now.mono_ms);
            return LocalReply::with(move |writer| writer.verbatim(line.as_bytes()));
        }
        ClientCommand::List(filter) => return LocalReply::FromShards(Purpose::List(filter)),
        ClientCommand::Kill(kill) => {
            let policy = driver.shared.policy.current();
            if let Some(user) =
                kill.user.as_ref().filter(|user| visible_user(&policy.users, &session.login, user).is_none())
            {
                let text = format!("ERR No such user '{}'", clockwise_wire::error::echo(user));
                return LocalReply::error(text);
            }
            let by = client.id;
            return LocalReply::FromShards(Purpose::Kill(kill, by));
        }
        ClientCommand::Unblock { id, error } => {
            return LocalReply::FromShards(Purpose::Unblock { id, error });
        }
        ClientCommand::Pause { ms, writes_only } => {
            let until_ms = driver.reading.now.mono_ms.saturating_add(ms);
            driver.shared.admin.pause.set(until_ms, writes_only);
        }
        ClientCommand::Reply(mode) => return choose_replies(mode, session),
    }
    LocalReply::ok()
}

/// `CLIENT REPLY`: only `ON` has a reply itself.
fn choose_replies(mode: ReplyMode, session: &mut Session) -> LocalReply {
    session.silence = match mode {
        ReplyMode::On => Silence::Nothing,
        ReplyMode::Off => Silence::All,
        // `SKIP` has no effect while all replies are off.
        ReplyMode::Skip if session.silence == Silence::All => Silence::All,
        ReplyMode::Skip => Silence::Next,
    };
    match mode {
        ReplyMode::On => LocalReply::ok(),
        ReplyMode::Off | ReplyMode::Skip => LocalReply::Silent,
    }
}

/// `CW.SESSION`: sets the levels and the timeout of the connection, or shows them if there are no arguments.
pub(crate) fn choose_levels(change: SessionChange, session: &mut Session, driver: &Driver) -> LocalReply {
    let replicas = driver.core().map(|core| core.layout().replicas());
    let (read, write) = change.levels(session.levels.read, session.levels.write);
    let above = |level: Level| replicas.is_some_and(|replicas| level.need.of(replicas) > replicas);
    if let Some(level) = [read, write].into_iter().find(|level| above(*level)) {
        let replicas = replicas.unwrap_or_default();
        let required = level.need.of(replicas) as u8;
        let why = Rejected::AboveReplicas { required, replicas: replicas as u8 };
        return LocalReply::error(clockwise_commands::Failure::Rejected(why).text());
    }
    session.chosen.merge(&change);
    let defaults = driver.shared.run_time.requests();
    session.follow(defaults);
    if !change.is_query() {
        return LocalReply::ok();
    }
    // In a namespace, the session's own read level says whether a lease may answer.
    let Levels { read, write, .. } =
        Levels::new(defaults.levels, session.login.user().levels(), &session.chosen);
    let timeout_ms = session.timeout_ms;
    LocalReply::with(move |writer| {
        writer.map(5);
        for (name, level) in [("r", read), ("w", write)] {
            writer.bulk(name.as_bytes());
            writer.bulk(level.need.to_string().as_bytes());
        }
        for (name, strict) in [("r_level", read.strict), ("w_level", write.strict)] {
            writer.bulk(name.as_bytes());
            writer.bulk(if strict { b"strict" } else { b"sloppy" });
        }
        writer.bulk(b"timeout_ms");
        writer.integer(i64::try_from(timeout_ms).unwrap_or(i64::MAX));
    })
}
