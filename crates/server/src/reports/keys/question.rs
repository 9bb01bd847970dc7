//! What a server asks the members for a report, and the filter that a member makes of it. `docs/internals/formats/key-reports.md` has the format.

use super::prefixes::Grouping;
use crate::access::namespaces::may_enter;
use base64::{Engine, engine::general_purpose::STANDARD};
use clockwise_commands::{KeyQuery, KeyReport};
use clockwise_core::{
    limits::KEY_BYTES,
    records::key::{Database, Namespace, StoredKey},
};
use clockwise_policy::{KeyAccess, User};
use clockwise_wire::glob::Pattern;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

const VERSION: u32 = 1;
/// The most slots in one question. A shard looks up the state of all its slots in one step.
pub(super) const QUESTION_SLOTS: usize = 2_048;
/// The highest `limit`: members are asked for more hot keys than the report has.
pub(super) const QUESTION_KEYS: usize = 2 * KeyQuery::MOST_KEYS;
/// The error for a question that cannot be read.
pub(super) const INVALID: &str = "invalid question, or one of a newer version";

#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub(super) struct Question {
    version: u32,
    /// The node id of the member that is meant.
    pub(super) node: String,
    report: String,
    /// The id and the slot of a namespace. `None`: the sharded keyspace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    namespace: Option<(u32, u16)>,
    /// The databases whose keys count.
    databases: Vec<u8>,
    /// A glob, in base64.
    pattern: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) grouping: Option<Grouping>,
    /// The user's rights as a line of `ACL LIST` without passwords, in base64. `None`: the user may read all keys.
    rights: Option<String>,
    pub(super) limit: usize,
    /// The slots that a scan reads.
    pub(super) slots: Vec<u16>,
    /// A scan leaves out the keys before this slot and hash.
    pub(super) from: (u64, u64),
}

impl Question {
    /// The question for no member in particular, and without slots.
    pub(super) fn new(query: &KeyQuery, grouping: Option<Grouping>, user: &User) -> Question {
        let is_asked =
            |database: &Database| query.database.is_none_or(|asked| asked.number() == database.number());
        let databases = Database::all().filter(is_asked).filter(|database| may_select(user, *database));
        Question {
            version: VERSION,
            grouping,
            namespace: query.namespace.map(|it| (it.id(), it.slot_number())),
            node: String::new(),
            report: query.report.name().to_owned(),
            databases: databases.map(Database::number).collect(),
            pattern: query.pattern.as_ref().map(|pattern| STANDARD.encode(pattern)),
            rights: (!user.may_read_all_keys()).then(|| STANDARD.encode(user.rights_line())),
            limit: query.limit,
            slots: Vec::new(),
            from: (query.from.slot.number().into(), query.from.hash),
        }
    }

    pub(super) fn report(&self) -> Option<KeyReport> {
        KeyReport::ALL.into_iter().find(|report| report.name() == self.report)
    }

    /// The keys that the question is about and that `caller` may read. `None`: the question is invalid.
    pub(super) fn filter(&self, caller: Option<Arc<User>>) -> Option<KeyFilter> {
        let namespace = match self.namespace {
            Some((id, slot)) if caller.iter().all(|it| may_enter(it)) => Some(Namespace::new(id, slot)?),
            Some(_) => return None,
            None => None,
        };
        if self.version != VERSION
            || !self.grouping.iter().all(Grouping::is_valid)
            || self.limit > QUESTION_KEYS
            || self.slots.len() > QUESTION_SLOTS
        {
            return None;
        }
        let is_read = |database: &Database| {
            self.databases.contains(&database.number())
                && caller.as_ref().is_none_or(|caller| may_select(caller, *database))
        };
        let databases = Database::all().filter(is_read).map(|it| it.within(namespace)).collect();
        let mut filter = KeyFilter { namespace, databases, pattern: None, users: Vec::from_iter(caller) };
        if let Some(pattern) = &self.pattern {
            let pattern = STANDARD.decode(pattern).ok().filter(|pattern| pattern.len() <= KEY_BYTES)?;
            filter.pattern = Some(Pattern::new(pattern.into()));
        }
        if let Some(rights) = &self.rights {
            filter.users.push(Arc::new(User::from_line(&STANDARD.decode(rights).ok()?)?));
        }
        Some(filter)
    }
}

fn may_select(user: &User, database: Database) -> bool {
    user.check_database(database.to_string().as_bytes()).is_ok()
}

/// The keys that may appear in an answer.
pub(super) struct KeyFilter {
    pub(super) namespace: Option<Namespace>,
    databases: Vec<Database>,
    pattern: Option<Pattern>,
    /// Each of these users must have the right to read the key.
    users: Vec<Arc<User>>,
}

impl KeyFilter {
    /// The database, if there is only one.
    pub(super) fn only_database(&self) -> Option<Database> {
        if let [database] = self.databases[..] { Some(database) } else { None }
    }

    /// Database and name of a stored key, if it is a client's key in one of the databases.
    pub(super) fn client_key<'a>(&self, key: &'a [u8]) -> Option<(Database, &'a [u8])> {
        match StoredKey::parse(key) {
            StoredKey::Client(database, name) if self.databases.contains(&database) => Some((database, name)),
            StoredKey::Client(..) | StoredKey::Internal => None,
        }
    }

    /// Whether the name matches, and may be read.
    pub(super) fn allows(&self, name: &[u8]) -> bool {
        self.users.iter().all(|user| user.may_use_key(name, KeyAccess::Read))
            && self.pattern.as_ref().is_none_or(|pattern| pattern.matches(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOLDEN: &str = r#"{"version":1,"node":"","report":"largest","databases":[0,2],"pattern":"Kjo3","rights":"dXNlciBzaG9wIH5jYXJ0Oio=","limit":20,"slots":[5],"from":[5,9]}"#;

    #[test]
    fn a_question_keeps_its_format_and_filters_by_database_pattern_and_rights() {
        let question: Question = serde_json::from_str(GOLDEN).unwrap();
        assert_eq!(serde_json::to_string(&question).unwrap(), GOLDEN);
        assert_eq!(question.report(), Some(KeyReport::Largest));
        let filter = question.filter(None).unwrap();
        assert_eq!(
            ["cart:7", "cart:8", "user:7"].map(|name| filter.allows(name.as_bytes())),
            [true, false, false]
        );
        let stored =
            |database| clockwise_core::records::key::stored(Database::new(database).unwrap(), "a".into());
        assert_eq!(
            [0, 1, 2].map(|database| filter.client_key(&stored(database)).is_some()),
            [true, false, true]
        );
        assert_eq!(filter.client_key(clockwise_core::records::key::POLICY), None);

        let caller = User::from_line(b"user other ~user:*").unwrap();
        let filter = question.filter(Some(Arc::new(caller))).unwrap();
        assert!(!filter.allows(b"cart:7") && filter.only_database() == Some(Database::ZERO));
    }

    #[test]
    fn a_question_beyond_the_limits_is_refused() {
        for (good, bad) in [(":1,", ":2,"), (":20,", ":2001,"), ("Kjo3", "!"), ("dXNlciBz", "AAAAAAAA")] {
            let question: Question = serde_json::from_str(&GOLDEN.replace(good, bad)).unwrap();
            assert!(question.filter(None).is_none(), "{bad}");
        }
    }
}
