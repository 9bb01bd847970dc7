//! Chooses the layout of a restored cluster among the layouts of the backup copies, or refuses the copies. Reads and writes no files.

mod slots;

#[cfg(test)]
mod tests;

pub use slots::CopyFacts;

use crate::{
    error::{Error, Result, bail, err},
    random::{draw, os_random},
};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    membership::layout_log::LayoutRecord,
    placement::layout::{Addresses, Layout, LayoutSpec},
    records::{slot::Slot, version::SlotState},
};
use sha2::{Digest, Sha256};
use slots::{Fit, fit};
use std::{cmp::Reverse, collections::BTreeSet, str::FromStr};

/// The new address of a member, from `--address`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewAddress {
    member: String,
    host: String,
    port: u16,
}

impl FromStr for NewAddress {
    type Err = Error;

    fn from_str(text: &str) -> Result<NewAddress> {
        let expected = || err!(Invalid, "`{text}` is not MEMBER=HOST:PORT, such as s1=10.0.0.1:7001");
        let (member, address) = text.split_once('=').ok_or_else(expected)?;
        let (host, port) = address.rsplit_once(':').ok_or_else(expected)?;
        let port = port.parse().ok().filter(|port| *port > 0).ok_or_else(expected)?;
        if member.is_empty() || host.is_empty() {
            return Err(expected());
        }
        Ok(NewAddress { member: member.to_owned(), host: host.to_owned(), port })
    }
}

/// What the operator asks for.
#[derive(Default)]
pub struct RestoreRequest<'a> {
    /// Restores only some members. The id of the new cluster is computed from this name.
    pub name: Option<&'a str>,
    /// The members that move.
    pub addresses: &'a [NewAddress],
    /// Also restores copies that may lack acknowledged writes.
    pub accept_loss: bool,
}

/// How the copies are restored.
#[derive(Debug)]
pub struct RestorePlan {
    /// The first layout record of the new cluster. Copies of members that are not in this record are not used.
    pub record: LayoutRecord,
    /// What may be lost, if the operator has accepted that.
    pub loss: Option<String>,
    fit: Fit,
}

impl RestorePlan {
    /// The slots that a member must fetch from the others, with their initial states.
    pub fn fetches(&self, member: MemberNumber) -> &[(Slot, SlotState)] {
        self.fit.fetches.get(&member).map_or(&[], Vec::as_slice)
    }

