//! Edits of the policy: what each one does to the document, and how it can fail.

use crate::{
    FeedEdit, NamespaceEdit, Rules, Users,
    document::{ClusterPolicy, POLICY_BYTES, PolicyChange, PolicyVersion},
};
use bytes::Bytes;
use std::{collections::BTreeMap, fmt};

/// The most bytes of users and settings. The rest of the document is for the list of changes.
const CONTENT_BYTES: usize = POLICY_BYTES / 4 * 3;
/// The longest author and the longest summary of a change, in characters.
const TEXT_CHARS: usize = 200;

/// A change that an operator asks for.
#[derive(Clone)]
pub enum PolicyEdit {
    /// `ACL SETUSER`: creates the user if necessary, and applies the rules in order.
    SetUser {
        /// The user's name.
        name: Bytes,
        /// The rules.
        rules: Rules,
    },
    /// `ACL DELUSER`.
    DeleteUsers(Vec<Bytes>),
    /// Sets each setting to its text, or unsets it. The caller has checked names and values.
    SetSettings(BTreeMap<String, Option<String>>),
    /// `CW.NAMESPACE`.
    Namespace(NamespaceEdit),
    /// `CW.CHANGES`, or the end of a feed.
    Feed(FeedEdit),
}

/// Shows only the kind, because rules hold hashes of passwords.
impl fmt::Debug for PolicyEdit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            PolicyEdit::SetUser { .. } => "SetUser",
            PolicyEdit::DeleteUsers(_) => "DeleteUsers",
            PolicyEdit::SetSettings(_) => "SetSettings",
            PolicyEdit::Namespace(_) => "Namespace",
            PolicyEdit::Feed(_) => "Feed",
        })
    }
}

/// The result of an edit that has taken effect, or that had nothing to change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Edited {
    /// A version that has the edit.
    pub version: PolicyVersion,
    /// For [`PolicyEdit::DeleteUsers`]: how many users were deleted.
    pub count: Option<usize>,
}

/// Why an edit has failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum EditError {
    /// Not applied, and the same edit would fail again. The text begins with the code of the error.
    Refused(String),
    /// Not applied, for this reason. A retry may succeed.
    TryAgain(String),
    /// Possibly applied.
    Unknown,
}

/// The error for a Redis client, which begins with its code.
impl fmt::Display for EditError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            EditError::Refused(text) => f.write_str(text),
            EditError::TryAgain(why) => write!(f, "TRYAGAIN users and settings are unchanged: {why}"),
            EditError::Unknown => f.write_str(
                "UNKNOWN the change of users or settings was not confirmed by a majority in time applied=maybe",
            ),
        }
    }
}

/// How an edit ends.
pub type EditResult = Result<Edited, EditError>;

/// What the list of changes notes about an edit.
#[derive(Clone, Copy, Debug)]
pub struct EditStamp<'a> {
    /// Who makes the edit.
    pub author: &'a str,
    /// Milliseconds since 1970.
    pub time_ms: u64,
    /// The epoch of the layout.
    pub epoch: u64,
    /// A random number.
    pub id: u64,
}

impl PolicyEdit {
    /// Applies the edit and raises the version. After an error, or if nothing changes, the policy stays as it is.
    pub fn apply(&self, policy: &mut ClusterPolicy, stamp: EditStamp<'_>) -> EditResult {
        let (mut users, mut settings) = (policy.users.clone(), policy.settings.clone());
        let (mut namespaces, mut feeds, mut count) = (policy.namespaces.clone(), policy.feeds.clone(), None);
        match self {
            PolicyEdit::SetUser { name, rules } => {
                users.set(name, rules).map_err(EditError::Refused)?;
                policy.namespace_of(users.get(name).expect("it was just set")).map_err(EditError::Refused)?;
            }
            PolicyEdit::Namespace(edit) => edit
                .apply(&mut namespaces, &mut users, stamp.time_ms, stamp.id)
                .map_err(EditError::Refused)?,
            PolicyEdit::Feed(edit) => {
                feeds.apply(edit, stamp.time_ms, stamp.id).map_err(EditError::Refused)?
            }
            PolicyEdit::DeleteUsers(names) => count = Some(users.delete(names).map_err(EditError::Refused)?),
            PolicyEdit::SetSettings(changes) => {
                for (name, text) in changes {
                    match text {
                        Some(text) => settings.insert(name.clone(), text.clone()),
                        None => settings.remove(name),
                    };
                }
            }
        }
        feeds.keep_those_of(&namespaces);
        let [before, after] = [
            (&policy.users, &policy.settings, &policy.namespaces, &policy.feeds),
            (&users, &settings, &namespaces, &feeds),
        ]
        .map(|content| serde_json::to_vec(&content).expect("all keys of maps are strings"));
        if after.len() > CONTENT_BYTES.max(before.len()) {
            return Err(too_large());
        }
        if after != before {
            let summary = shortened(&self.summary(&policy.users));
            (policy.users, policy.settings, policy.namespaces, policy.feeds) =
                (users, settings, namespaces, feeds);
            let PolicyVersion { epoch, number, .. } = policy.version;
            let number = number.saturating_add(1);
            policy.version = PolicyVersion { epoch: epoch.max(stamp.epoch), number, id: stamp.id };
            policy.changes.push_back(PolicyChange {
                number,
                id: stamp.id,
                time_ms: stamp.time_ms,
                author: shortened(stamp.author),
                summary,
                later: Default::default(),
            });
        }
        Ok(Edited { version: policy.version, count })
    }

