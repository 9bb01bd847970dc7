//! Tells from `INFO` whether a master has all writes that were read from an earlier one.

use crate::foreign::{field, number};

/// A process, and its place in the stream of replication.
#[derive(Clone, Debug)]
pub(super) struct MasterHistory {
    pub(super) run_id: Option<String>,
    /// The replication id and offset. `None` without a backlog, because the offset does not count writes then.
    position: Option<(String, u64)>,
    /// The position that it took over from its master or its snapshot.
    inherited: Option<(String, u64)>,
}

impl MasterHistory {
    pub(super) fn of(info: &str) -> MasterHistory {
        let has_backlog = field(info, "repl_backlog_active") == Some("1");
        let position = |id, offset| Some((field(info, id)?.to_owned(), number(info, offset)?));
        MasterHistory {
            run_id: field(info, "run_id").map(str::to_owned),
            position: if has_backlog { position("master_replid", "master_repl_offset") } else { None },
            inherited: position("master_replid2", "second_repl_offset")
                .map(|(id, next)| (id, next.saturating_sub(1))),
        }
    }

    /// Takes a later `INFO replication` of the same process. False: it has been a replica, and may have other data.
    ///
    /// The offset advances only if keys were read, because it also counts pings, which a successor may lack.
    pub(super) fn advance(&mut self, info: &str, has_read: bool) -> bool {
        let now = MasterHistory::of(info);
        if now.was_promoted_since(self) || matches!(field(info, "role"), Some("slave" | "replica")) {
            return false;
        }
        if has_read || now.position.as_ref().map(|it| &it.0) != self.position.as_ref().map(|it| &it.0) {
            self.position = now.position;
        }
        true
    }

    fn was_promoted_since(&self, earlier: &MasterHistory) -> bool {
        self.inherited.is_some() && self.inherited != earlier.inherited
    }

    /// Whether this is certainly the same process, and has been a master all along.
    pub(super) fn is_still(&self, earlier: &MasterHistory) -> bool {
        self.run_id.is_some() && self.run_id == earlier.run_id && !self.was_promoted_since(earlier)
    }

    /// Whether this master certainly has all writes that were read from the earlier one.
    pub(super) fn continues(&self, earlier: &MasterHistory) -> bool {
        let positions = self.inherited.as_ref().zip(earlier.position.as_ref());
        self.is_still(earlier) || positions.is_some_and(|(got, read)| got.0 == read.0 && got.1 >= read.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_successor_with_all_read_writes_continues() {
        let at =
            |offset| format!("run_id:a\nmaster_replid:x\nmaster_repl_offset:{offset}\nrepl_backlog_active:1");
        let heir = |run, id, next| format!("run_id:{run}\nmaster_replid2:{id}\nsecond_repl_offset:{next}");
        let mut old = MasterHistory::of(&at(5));
        assert!(old.advance(&at(9), true) && old.advance(&at(23), false));
        assert!(!old.advance(&heir("a", "y", 99), true) && !old.advance("role:slave", true));
        for (info, continues) in [
            (heir("a", "0", -1), true),
            (heir("b", "x", 10), true),
            (heir("b", "x", 9), false),
            (heir("a", "y", 99), false),
            (heir("b", "0", -1), false),
        ] {
            assert_eq!(MasterHistory::of(&info).continues(&old), continues, "{info}");
        }
        assert!(!MasterHistory::of("").continues(&MasterHistory::of("")));
    }
}
