//! What automatic scaling asks of the cluster, with the plans that operators make.

use super::{Failed, Known, Members, Wishes, begin, give_up, members::Answers, plan::plan, random};
use crate::{cli::server::ServerFlags, client::ScaleView};

/// The cluster ports of new servers that wait, as all members know them.
pub(crate) fn waiting(server: &ServerFlags) -> Result<Vec<String>, Failed> {
    Ok(Members::of(server)?.waiting().into_iter().collect())
}

/// Adds new servers and removes members. Returns when the change has begun.
pub(crate) fn change(server: &ServerFlags, add: Vec<String>, remove: Vec<String>) -> Result<(), Failed> {
    let mut members = Members::of(server)?;
    members.look();
    let wishes = Wishes { add, remove, ..Wishes::default() };
    let known = Known::ask(&members, &wishes.new_servers(), server.password()?.as_deref())?;
    let plan = plan(&known, &wishes, &mut random)?;
    // An operator may remove a dead server and lose what only that one has. A machine must not.
    if let Some(dead) = plan.wanted.dead.first() {
        return Err(format!("{dead} does not answer").into());
    }
    Ok(begin(&mut members, plan.on, &plan.wanted)?)
}

/// Gives up the change that is under way.
pub(crate) fn abort(server: &ServerFlags) -> Result<(), Failed> {
    Ok(give_up(&mut Members::of(server)?)?)
}

/// How automatic scaling stands, as each member sees it.
pub(crate) fn views(server: &ServerFlags) -> Result<Answers<ScaleView>, Failed> {
    let members = Members::of(server)?;
    Ok(members.each(|client| client.json(&[b"CW.SCALE", b"STATUS"])))
}

/// Tells every member something about automatic scaling.
pub(crate) fn tell(server: &ServerFlags, what: &[u8]) -> Result<Answers<()>, Failed> {
    let members = Members::of(server)?;
    Ok(members.each(|client| client.call(&[b"CW.SCALE", what]).map(drop)))
}