    /// Describes an edit that was applied to `users`, without passwords and hashes.
    fn summary(&self, users: &Users) -> String {
        let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
        match self {
            PolicyEdit::SetUser { name, rules } => {
                format!("set user {} {rules}", text(name)).trim_end().to_owned()
            }
            PolicyEdit::Namespace(edit) => edit.summary(),
            PolicyEdit::Feed(edit) => edit.summary(),
            PolicyEdit::DeleteUsers(names) => {
                // Any other argument could read as the names of users that stay.
                let deleted = names.iter().filter(|name| users.get(name).is_some());
                format!("{DELETE_USER}{}", deleted.map(text).collect::<Vec<_>>().join(" "))
            }
            PolicyEdit::SetSettings(changes) => {
                let changes = changes.iter().map(|(name, text)| match text {
                    Some(text) => format!("set {name} {text}"),
                    None => format!("unset {name}"),
                });
                changes.collect::<Vec<_>>().join(", ")
            }
        }
    }
}

/// The beginning of the summary of [`PolicyEdit::DeleteUsers`]. The names follow.
const DELETE_USER: &str = "delete user ";

impl ClusterPolicy {
    /// Whether one of the listed changes after the version with this number has deleted the user.
    pub fn has_deleted(&self, name: &[u8], after: u64) -> bool {
        let later = self.changes.iter().rev().take_while(|change| change.number > after);
        let deletes = later.filter_map(|change| change.summary.strip_prefix(DELETE_USER));
        deletes.flat_map(|names| names.split(' ')).any(|deleted| deleted == String::from_utf8_lossy(name))
    }

    /// Whether [`Self::has_deleted`] may overlook a deletion, because the list of changes or a summary was cut.
    pub fn may_hide_deletion(&self, after: u64) -> bool {
        let mut later = self.changes.iter().rev().take_while(|change| change.number > after);
        self.changes.front().is_some_and(|first| first.number > after.saturating_add(1))
            || later.any(|change| change.summary.starts_with(DELETE_USER) && change.summary.ends_with('…'))
    }
}

pub(crate) fn too_large() -> EditError {
    EditError::Refused(format!(
        "ERR users and settings may take at most {CONTENT_BYTES} bytes together: delete some first"
    ))
}

/// The text on one line, cut at [`TEXT_CHARS`].
fn shortened(text: &str) -> String {
    let mut chars = text.chars().map(|char| if char.is_control() { ' ' } else { char });
    let mut short: String = chars.by_ref().take(TEXT_CHARS).collect();
    short.extend(chars.next().map(|_| '…'));
    short
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deletion_is_found_although_the_name_is_in_use_again() {
        let set = PolicyEdit::SetUser { name: "shop".into(), rules: Rules::parse(&["on"], None).unwrap() };
        let mut policy = ClusterPolicy::default();
        for (id, edit) in
            (1..).zip([&set, &PolicyEdit::DeleteUsers(vec!["default other".into(), "shop".into()]), &set])
        {
            edit.apply(&mut policy, EditStamp { author: "admin", time_ms: 0, epoch: 1, id }).unwrap();
        }
        assert!(policy.has_deleted(b"shop", 1));
        assert!(!policy.has_deleted(b"shop", 2) && !policy.has_deleted(b"sho", 1));
        assert!(!policy.has_deleted(b"default", 1) && !policy.may_hide_deletion(0));
        policy.changes.drain(..2);
        assert!(policy.may_hide_deletion(1) && !policy.may_hide_deletion(2));
    }
}