    /// Re-evaluates the slots under the same layout, once more is known about the copies.
    pub fn judge_again(&mut self, copies: &[CopyFacts<'_>], request: &RestoreRequest<'_>) -> Result<()> {
        self.fit = fit(copies, self.record.layout());
        self.loss = loss(copies, &self.fit, request)?;
        Ok(())
    }
}

/// Plans the restore. The error says why the copies are refused.
pub fn plan(copies: &[CopyFacts<'_>], request: &RestoreRequest<'_>) -> Result<RestorePlan> {
    let mut by_age = copies.to_vec();
    by_age.sort_by_key(|copy| Reverse(copy.layout.epoch()));
    let newest = by_age.first().ok_or_else(|| err!(NotFound, "there is no copy to restore"))?.layout;
    check_one_cluster(&by_age)?;
    let (layout, fit) = choose(&by_age, request)?;
    let loss = loss(copies, &fit, request)?;
    let highest = copies.iter().map(|copy| copy.highest_number).fold(MemberNumber(0), Ord::max);
    let mut spec = LayoutSpec { epoch: newest.epoch(), ..layout.spec().clone() };
    spec.cluster = match request.name {
        None => draw(&mut os_random)?,
        Some(name) if spec.epoch == Epoch(1) => derive(&[&spec.cluster, name.as_bytes()]),
        // This machine cannot check the copies that are restored elsewhere. So the cluster id depends on the layout: copies
        // with a different layout get a different id, and their servers refuse each other.
        Some(name) => {
            let contents = layout.at(spec.epoch).encode();
            derive(&[&spec.cluster, name.as_bytes(), &contents, &highest.0.to_le_bytes()])
        }
    };
    for member in &mut spec.members {
        member.node = NodeId(derive(&[&spec.cluster, &member.number.0.to_le_bytes()]));
    }
    for address in request.addresses {
        let is_named = |number: MemberNumber| number.to_string() == address.member;
        match spec.members.iter_mut().find(|member| is_named(member.number)) {
            Some(member) => {
                member.addresses = moved(&member.addresses, address).ok_or_else(|| {
                    err!(Invalid, "--address: the other ports of {} would not be ports", address.member)
                })?;
            }
            None if copies.iter().any(|copy| is_named(copy.member)) => {}
            None => bail!(Invalid, "--address: there is no member `{}`", address.member),
        }
    }
    let record = Layout::like(spec, &[layout]).and_then(|layout| LayoutRecord::restored(layout, highest));
    Ok(RestorePlan {
        record: record.map_err(|error| err!(Invalid, "the copies make no layout: {error}"))?,
        loss,
        fit,
    })
}

/// `copies` are in the order of their epochs.
fn check_one_cluster(copies: &[CopyFacts<'_>]) -> Result<()> {
    for (one, other) in copies.iter().zip(copies.iter().skip(1)) {
        let both = format!("{} and {}", one.path.display(), other.path.display());
        let (one, other) = (one.layout.spec(), other.layout.spec());
        if one.cluster != other.cluster {
            bail!(Invalid, "{both} are copies of two clusters: restore each by itself");
        }
        if one.epoch == other.epoch && one != other {
            bail!(
                Invalid,
                "{both} are copies of two parts of a cluster that went on apart: restore one part"
            );
        }
    }
    let mut members = BTreeSet::new();
    match copies.iter().find(|copy| !members.insert(copy.member)) {
        Some(CopyFacts { path, member, .. }) => {
            Err(err!(Invalid, "{} is a second copy of {member}: give one of each member", path.display()))
        }
        None => Ok(()),
    }
}

/// The newest layout that the copies fit, or else the newest of all. `copies` begin with the newest.
fn choose<'a>(copies: &[CopyFacts<'a>], request: &RestoreRequest<'_>) -> Result<(&'a Layout, Fit)> {
    let lacking = |layout: &Layout| -> Vec<String> {
        let numbers = layout.spec().members.iter().map(|member| member.number);
        numbers
            .filter(|other| copies.iter().all(|copy| copy.member != *other))
            .map(|other| other.to_string())
            .collect()
    };
    let mut layouts: Vec<&Layout> = copies.iter().map(|copy| copy.layout).collect();
    layouts.dedup_by(|one, other| one.has_contents_of(other.spec()));
    let newest = layouts[0];
    let may_be_newest = request.name.is_some() || lacking(newest).is_empty();
    let older = layouts[1..].iter().copied().filter(|layout| lacking(layout).is_empty());
    let candidates = may_be_newest.then_some(newest).into_iter().chain(older);
    match candidates.map(|layout| (layout, fit(copies, layout))).find(|(_, fit)| fit.unsound.is_empty()) {
        Some(found) => Ok(found),
        None if may_be_newest => Ok((newest, fit(copies, newest))),
        None => Err(err!(
            NotFound,
            "there is no copy of {}. Give the copies of all members; or say --as NAME, with the same name wherever copies of \
             this cluster are restored",
            lacking(newest).join(", ")
        )),
    }
}

/// What may be lost, in words. That is an error unless the operator accepts it.
fn loss(copies: &[CopyFacts<'_>], fit: &Fit, request: &RestoreRequest<'_>) -> Result<Option<String>> {
    let Some(first) = fit.unsound.first() else { return Ok(None) };
    let state = |copy: &CopyFacts<'_>| {
        let filling = match copy.incomplete.len() {
            0 => String::new(),
            slots => format!(" and was filling {slots} slots"),
        };
        format!("{} has epoch {}{filling}", copy.member, copy.layout.epoch().0)
    };
    let cause = match copies.iter().all(|copy| copy.layout.has_contents_of(copies[0].layout.spec())) {
        true => "too many of their owners were incomplete",
        false => "the layout changed between the copies, and too few of their owners held them",
    };
    let loss = format!(
        "{} slots, the first of them {}, may lack acknowledged writes: {cause} ({})",
        fit.unsound.len(),
        first.number(),
        copies.iter().map(state).collect::<Vec<_>>().join(", ")
    );
    if request.accept_loss {
        Ok(Some(loss))
    } else {
        Err(err!(DataLoss, "{loss}. Use another backup, or say --accept-loss"))
    }
}

/// Moves all four addresses to another host and cluster port. The distances between the ports stay the same.
fn moved(old: &Addresses, to: &NewAddress) -> Option<Addresses> {
    let port = |address: &str| address.rsplit_once(':').and_then(|(_, port)| port.parse::<i32>().ok());
    let cluster = port(&old.cluster)?;
    let at = |address: &str| {
        let port = port(address)? - cluster + i32::from(to.port);
        u16::try_from(port).ok().filter(|port| *port > 0).map(|port| format!("{}:{port}", to.host))
    };
    Some(Addresses {
        peer: at(&old.peer)?,
        cluster: at(&old.cluster)?,
        plain: at(&old.plain)?,
        http: at(&old.http)?,
    })
}

/// Bytes that depend on these parts only, so that every machine computes the same.
fn derive<const N: usize>(parts: &[&[u8]]) -> [u8; N] {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_le_bytes());
        hash.update(part);
    }
    *hash.finalize().first_chunk().expect("at most 32 bytes are asked for")
}
