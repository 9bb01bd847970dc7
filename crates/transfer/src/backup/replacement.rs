//! Replaces the content of a namespace: the keys go into a staging namespace, and one edit of the policy switches to them.

use super::error::Result;
use crate::{
    Cluster, Progress, ReplyError, err,
    namespaces::{self, EDIT_TIMEOUT, NamespaceDefinition},
    retry::Retry,
};
use clockwise_admin::{
    change::inherit_pin, client::Client, hex::hex, random::random_bytes, view::PolicyView,
};

/// A staging namespace. It is removed when this is dropped before the switch.
pub(super) struct Replacement {
    cluster: Cluster,
    progress: Progress,
    name: String,
    pub(super) staged: NamespaceDefinition,
    is_switched: bool,
}

fn edit(client: &mut Client, words: &[&str]) -> crate::Result<()> {
    client.set_patience(EDIT_TIMEOUT)?;
    client.call_words(&[&["CW.NAMESPACE"], words].concat()).map(drop)
}

impl Replacement {
    /// Also removes what an earlier run has staged. If that one still runs, it fails: no two runs have the same staging name.
    pub(super) fn stage(cluster: &Cluster, name: &str, progress: &Progress) -> Result<Replacement> {
        let staging = format!("{name:.40}.restore-{}", hex(&random_bytes::<6>()?));
        let staged = Retry::new(cluster, progress).call(|client| {
            edit(client, &["STAGE", name, &staging])?;
            namespaces::find(client, &staging)
        });
        let staged = staged.map_err(|error| error.message)?;
        let inherited = cluster.client().and_then(|mut client| {
            let old = namespaces::find(&mut client, name)?.place;
            inherit_pin(&mut cluster.members(client.address())?, old.into(), staged.place.into())
        });
        // A restore may be urgent, so a server that is down must not prevent it.
        if let Err(why) = inherited {
            progress.warn(format!(
                "namespace {name} may get other servers, which `clockwise namespace move` can correct: {why}"
            ));
        }
        Ok(Replacement {
            cluster: cluster.clone(),
            progress: progress.clone(),
            name: name.to_owned(),
            staged,
            is_switched: false,
        })
    }

    /// Returns when no server can use the old keys any more.
    pub(super) fn switch(mut self) -> Result<()> {
        let (name, id) = (&self.name, self.staged.place.id().to_string());
        let mut retry = Retry::new(&self.cluster, &self.progress);
        let owners = retry.call(|client| namespaces::find(client, name))?.owners;
        let switched = retry.call(|client| {
            // Afterwards this server has the switch, and so has each that is up to date with it.
            edit(client, &["REPLACE", name, &id])?;
            let PolicyView { members, .. } = client.json(&[b"CW.POLICY"])?;
            let behind = members.iter().filter(|it| !it.up_to_date && owners.contains(&it.member));
            if 2 * behind.count() < owners.len() {
                return Ok(());
            }
            Err(err!(Unavailable, "no majority of its owners has confirmed the switch"))
        });
        self.is_switched = switched.is_ok();
        Ok(switched.map_err(|why| format!("namespace {name} has either all its old keys or all of the backup: {why}. Run the command again"))?)
    }
}

impl Drop for Replacement {
    fn drop(&mut self) {
        // This is safe after an unknown outcome too, because the switch takes the staging name away.
        let staging = &self.staged.name;
        if !self.is_switched
            && let Err(error) = self.cluster.client().and_then(|mut it| edit(&mut it, &["REMOVE", staging]))
            && error.decoded().is_none_or(ReplyError::may_pass)
        {
            self.progress.warn(format!(
                "the next run, or `clockwise namespace remove {staging}`, frees the space of this one"
            ));
        }
    }
}
